package detector

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// All instants in the input and output are durations since one origin on one monotonic clock, which the
// caller chooses for each Machine. An age reported by another host becomes an instant on arrival: arrival
// − age. Instants in the future are ignored or taken as now. JSON has them in nanoseconds, so that a
// recording replays exactly.

// Input is everything the detector may know at one Step.
type Input struct {
	Self      Self       `json:"self,omitzero"`
	Observers []Observer `json:"observers,omitzero"` // the self-checks of all observers, including Self.Host
	Hosts     []Host     `json:"hosts,omitzero"`     // every host, in the order wanted for Output.Hosts; ids are unique
}

// Self describes the agent that runs the detector.
type Self struct {
	Host haven.HostID `json:"host,omitzero"`
	// Master is set if this agent has been the master since MasterSince. From then on it expects reports
	// from every host.
	Master      bool          `json:"master,omitzero"`
	MasterSince time.Duration `json:"master_since,omitzero"`
	// Started is when the cluster started or, if that is unknown, this process.
	Started time.Duration `json:"started,omitzero"`
	// ColdStart is set if the whole cluster came up at ColdStarted, with no master before. A change of
	// master is not a cold start.
	ColdStart   bool          `json:"cold_start,omitzero"`
	ColdStarted time.Duration `json:"cold_started,omitzero"`
	// Running ends the start-up grace early: no host is still booting.
	Running bool `json:"running,omitzero"`
	// Pair is set in a cluster of two hosts whose store votes. There is no neighbour to ask, so this
	// agent's own probes are enough.
	Pair bool `json:"pair,omitzero"`
}

// Observer is an agent's self-check. Silence that an agent observes counts only if its self-check shows
// that the path works.
type Observer struct {
	Host     haven.HostID  `json:"host,omitzero"`
	At       time.Duration `json:"at,omitzero"`       // when it made the check
	Majority haven.Tri     `json:"majority,omitzero"` // it reaches a majority of the configured hosts
	LoopOK   haven.Tri     `json:"loop_ok,omitzero"`  // its own loop is not lagging
	Stores   []StoreView   `json:"stores,omitzero"`   // the stores it reads; empty if it has none
	// NewStoreWorks is set if it reads its own heartbeat back from a store that other hosts may not write
	// to yet. Such a store is not in Stores.
	NewStoreWorks bool `json:"new_store_works,omitzero"`
}

// passes reports whether the observer found its own network and loop in order.
func (o *Observer) passes() bool { return o.Majority == haven.Yes && o.LoopOK == haven.Yes }

// LostAllStores reports whether the observer has stores, and cannot read its own heartbeat back from any.
func (o *Observer) LostAllStores() bool {
	for i := range o.Stores {
		if o.Stores[i].OwnBack != haven.No && !o.Stores[i].Hung {
			return false
		}
	}
	return len(o.Stores) > 0
}

// StoreView is how one observer sees one store.
type StoreView struct {
	Store   string    `json:"store,omitzero"`
	OwnBack haven.Tri `json:"own_back,omitzero"` // it reads back its own recent heartbeat
	Others  haven.Tri `json:"others,omitzero"`   // it sees another host's heartbeat advance
	Hung    bool      `json:"hung,omitzero"`     // its last operation timed out
}

// usableFor reports whether a stopped heartbeat that this observer reads here is evidence. If no other
// host is expected to write, the reader's own heartbeat is enough to show that the store works.
func (v *StoreView) usableFor(otherWriters bool) bool {
	if v.OwnBack != haven.Yes || v.Hung {
		return false
	}
	return !otherWriters || v.Others == haven.Yes
}

// down reports whether the observer found that the store does not work, as opposed to not knowing.
func (v *StoreView) down() bool {
	return v.OwnBack == haven.No || v.Hung || v.Others == haven.No
}

// Host is the evidence about one host.
type Host struct {
	ID          haven.HostID `json:"id,omitzero"`
	Configured  bool         `json:"configured,omitzero"` // otherwise its verdict is always unknown
	Role        haven.Role   `json:"role,omitzero"`
	Storeless   bool         `json:"storeless,omitzero"`   // it writes no storage heartbeats, like a witness without a store
	Maintenance bool         `json:"maintenance,omitzero"` // an operator put it in maintenance
	// Boot is the host's newest registered boot, or empty if it never registered.
	Boot haven.BootID `json:"boot,omitzero"`
	// Proved is set if the ledger has a proof that Boot has ended.
	Proved bool `json:"proved,omitzero"`
	// ShutdownOverdue is set if Boot announced a shutdown, and the time for its return is over.
	// The announcement then no longer explains its silence, and a kernel that
	// only answers on the network does not keep it from being failed.
	ShutdownOverdue bool `json:"shutdown_overdue,omitzero"`
	// Awaited is set while the host may still return from an outage that this agent suffered too. It
	// blocks power commands, but no verdict or proof.
	Awaited bool `json:"awaited,omitzero"`

	Report     Report         `json:"report,omitzero"`
	Gossip     Gossip         `json:"gossip,omitzero"`
	Probes     []Probe        `json:"probes,omitzero"` // the last few by each observer asked; at most some dozens
	Heartbeats []Heartbeat    `json:"beats,omitzero" recorded:"Beats"`
	Disks      []Disk         `json:"disks,omitzero"` // the latest by each observer asked
	Power      []PowerReading `json:"power,omitzero"` // the last few, 10 s worth or more
}

