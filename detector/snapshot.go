package detector

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Snapshot is a Machine's state between two steps. A Machine restored from it gives exactly the same
// results. It is for replaying recordings: an agent always starts with a new Machine.
type Snapshot struct {
	Now          time.Duration            `json:"now"`
	Trusted      bool                     `json:"trusted,omitempty"`
	TrustedSince time.Duration            `json:"trusted_since,omitempty"`
	Holds        []Hold                   `json:"holds,omitempty"` // the cluster's
	Mass         MassSnapshot             `json:"mass,omitzero"`
	StoreSince   map[string]time.Duration `json:"store_since,omitempty"`
	Hosts        []HostSnapshot           `json:"hosts,omitempty"` // in order of their names
}

// MassSnapshot is the state of the mass-failure limit. Closed means that the limit has tripped.
// Calm is since when the number of hosts in trouble has been within the limit again.
type MassSnapshot struct {
	Closed bool           `json:"closed,omitempty"`
	Shown  bool           `json:"shown,omitempty"` // it has blocked fencing
	Calm   *time.Duration `json:"calm,omitempty"`
}

// HostSnapshot is a Machine's state of one host. An unset instant is nil.
type HostSnapshot struct {
	Host           haven.HostID      `json:"host"`
	Writer         bool              `json:"writer,omitempty"` // it is expected to write storage heartbeats
	First          time.Duration     `json:"first"`            // when it was first evaluated
	Net            *time.Duration    `json:"net,omitempty"`    // last sign of life of its agent on the network
	Helper         *time.Duration    `json:"helper,omitempty"` // last sign of life of its helper or kernel
	Life           *time.Duration    `json:"life,omitempty"`   // last sign of life on any path
	Sure           *time.Duration    `json:"sure,omitempty"`   // the same, with heartbeats at their earliest possible time
	Boot           haven.BootID      `json:"boot,omitempty"`
	BootAt         *time.Duration    `json:"boot_at,omitempty"`
	ProvedAt       *time.Duration    `json:"proved_at,omitempty"`
	Expected       bool              `json:"expected,omitempty"`
	Due            time.Duration     `json:"due,omitempty"`   // since when its reports have been expected
	Alive          *time.Duration    `json:"alive,omitempty"` // since when its agent has been up on the network
	Suspected      bool              `json:"suspected,omitempty"`
	SuspectedSince time.Duration     `json:"suspected_since,omitempty"`
	Rounds         int               `json:"rounds,omitempty"`
	RoundStart     time.Duration     `json:"round_start,omitempty"`
	CountStart     time.Duration     `json:"count_start,omitempty"`
	Left           haven.LeaveReason `json:"left,omitempty"` // the reason that its agent gave for stopping
	LeftAt         time.Duration     `json:"left_at,omitempty"`
	Up             *time.Duration    `json:"up,omitempty"` // since when its helper has run in an unregistered boot
	Verdict        haven.Verdict     `json:"verdict,omitempty"`
	Since          time.Duration     `json:"since,omitempty"`
	Hold           Hold              `json:"hold,omitzero"`
	Failed         bool              `json:"failed,omitempty"` // found failed, with no sign of life since
	Wrote          bool              `json:"wrote,omitempty"`  // found unreachable, and not idle since
	Quarantine     Hold              `json:"quarantine,omitzero"`
	Calm           *time.Duration    `json:"calm,omitempty"`             // since when it has been healthy without a break
	Falls          []time.Duration   `json:"falls,omitempty"`            // times of its latest dropouts
	Fallen         int               `json:"fallen,omitempty"`           // total number of dropouts
	LostOwnStorage bool              `json:"lost_own_storage,omitempty"` // a dropout that is not counted yet
	Probed         *time.Duration    `json:"probed,omitempty"`
	Alone          bool              `json:"alone,omitempty"` // no neighbour was available for the last probes
	Read           *time.Duration    `json:"read,omitempty"`  // when a power reading was last requested
	OffAt          *time.Duration    `json:"off_at,omitempty"`
}

