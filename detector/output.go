package detector

import (
	"encoding/json"
	"time"

	"github.com/haven-ha/haven"
)

// Output is the result of one Step. Later steps do not reuse its memory.
type Output struct {
	// Trusted is set if this agent passes its self-check.
	Trusted bool `json:"trusted"`
	// Holds are the current cluster-wide holds.
	Holds []Hold `json:"holds,omitzero"`
	// Ended lists the cluster holds, host holds and quarantines that ended with this Step.
	Ended []EndedHold `json:"ended,omitzero"`
	// Hosts has the result for each host, in the order of Input.Hosts.
	Hosts []HostResult `json:"hosts,omitzero"`
	// For the mass-failure limit: Bad of Counted hosts are in trouble, and at most Allowed may be.
	Bad     int `json:"bad"`
	Counted int `json:"counted"`
	Allowed int `json:"allowed"`
}

// Hold is a condition that blocks a verdict or an action. Its end is always reported in Output.Ended.
type Hold struct {
	Reason string `json:"reason,omitzero"` // a haven.Hold constant, or empty for no hold
	// Detail is the line to display: the cause and, where it helps, the limit and what ends the hold.
	Detail  string `json:"detail,omitzero"`
	Is      string `json:"is,omitzero"`      // the cause: "3 of 5 hypervisors failed at once"
	May     string `json:"may,omitzero"`     // the limit or requirement, if any: "the limit is 2"
	Release string `json:"release,omitzero"` // what ends the hold: "a store works again"

	Since time.Duration `json:"since,omitzero"`
	Age   time.Duration `json:"age,omitzero"` // how long it has held
	// Alarm is set once the hold has lasted for Config.HoldAlarm. The start-up grace period gets its full
	// length, and a quarantine gets FlapCalm more. A BMC that reports off for a running boot is an alarm
	// at once. A hold that an operator chose (action-none) never is.
	Alarm bool `json:"alarm,omitzero"`
}

// Held reports whether h is a hold, and not empty.
func (h Hold) Held() bool { return h.Reason != "" }

// EndedHold is a hold that ended.
type EndedHold struct {
	Host haven.HostID  `json:"host,omitzero"` // empty for a cluster-wide hold
	Hold Hold          `json:"hold"`          // as last reported
	At   time.Duration `json:"at"`            // when it was found to have ended
	Why  string        `json:"why"`           // why it ended, for display
}

