package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"
)

// Timing holds the intervals and thresholds of heartbeats and failure detection.
type Timing struct {
	Profile Profile `json:"profile"`

	// Shorter is safer for these two. WriteInterval is how often this host writes heartbeats.
	WriteInterval  time.Duration `json:"write_interval_ns"`
	ReportInterval time.Duration `json:"report_interval_ns"`

	// Longer is safer for the rest. Interval is how often other hosts are expected to write.
	Interval      time.Duration `json:"interval_ns"`
	StaleAfter    time.Duration `json:"stale_after_ns"`
	IOTimeout     time.Duration `json:"io_timeout_ns"`
	SuspectAfter  time.Duration `json:"suspect_after_ns"`
	Silence       time.Duration `json:"silence_ns"`
	RoundInterval time.Duration `json:"round_interval_ns"`
	ProbeTimeout  time.Duration `json:"probe_timeout_ns"`
	OffReadingGap time.Duration `json:"off_reading_gap_ns"`
	DiskIdle      time.Duration `json:"disk_idle_ns"`
	Rounds        int           `json:"rounds"`
	OffReadings   int           `json:"off_readings"`
	DiskRepeats   int           `json:"disk_repeats"`
}

// Timing returns the timing of this configuration.
func (c *Config) Timing() Timing {
	if c.transition != nil {
		return c.transition.Timing
	}
	b, d := &c.Heartbeat, &c.Detection
	return Timing{
		Profile: d.Profile, WriteInterval: b.Interval, ReportInterval: d.ReportInterval,
		Interval: b.Interval, StaleAfter: b.StaleAfter, IOTimeout: b.IOTimeout,
		SuspectAfter: d.SuspectAfter, Silence: d.Silence, RoundInterval: d.RoundInterval, ProbeTimeout: d.ProbeTimeout,
		OffReadingGap: d.OffReadingGap, DiskIdle: d.DiskIdle, Rounds: d.Rounds, OffReadings: d.OffReadings, DiskRepeats: d.DiskRepeats,
	}
}

// safest combines t and o into a timing that is safe while other hosts run either of them.
func (t Timing) safest(o Timing) Timing {
	if order := []Profile{ProfileFast, ProfileNormal, ProfileCalm}; slices.Index(order, o.Profile) > slices.Index(order, t.Profile) {
		t.Profile = o.Profile
	}
	t.WriteInterval, t.ReportInterval = min(t.WriteInterval, o.WriteInterval), min(t.ReportInterval, o.ReportInterval)
	t.Interval, t.StaleAfter, t.IOTimeout = max(t.Interval, o.Interval), max(t.StaleAfter, o.StaleAfter), max(t.IOTimeout, o.IOTimeout)
	t.SuspectAfter, t.ProbeTimeout = max(t.SuspectAfter, o.SuspectAfter), max(t.ProbeTimeout, o.ProbeTimeout)
	t.Rounds, t.RoundInterval = max(t.Rounds, o.Rounds), max(t.RoundInterval, o.RoundInterval)
	t.OffReadings, t.OffReadingGap = max(t.OffReadings, o.OffReadings), max(t.OffReadingGap, o.OffReadingGap)
	t.DiskIdle, t.DiskRepeats = max(t.DiskIdle, o.DiskIdle), max(t.DiskRepeats, o.DiskRepeats)
	// The maxima may mix values of t and o, and Silence must still cover the combination.
	t.Silence = max(t.Silence, o.Silence, t.StaleAfter+t.Interval, time.Duration(t.Rounds)*t.RoundInterval)
	return t
}

// Transition holds the conservative settings that apply after a change of timing or stores, until the
// master reports that every live host runs the change. See docs/dev/decisions/0037-live-settings.md.
type Transition struct {
	// Timing is the safest combination of all timings since the transition began.
	Timing Timing `json:"timing"`
	// Added names the new stores. They are in use, but a missing heartbeat there is not evidence yet.
	Added []string `json:"added,omitempty"`
	// Storeless is set if there was no store before.
	Storeless bool `json:"storeless,omitempty"`
	// Removed names the stores that are no longer configured, and still in use. One that was added
	// and removed again is in both lists.
	Removed []string `json:"-"`

	originalStores []Store
	addedStores    []Store // every store that was added during the transition
}