// shouldWrite reports whether the configuration and the ledger expect storage heartbeats from the host.
func (h *Host) shouldWrite() bool {
	if !h.Configured || h.Storeless {
		return false
	}
	return !h.Proved && !h.Maintenance
}

// Report is the latest direct message from the host's agent. On the master it is a report; on another
// agent it is the master's answer.
type Report struct {
	Heard    bool          `json:"heard,omitzero"`
	At       time.Duration `json:"at,omitzero"`
	Boot     haven.BootID  `json:"boot,omitzero"`
	Expected bool          `json:"expected,omitzero"` // this agent expects such messages; the master always does
}

// fromBoot reports whether a message was heard, and is known to be from the given boot.
func (r *Report) fromBoot(boot haven.BootID) bool { return r.Heard && r.Boot != "" && r.Boot == boot }

// GossipState is a host's state according to gossip.
type GossipState uint8

// The states of a host in gossip.
const (
	GossipUnknown GossipState = iota // not known: never seen, or forgotten
	GossipAlive
	GossipDead
	GossipLeft // it left; Gossip.Left may give the reason
)

// String is "alive", "dead", "left" or "unknown".
func (s GossipState) String() string {
	switch s {
	case GossipAlive:
		return "alive"
	case GossipDead:
		return "dead"
	case GossipLeft:
		return "left"
	case GossipUnknown:
	}
	return "unknown"
}

// MarshalText writes "unknown", "alive", "dead" or "left".
func (s GossipState) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (s *GossipState) UnmarshalText(b []byte) error {
	for t := GossipUnknown; t <= GossipLeft; t++ {
		if string(b) == t.String() {
			*s = t
			return nil
		}
	}
	return fmt.Errorf("state in gossip %q: want unknown, alive, dead or left", b)
}

// Gossip is what gossip reports about a host.
type Gossip struct {
	State GossipState       `json:"state,omitzero"`
	Since time.Duration     `json:"since,omitzero"` // when it entered the state, as seen here
	Left  haven.LeaveReason `json:"left,omitzero"`
}

// Probe is one observer's attempt to reach the host.
type Probe struct {
	Observer haven.HostID       `json:"observer,omitzero"`
	Kind     haven.EvidenceKind `json:"kind,omitzero"` // EvidenceProbeAgent, EvidenceProbeHelper or EvidenceProbeTCP
	// Result is Yes if the host answered, No if the probe was sent and not answered, and Unknown if the
	// observer reported neither.
	Result haven.Tri `json:"result,omitzero"`
	// Started is when this agent asked the observer, so it is never later than the real start. Finished is
	// when the result arrived.
	Started  time.Duration `json:"started,omitzero"`
	Finished time.Duration `json:"finished,omitzero"`
	// Detail is for display only. A helper's answer has the state of the agent's systemd unit.
	Detail string `json:"detail,omitzero"`
}

// answeredBy reports whether the host's answer had arrived by the instant now.
func (p *Probe) answeredBy(now time.Duration) bool { return p.Result == haven.Yes && p.Finished <= now }

// Writer identifies the process that writes a storage heartbeat.
type Writer uint8

// The writers of storage heartbeats.
const (
	WriterAgent Writer = iota
	WriterHelper
)

// String is "agent" or "helper".
func (w Writer) String() string {
	if w == WriterHelper {
		return "helper"
	}
	return "agent"
}

