// Package detectorcfg derives the failure detector's parameters from a configuration. The agent and
// "haven replay --set" both use it, so they map keys to parameters in the same way.
package detectorcfg

import (
	"time"

	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/config"
)

// parameter links a configuration key to a field of detector.Config. Its two functions return pointers
// of the same type.
type parameter struct {
	key           string
	configField   func(*config.Config) any
	detectorField func(*detector.Config) any
}

// parameters returns every detector parameter that has a configuration key.
func parameters() []parameter {
	return []parameter{
		{"detection.suspect_after", func(c *config.Config) any { return &c.Detection.SuspectAfter }, func(d *detector.Config) any { return &d.SuspectAfter }},
		{"detection.silence", func(c *config.Config) any { return &c.Detection.Silence }, func(d *detector.Config) any { return &d.Silence }},
		{"detection.rounds", func(c *config.Config) any { return &c.Detection.Rounds }, func(d *detector.Config) any { return &d.Rounds }},
		{"detection.round_interval", func(c *config.Config) any { return &c.Detection.RoundInterval }, func(d *detector.Config) any { return &d.Round }},
		{"detection.probe_count", func(c *config.Config) any { return &c.Detection.ProbeCount }, func(d *detector.Config) any { return &d.ProbeCount }},
		{"detection.off_readings", func(c *config.Config) any { return &c.Detection.OffReadings }, func(d *detector.Config) any { return &d.OffReadings }},
		{"detection.off_reading_gap", func(c *config.Config) any { return &c.Detection.OffReadingGap }, func(d *detector.Config) any { return &d.OffGap }},
		{"detection.start_up_grace", func(c *config.Config) any { return &c.Detection.StartUpGrace }, func(d *detector.Config) any { return &d.StartupGrace }},
		{"detection.mass_failure_share", func(c *config.Config) any { return &c.Detection.MassFailureShare }, func(d *detector.Config) any { return &d.MassFailureShare }},
		{"detection.mass_failure_calm", func(c *config.Config) any { return &c.Detection.MassFailureCalm }, func(d *detector.Config) any { return &d.MassFailureCalm }},
		{"detection.flap_count", func(c *config.Config) any { return &c.Detection.FlapCount }, func(d *detector.Config) any { return &d.FlapCount }},
		{"detection.flap_window", func(c *config.Config) any { return &c.Detection.FlapWindow }, func(d *detector.Config) any { return &d.FlapWindow }},
		{"detection.flap_calm", func(c *config.Config) any { return &c.Detection.FlapCalm }, func(d *detector.Config) any { return &d.FlapCalm }},
		{"heartbeat.interval", func(c *config.Config) any { return &c.Heartbeat.Interval }, func(d *detector.Config) any { return &d.HeartbeatInterval }},
		{"heartbeat.stale_after", func(c *config.Config) any { return &c.Heartbeat.StaleAfter }, func(d *detector.Config) any { return &d.StaleAfter }},
		{"holds.alarm_after", func(c *config.Config) any { return &c.Holds.AlarmAfter }, func(d *detector.Config) any { return &d.HoldAlarm }},
		{"fence_without_store", func(c *config.Config) any { return &c.FenceWithoutStore }, func(d *detector.Config) any { return &d.FenceWithoutStore }},
	}
}

// Of returns valid detector parameters for a validated configuration.
func Of(c *config.Config) detector.Config {
	d := base(c.Detection.Profile)
	for _, n := range parameters() {
		copyValue(n.detectorField(&d), n.configField(c))
	}
	d.Stores = c.ExpectedStores()
	d.GossipLag = max(d.GossipLag, c.GossipDetectionTime()) // Gossip cannot notice a dead host any sooner.
	AdjustDerived(&d)
	return d
}

// base returns the detector's preset for a profile, which supplies the parameters without a key.
func base(p config.Profile) detector.Config {
	switch p {
	case config.ProfileFast:
		return detector.Fast()
	case config.ProfileCalm:
		return detector.Calm()
	case config.ProfileNormal:
	}
	return detector.Normal()
}

// AdjustDerived adjusts the parameters without a key to be consistent with the configured ones. Only ProbeFresh
// can shrink: a probe result that stayed valid for more than half of Silence would use up most of that
// period.
func AdjustDerived(d *detector.Config) {
	d.PowerEvery = max(d.PowerEvery, d.OffGap)
	d.OffFresh = max(d.OffFresh, time.Duration(d.OffReadings)*(d.OffGap+d.PowerEvery))
	d.ProbeFresh = max(d.Round, min(d.ProbeFresh, d.Silence/2))
	d.GossipLag = max(d.GossipLag, d.Silence)
}

// WithProfile returns was with the parameters of profile p. Configured values that do not depend on the
// profile are kept.
func WithProfile(was detector.Config, p config.Profile) detector.Config {
	d := base(p)
	is, fast, normal, calm := config.Default(p), config.Default(config.ProfileFast), config.Default(config.ProfileNormal), config.Default(config.ProfileCalm)
	for _, n := range parameters() {
		if equalValues(n.configField(fast), n.configField(normal)) && equalValues(n.configField(normal), n.configField(calm)) {
			copyValue(n.detectorField(&d), n.detectorField(&was))
		} else {
			copyValue(n.detectorField(&d), n.configField(is))
		}
	}
	d.Stores = was.Stores
	AdjustDerived(&d)
	return d
}

// Keys maps each configuration key to its field in d: a *time.Duration, *int, *float64 or *bool.
func Keys(d *detector.Config) map[string]any {
	m := map[string]any{}
	for _, n := range parameters() {
		m[n.key] = n.detectorField(d)
	}
	return m
}

func copyValue(to, from any) {
	switch to := to.(type) {
	case *time.Duration:
		*to = *from.(*time.Duration)
	case *int:
		*to = *from.(*int)
	case *float64:
		*to = *from.(*float64)
	case *bool:
		*to = *from.(*bool)
	}
}

func equalValues(a, b any) bool {
	switch a := a.(type) {
	case *time.Duration:
		return *a == *b.(*time.Duration)
	case *int:
		return *a == *b.(*int)
	case *float64:
		return *a == *b.(*float64)
	case *bool:
		return *a == *b.(*bool)
	}
	return false
}
