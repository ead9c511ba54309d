package storagebeat

import (
	"cmp"
	"fmt"
	"sort"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Snapshot is one reader's view of one store at one moment. Ages are measured on the
// reader's monotonic clock, up to that moment.
type Snapshot struct {
	Store  string     `json:"store"` // the store's configured name
	Health Health     `json:"health"`
	Hosts  []HostView `json:"hosts"` // configured hosts and all others found, sorted by name; those that are not read are left out
}

// Host returns what is known of one host. The zero view is unknown.
func (s Snapshot) Host(id haven.HostID) HostView {
	// By index: a view is too large to be copied for each comparison.
	if i, ok := sort.Find(len(s.Hosts), func(i int) int { return cmp.Compare(id, s.Hosts[i].Host) }); ok {
		return s.Hosts[i]
	}
	return HostView{Host: id, Agent: View{Why: whyNotRead}, Helper: View{Why: whyNotRead}}
}

// HostView is one host on one store.
type HostView struct {
	Host   haven.HostID `json:"host"`
	Agent  View         `json:"agent"`
	Helper View         `json:"helper"`
}

// View is what this reader knows about the heartbeat of one writer (an agent or a helper).
//
// The writer rewrites its record every interval with a higher sequence number; the
// heartbeat is then said to advance. Moving is the result of watching for that. The other
// fields say what was read, when, and how reliable the times are. The "stale time" is
// TrackerConfig.StaleAfter, or three of the writer's intervals if that is longer.
type View struct {
	// Moving is Yes if the sequence number was seen to change within the stale time, No if it was
	// unchanged for that long while other hosts' heartbeats advanced, and otherwise Unknown.
	Moving haven.Tri `json:"moving"`
	// Still is set if the heartbeat was never seen to advance, although it was watched for
	// the stale time on a working store. A typical cause is a writer that died before this
	// reader started. Moving stays Unknown, because the reader cannot know whether a writer
	// should exist.
	Still bool `json:"still,omitempty"`
	// Undated is set if the true age of Heartbeat is unknown: it was found by the first read of
	// the record, or after a gap in the reads of more than TrackerConfig.StaleAfter. To be
	// safe, Moving and Age treat it as just written (P5), but it is no evidence that the
	// writer is running.
	Undated bool `json:"undated,omitempty"`
	// Late is how long the read that found Heartbeat was overdue, or 0 if that read was on time.
	// Heartbeat may have been written during the delay, so its true age is up to
	// Age + Late + one interval.
	Late time.Duration `json:"late_ns,omitempty"`
	// Took is the duration of the read that first showed Heartbeat. Heartbeat was written before that read ended.
	Took time.Duration `json:"-"`
	// Gap is the time between the reads that first showed the previous heartbeat and Heartbeat. The write of Heartbeat
	// may have hung for that long, in which case its contents are that much older than Age. After
	// an undated heartbeat, the true gap is unknown, and Gap is the maximum time.Duration.
	Gap time.Duration `json:"-"`
	// Why explains Moving, for display.
	Why string `json:"why"`
	// Age is the time since the start of the read that first returned Heartbeat.
	// It is 0 unless Seen is set.
	Age time.Duration `json:"age_ns"`
	// Silent is how long this heartbeat has certainly not advanced while the store was
	// working. It runs from the end of the read that first returned Heartbeat to the start of the
	// last read in which another host's heartbeat advanced. A failed read, a gap in the
	// reads or an invalid record resets it to 0.
	Silent time.Duration `json:"silent_ns"`
	// Lively describes the store, not this writer. It is set if another host's heartbeat has
	// advanced there recently, so a failed store cannot explain this writer's silence.
	Lively bool `json:"lively"`
	// Seen is set if any read so far has returned a valid record. Heartbeat is the newest such record.
	Seen bool `json:"seen"`
	// Whole is set if the store is readable and its latest read returned Heartbeat intact. If only
	// Seen is set, Heartbeat is remembered from an earlier read.
	Whole bool `json:"whole,omitempty"`
	// Missing means that there is no record at all: this writer never wrote here.
	Missing   bool      `json:"missing"`
	Heartbeat Heartbeat `json:"beat"`
	// Left is the reason that the writer gave in its final heartbeat, if it stopped on
	// purpose. Such a heartbeat is not expected to advance.
	Left haven.LeaveReason `json:"left,omitempty"`

	previousBoot    *previousBootRecord // last record of the host's previous boot, or nil; see Former
	previousBootAge time.Duration
}

// Health describes the store and the reader's path to it.
type Health struct {
	ID StoreID `json:"id"` // zero while the identity is not known
	// Readable is whether the last read succeeded and is recent.
	Readable haven.Tri `json:"readable"`
	// OwnReadBack is whether the last read returned the heartbeat that this reader wrote last.
	OwnReadBack haven.Tri `json:"own_read_back"`
	// Problem says what is wrong, for display; empty when nothing is.
	Problem string `json:"problem,omitempty"`
	// StaleMount is set if the last read failed because the server no longer accepts the mount's file handles.
	StaleMount bool `json:"stale_mount,omitempty"`
	// Outage says why this looks like a failure of the store and not of a
	// host: it cannot be read, or all other hosts' heartbeats stopped. Empty
	// when it does not.
	Outage string `json:"outage,omitempty"`
	// OthersMoving counts the other configured hosts whose heartbeat advances, and OthersStopped those
	// whose heartbeats once did and have stopped without an announcement.
	OthersMoving  int `json:"others_moving"`
	OthersStopped int `json:"others_stopped"`
	// Alone is set if at most one other host is expected to write to this store. No third
	// host can then show that the store works, so OwnReadBack is accepted instead.
	Alone bool `json:"alone,omitempty"`
	// Mirror is that of the last good read; see Contents.
	Mirror string `json:"mirror,omitempty"`
	// WatchedFor is the time from the first good read of the store with this ID to the last one. It begins again
	// at 0 if another store appears at the same path, and after a gap in the reads of more than TrackerConfig.StaleAfter.
	WatchedFor time.Duration `json:"-"`

	ReadAge      time.Duration `json:"read_age_ns"`      // since the start of the last good read, suspension included; 0 when none
	ReadLatency  time.Duration `json:"read_latency_ns"`  // of the last good read
	WriteAge     time.Duration `json:"write_age_ns"`     // since the *start* of the last write that completed; 0 when none
	WriteLatency time.Duration `json:"write_latency_ns"` // of the last write that completed
	WriteError   string        `json:"write_error,omitempty"`
	// HungFor is how long the store has failed to complete a requested operation. It is 0
	// while the store responds, even with errors.
	HungFor time.Duration `json:"hung_ns"`
}

// Trusted reports whether this store works well enough to be evidence about other hosts.
// The reader must get its own heartbeat back and, unless Alone is set, see another host's
// heartbeat advance (P6, observer rule).
func (h Health) Trusted() bool {
	return h.Readable == haven.Yes && h.OwnReadBack == haven.Yes && (h.OthersMoving > 0 || h.Alone)
}

// Evidence returns the snapshot's evidence about all hosts but the observer. The age of an advancing
// heartbeat is that of its last change, and of any other that of the last read.
func (s Snapshot) Evidence(observer haven.HostID) []haven.Evidence {
	var out []haven.Evidence
	for _, h := range s.Hosts {
		if h.Host == observer {
			continue
		}
		out = append(out,
			s.evidence(haven.EvidenceAgentHeartbeat, observer, h.Host, h.Agent),
			s.evidence(haven.EvidenceHelperHeartbeat, observer, h.Host, h.Helper))
		left := haven.Evidence{
			Kind: haven.EvidenceLeft, Subject: h.Host, Observer: observer, Store: s.Store, Age: s.Health.ReadAge,
		}
		isolated := left
		isolated.Kind = haven.EvidenceIsolated
		if h.Agent.Left != haven.LeaveNone {
			left.Value, left.Detail = haven.Yes, string(h.Agent.Left)
		} else if h.Agent.Moving == haven.Yes {
			left.Value = haven.No
		}
		if h.Agent.Moving == haven.Yes {
			isolated.Value = haven.TriOf(h.Agent.Heartbeat.Isolated)
			isolated.Age = h.Agent.Age
		}
		out = append(out, left, isolated)
	}
	return out
}

func (s Snapshot) evidence(kind haven.EvidenceKind, observer, host haven.HostID, v View) haven.Evidence {
	age := s.Health.ReadAge
	if v.Moving == haven.Yes {
		age = v.Age
	}
	return haven.Evidence{
		Kind: kind, Subject: host, Observer: observer, Store: s.Store, Value: v.Moving, Age: age, Detail: v.Why,
	}
}

const (
	whyNotRead   = "not read here"
	whyUnwritten = "own writes do not complete"
	whyMissing   = "there is no such record"
	// A damaged record of an unknown host may belong to any host.
	whyOwnerlessRecord = "there is a damaged record that names no host, which may be this one"
)

func whyStopped(silent time.Duration) string {
	return fmt.Sprintf("stopped for %s while other hosts' heartbeats went on", plain.Duration(silent))
}