// Snapshot returns a copy of m's state.
func (m *Machine) Snapshot() Snapshot {
	s := Snapshot{
		Now: m.now, Trusted: m.trusted, TrustedSince: m.trustedSince,
		Holds: slices.Clone(m.holds), Mass: MassSnapshot{m.mass.tripped, m.mass.blocked, m.mass.withinLimit.copied()}, StoreSince: maps.Clone(m.storeSince),
		Hosts: make([]HostSnapshot, 0, len(m.hosts)),
	}
	for id, st := range m.hosts {
		h := HostSnapshot{
			Host: id, Writer: st.writer, First: st.firstSeen,
			Net: st.lastNetwork.copied(), Helper: st.lastHelper.copied(), Life: st.lastActive.copied(), Sure: st.lastCertain.copied(), Boot: st.boot, BootAt: st.bootAt.copied(), ProvedAt: st.provedAt.copied(),
			Expected: st.expected, Due: st.expectedSince, Alive: st.connectedSince.copied(), Suspected: st.suspected, SuspectedSince: st.suspectedSince,
			Rounds: st.rounds, RoundStart: st.roundStart, CountStart: st.countStart, Left: st.left, LeftAt: st.leftAt, Up: st.rebootedAt.copied(), Verdict: st.verdict, Since: st.since,
			Hold: st.hold, Failed: st.failed, Wrote: st.wasUnreachable, Quarantine: st.quarantine, Calm: st.healthySince.copied(), Fallen: st.dropoutCount, Probed: st.probed.copied(), Alone: st.probedAlone, Read: st.powerRead.copied(), OffAt: st.offAt.copied(),
			LostOwnStorage: st.lostOwnStorage,
		}
		if st.dropoutCount > 0 {
			h.Falls = slices.Clone(st.dropouts[:min(st.dropoutCount, maxFlapCount)])
		}
		s.Hosts = append(s.Hosts, h)
	}
	slices.SortFunc(s.Hosts, func(a, b HostSnapshot) int { return cmp.Compare(a.Host, b.Host) })
	return s
}

// Restore returns a Machine with the settings cfg and the state s, or the errors in cfg.
func Restore(cfg Config, s Snapshot) (*Machine, error) {
	m, err := New(cfg)
	if err != nil {
		return nil, err
	}
	m.now = s.Now
	m.trusted = s.Trusted
	m.trustedSince = s.TrustedSince
	m.holds = slices.Clone(s.Holds)
	m.mass = massFailure{tripped: s.Mass.Closed, blocked: s.Mass.Shown, withinLimit: momentOf(s.Mass.Calm)}
	maps.Copy(m.storeSince, s.StoreSince)
	for _, h := range s.Hosts {
		st := &hostState{
			writer: h.Writer, firstSeen: h.First,
			lastNetwork: momentOf(h.Net), lastHelper: momentOf(h.Helper), lastActive: momentOf(h.Life), lastCertain: momentOf(h.Sure), boot: h.Boot, bootAt: momentOf(h.BootAt), provedAt: momentOf(h.ProvedAt),
			expected: h.Expected, expectedSince: h.Due, connectedSince: momentOf(h.Alive), suspected: h.Suspected, suspectedSince: h.SuspectedSince,
			rounds: h.Rounds, roundStart: h.RoundStart, countStart: h.CountStart, left: h.Left, leftAt: h.LeftAt, rebootedAt: momentOf(h.Up), verdict: h.Verdict, since: h.Since,
			hold: h.Hold, failed: h.Failed, wasUnreachable: h.Wrote, quarantine: h.Quarantine, healthySince: momentOf(h.Calm), dropoutCount: max(0, h.Fallen), probed: momentOf(h.Probed), probedAlone: h.Alone, powerRead: momentOf(h.Read), offAt: momentOf(h.OffAt),
			lostOwnStorage: h.LostOwnStorage,
		}
		copy(st.dropouts[:], h.Falls)
		m.hosts[h.Host] = st
	}
	return m, nil
}

func (m moment) copied() *time.Duration {
	if !m.ok {
		return nil
	}
	return &m.at
}

func momentOf(at *time.Duration) moment {
	if at == nil {
		return moment{}
	}
	return moment{ok: true, at: *at}
}