// MarshalText writes "agent" or "helper".
func (w Writer) MarshalText() ([]byte, error) { return []byte(w.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (w *Writer) UnmarshalText(b []byte) error {
	switch string(b) {
	case WriterAgent.String():
		*w = WriterAgent
	case WriterHelper.String():
		*w = WriterHelper
	default:
		return fmt.Errorf("heartbeat writer %q: want agent or helper", b)
	}
	return nil
}

func (w Writer) kind() haven.EvidenceKind {
	if w == WriterHelper {
		return haven.EvidenceHelperHeartbeat
	}
	return haven.EvidenceAgentHeartbeat
}

// Heartbeat is one storage heartbeat of a host on one store, as one observer reads it.
type Heartbeat struct {
	Store  string       `json:"store,omitzero"`
	Writer Writer       `json:"writer"`
	Reader haven.HostID `json:"reader,omitzero"`
	// ReadAt is when the slot was last read intact, or found empty.
	ReadAt time.Duration `json:"read_at,omitzero"`
	// Absent is set if the slot was never written.
	Absent bool `json:"absent,omitzero"`
	// Moving is Yes if the sequence number changed recently, No if the reader saw it unchanged for long
	// enough to be stale, and otherwise Unknown.
	Moving haven.Tri `json:"moving,omitzero"`
	// Changed is set if the reader has seen the sequence number change, most recently at ChangedAt.
	// Otherwise ChangedAt is when it first read the slot.
	Changed   bool          `json:"changed,omitzero"`
	ChangedAt time.Duration `json:"changed_at,omitzero"`
	// Undated is set if the change may be much older than ChangedAt, because the reader had not read the
	// slot for longer than a heartbeat takes to go stale.
	Undated bool `json:"undated,omitzero"`
	// Late is how much later the reader may have seen the change than one that reads every interval. Older
	// agents do not report it.
	Late time.Duration `json:"late,omitzero"`
	// Took is the duration of the read that began at ChangedAt, and ReadTook of the one that began at
	// ReadAt. A read can return a heartbeat that was written just before its end. They are 0 if unknown.
	Took     time.Duration `json:"took,omitzero"`
	ReadTook time.Duration `json:"read_took,omitzero"`
	// The remaining fields come from the heartbeat record.
	Boot       haven.BootID      `json:"boot,omitzero"`
	Interval   time.Duration     `json:"interval,omitzero"`
	Isolated   haven.Tri         `json:"isolated,omitzero"`
	SeesOthers haven.Tri         `json:"sees_others,omitzero"` // it sees a master or other hosts
	Left       haven.LeaveReason `json:"left,omitzero"`        // why the writer stopped, if it stopped on purpose
}

// advances reports whether the reader counts the heartbeat as advancing, which it still does for a while
// after the last write.
func (b *Heartbeat) advances() bool { return !b.Absent && b.Moving == haven.Yes }

// changeSeenBy reports whether the reader had seen the heartbeat change by the instant now.
func (b *Heartbeat) changeSeenBy(now time.Duration) bool {
	return !b.Absent && b.Changed && b.ChangedAt <= now
}

// inBoot reports whether the heartbeat is known to be from the given boot.
func (b *Heartbeat) inBoot(boot haven.BootID) bool { return b.Boot != "" && b.Boot == boot }

// inOtherBoot reports whether the heartbeat is known to be from another boot than the given one.
func (b *Heartbeat) inOtherBoot(boot haven.BootID) bool {
	return b.Boot != "" && boot != "" && b.Boot != boot
}

// Disk is what one observer sees of the disks of the host's VMs.
type Disk struct {
	Observer haven.HostID `json:"observer,omitzero"`
	// Active is Yes if the observer saw any disk change within the idle time, No if it saw all of them
	// unchanged for that long, and otherwise Unknown.
	Active haven.Tri     `json:"active,omitzero"`
	At     time.Duration `json:"at,omitzero"`   // when the latest of the readings ended
	Span   time.Duration `json:"span,omitzero"` // how long the readings span
	// Quiet is how long before At the last change was found, if Active is Yes. The sign of life dates from
	// then, not from At.
	Quiet time.Duration `json:"quiet,omitzero"`
	Why   string        `json:"why,omitzero"` // the observer's reason in one line
}

// PowerReading is one answer of a host's BMC, or the lack of one.
type PowerReading struct {
	Device   string           `json:"device,omitzero"`
	Session  uint64           `json:"session,omitzero"` // differs between requests
	By       haven.HostID     `json:"by,omitzero"`
	State    haven.PowerState `json:"state,omitzero"`
	Started  time.Duration    `json:"started,omitzero"`
	Finished time.Duration    `json:"finished,omitzero"`
	// Trusted is set if an "off" from this BMC can be accepted: it is known to belong to this host, and
	// has never been wrong about it. Why gives the reason in either case.
	Trusted bool   `json:"trusted,omitzero"`
	Why     string `json:"why,omitzero"`
	// GUID is whether the BMC's GUID matches the host's.
	GUID haven.Tri `json:"guid,omitzero"`
}