// HostResult is the detector's result for one host.
type HostResult struct {
	Host    haven.HostID  `json:"host,omitzero"`
	Verdict haven.Verdict `json:"verdict,omitzero"`
	Since   time.Duration `json:"since,omitzero"`   // when the verdict was reached
	Was     haven.Verdict `json:"was,omitzero"`     // the previous Step's verdict; empty at first
	Changed bool          `json:"changed,omitzero"` // Verdict differs from Was

	// Why is the verdict's reason in one line.
	Why string `json:"why,omitzero"`
	// Evidence led to it. It is left out while a host stays healthy, unless its disks are being watched.
	Evidence []haven.Evidence `json:"evidence,omitzero"`
	// Missing lists what is still needed for the verdict failed or dead.
	Missing []string `json:"missing,omitzero"`

	Suspected      bool          `json:"suspected,omitzero"`
	SuspectedSince time.Duration `json:"suspected_since,omitzero"` // meaningful if Suspected
	Rounds         int           `json:"rounds,omitzero"`          // consecutive probe rounds without a sign of life
	RoundsNeeded   int           `json:"rounds_needed,omitzero"`
	// SilentFor is how long all paths have been silent, if this Step confirmed the verdict failed.
	SilentFor time.Duration `json:"silent_for,omitzero"`

	// MayWriteHeartbeats is set if the host would be partitioned, isolated or agent-down, except that its last heartbeat
	// cannot be dated. Callers must block whatever those verdicts block (P5).
	MayWriteHeartbeats bool `json:"may_beat,omitzero" recorded:"MayBeat"`
	// MayOutlive is set if the ledger has a proof, but a heartbeat of that boot may be newer than the
	// proof. One that was read late does not contradict the proof, but restarts must wait (P1).
	MayOutlive bool `json:"may_outlive,omitzero"`
	// MayWrite is set if the host had the verdict unreachable during this suspicion. It cannot become
	// failed until its VMs' disks are seen to be idle, even if they show no more writes.
	MayWrite bool `json:"may_write,omitzero"`
	// Hold blocks this host's verdict, or the power command that would follow from it.
	Hold Hold `json:"hold,omitzero"`
	// Left is the reason that the agent announced when it stopped, until it returns.
	Left haven.LeaveReason `json:"left,omitzero"`
	// PowerOff is set if all conditions of a proof by the BMC are met. That is so with VerdictDead, unless
	// the verdict comes from the ledger, and may be so with VerdictShutdown.
	PowerOff bool `json:"power_off,omitzero"`
	// Distrust is set if the BMC reported off while the same boot kept running. The caller must stop
	// trusting that BMC until an operator clears it.
	Distrust bool `json:"distrust,omitzero"`
	// Flapping is set if the host dropped out too often and has not been stable since. It is in
	// quarantine, and should get no VMs.
	Flapping bool `json:"flapping,omitzero"`
	// Quarantine has the details, with the reason haven.HoldFlapping. It ends at QuarantineUntil if the
	// host stays healthy.
	Quarantine      Hold          `json:"quarantine,omitzero"`
	QuarantineUntil time.Duration `json:"quarantine_until,omitzero"`
	// FlappedFor is how long the latest series of dropouts of a flapping host went on. Those of one series
	// are at most two minutes apart.
	FlappedFor time.Duration `json:"flapped_for,omitzero"`

	// WantProbes requests these probes from WantNeighbours neighbours. WantPower requests a new BMC
	// reading. A request appears in one Step only, and again when it is next due.
	WantProbes     []haven.EvidenceKind `json:"want_probes,omitzero"`
	WantNeighbours int                  `json:"want_neighbours,omitzero"`
	WantPower      bool                 `json:"want_power,omitzero"`

	// FenceAllowed is the result of MayFence. NoFence explains a refusal.
	FenceAllowed bool   `json:"fence_allowed,omitzero"`
	NoFence      string `json:"no_fence,omitzero"`
}

// MayFence reports whether the detector permits powering the host off. The verdict failed is not enough:
// this Step must also have found every path down, no hold may apply, this agent must be the master, and
// the host must be a hypervisor that is not in maintenance. The caller checks the power-off limit, the
// disarm switch and its own leadership.
func (j *HostResult) MayFence() bool { return j.Verdict == haven.VerdictFailed && j.FenceAllowed }

// Proved reports whether the VMs of the host's boot may restart elsewhere. No hold of the detector
// withdraws a proof.
func (j *HostResult) Proved() bool { return j.Verdict == haven.VerdictDead }

// exactEvidence is haven.Evidence with its age in nanoseconds. The usual JSON form has milliseconds, but
// recordings must be lossless.
type exactEvidence struct {
	Kind     haven.EvidenceKind `json:"kind"`
	Subject  haven.HostID       `json:"subject"`
	Observer haven.HostID       `json:"observer,omitzero"`
	Store    string             `json:"store,omitzero"`
	Value    haven.Tri          `json:"value"`
	Age      time.Duration      `json:"age"`
	Detail   string             `json:"detail,omitzero"`
}

type hostResultAlias HostResult

type hostResultJSON struct {
	hostResultAlias
	Evidence []exactEvidence `json:"evidence,omitzero"`
}

// MarshalJSON writes all fields, with times in nanoseconds.
func (j HostResult) MarshalJSON() ([]byte, error) {
	out := hostResultJSON{hostResultAlias: hostResultAlias(j)}
	for _, e := range j.Evidence {
		out.Evidence = append(out.Evidence, exactEvidence(e))
	}
	return json.Marshal(out)
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (j *HostResult) UnmarshalJSON(b []byte) error {
	var in hostResultJSON
	if err := json.Unmarshal(b, &in); err != nil {
		return err
	}
	*j = HostResult(in.hostResultAlias)
	for _, e := range in.Evidence {
		j.Evidence = append(j.Evidence, haven.Evidence(e))
	}
	return nil
}