func transitionFrom(c *Config) *Transition {
	return &Transition{Timing: c.Timing(), Storeless: len(c.Heartbeat.Stores) == 0, originalStores: c.Heartbeat.Stores}
}

// mergeTransition returns the transition of c combined with another agent's.
func mergeTransition(c *Config, other Transition) *Transition {
	t := transitionFrom(c)
	if c.transition == nil {
		t.Storeless = other.Storeless
	} else {
		*t = *c.transition
	}
	if other.Timing.WriteInterval > 0 && other.Timing.ReportInterval > 0 {
		t.Timing = t.Timing.safest(other.Timing)
	}
	if added := func(s Store) bool { return slices.Contains(other.Added, s.Name) }; slices.ContainsFunc(t.originalStores, added) {
		t.originalStores = slices.DeleteFunc(slices.Clone(t.originalStores), added)
	}
	return t
}

// applyTransition turns a copy of the configured values into those that are in force.
func (c *Config) applyTransition(t Transition) {
	t.Timing, t.Added, t.Removed = t.Timing.safest(c.Timing()), nil, nil
	b, d, p := &c.Heartbeat, &c.Detection, t.Timing
	b.Interval, b.StaleAfter, b.IOTimeout = p.Interval, p.StaleAfter, p.IOTimeout
	d.Profile, d.ReportInterval, d.SuspectAfter, d.Silence = p.Profile, p.ReportInterval, p.SuspectAfter, p.Silence
	d.Rounds, d.RoundInterval, d.ProbeTimeout = p.Rounds, p.RoundInterval, p.ProbeTimeout
	d.OffReadings, d.OffReadingGap, d.DiskIdle, d.DiskRepeats = p.OffReadings, p.OffReadingGap, p.DiskIdle, p.DiskRepeats

	configured := b.Stores
	t.addedStores = slices.Clone(t.addedStores)
	for _, s := range configured {
		// A name refers to one location at a time, so a new location waits until the old one is out of use.
		if named := func(o Store) bool { return o.Name == s.Name }; !slices.ContainsFunc(t.originalStores, named) && !slices.Contains(t.addedStores, s) {
			t.addedStores = append(slices.DeleteFunc(t.addedStores, named), s)
		}
	}
	// An added store stays even if it is removed again: a watchdog may already rely on it.
	b.Stores = slices.Concat(t.originalStores, t.addedStores)
	for i, s := range b.Stores {
		if i >= len(t.originalStores) {
			t.Added = append(t.Added, s.Name)
		}
		if !slices.Contains(configured, s) {
			t.Removed = append(t.Removed, s.Name)
		}
	}
	c.transition = &t
}

// Transition returns the transition that is under way, or nil. The caller must not modify it.
func (c *Config) Transition() *Transition { return c.transition }

// TimingID is a digest of the configured timing and stores. Hosts with the same ID may rely on each
// other's heartbeats.
func (c *Config) TimingID() string {
	c = c.Configured()
	sum := sha256.Sum256(fmt.Appendf(nil, "%v %q", c.Timing(), c.Heartbeat.Stores))
	return hex.EncodeToString(sum[:8])
}

// StoreIsNew reports whether some live hosts might not be writing to a store yet. A heartbeat there
// counts as evidence, but a missing one does not (P5).
func (c *Config) StoreIsNew(name string) bool {
	return c.transition != nil && slices.Contains(c.transition.Added, name)
}

// ExpectedStores returns the number of stores on which every hypervisor is expected to write.
func (c *Config) ExpectedStores() int {
	switch t := c.transition; {
	case t == nil:
		return len(c.Heartbeat.Stores)
	case t.Storeless:
		return 0
	default:
		return max(1, len(t.originalStores)) // An agent that restarted does not know a removed store.
	}
}
