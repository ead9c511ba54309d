package ledger

import (
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// MoveHardware takes a VM away from a failing host.
const MoveHardware MoveCause = "hardware"

// Limits of one host's Hardware.
const (
	MaxFaults     = 64   // present ones, and separately those that have ended
	MaxGoodOfKind = 1024 // parts of one kind
)

// Hardware is what the masters have learnt about a host's parts; see docs/dev/decisions/0048-failing-hardware.md.
// It outlasts the host's boots, and is replaced, never modified.
type Hardware struct {
	// Revision counts the changes, so that a master and an operator do not overwrite each other's.
	Revision uint64 `json:"revision,omitempty"`
	// Good has the parts that have read good. Supplies also names the power supplies among them, because some BMCs
	// no longer list one that is pulled out.
	Good     []PartsOfKind `json:"good,omitempty"`
	Supplies []string      `json:"supplies,omitempty"`
	// Faults and Ended are oldest first.
	Faults []Fault      `json:"faults,omitempty"`
	Ended  []EndedFault `json:"ended,omitempty"`
	// Emptying is set while the host's VMs are to migrate away; see [Host.IsBeingEmptied].
	Emptying *Emptying `json:"emptying,omitempty"`
}

// PartsOfKind lists parts of one kind, sorted.
type PartsOfKind struct {
	Kind  haven.PartKind `json:"kind"`
	Parts []PartHash     `json:"parts"`
}

// PartHash identifies a part of one host. A server can have hundreds, so the ledger does not keep their names.
type PartHash uint32

// HashOfPart returns the hash of a part that a source reports.
func HashOfPart(source haven.PartSource, p haven.Part) PartHash {
	h := fnv.New32a()
	_, _ = h.Write([]byte(string(source) + "/" + string(p.Kind) + "/" + p.Name)) // A hash takes any input.
	return PartHash(h.Sum32())
}

// Fault is a part that has read bad for a while.
type Fault struct {
	Source haven.PartSource `json:"source"`
	// Part is the reading with which the fault began, or last changed its state.
	Part  haven.Part `json:"part"`
	Since time.Time  `json:"since"`
	// FromStart is set if the part has never read good. None of Failing, Shared and Emptied is set then.
	FromStart bool `json:"from_start,omitempty"`
	// Failing is set if the host is likely to go down because of it.
	Failing bool `json:"failing,omitempty"`
	// Shared is set if most hosts have, or just had, a fault of this kind.
	Shared bool `json:"shared,omitempty"`
	// Recurred is set if the part has recently been bad, and then better.
	Recurred bool `json:"recurred,omitempty"`
	// Emptied is set once a VM has begun to leave because of it. EmptiedBefore means that the part was better since.
	Emptied       bool `json:"emptied,omitempty"`
	EmptiedBefore bool `json:"emptied_before,omitempty"`
	// AcknowledgedBy names the operator who has accepted the fault.
	AcknowledgedBy string `json:"acknowledged_by,omitempty"`
}

// EndedFault is a fault that has ended recently.
type EndedFault struct {
	Part PartHash  `json:"part"`
	At   time.Time `json:"at"`
	// Emptied is set if a VM has left because of that part.
	Emptied bool `json:"emptied,omitempty"`
}

// Emptying is the decision to migrate the VMs away from one boot of a failing host.
type Emptying struct {
	Boot  haven.BootID `json:"boot"`
	Since time.Time    `json:"since"`
}

// Hash identifies the faulty part.
func (f Fault) Hash() PartHash { return HashOfPart(f.Source, f.Part) }

// Degree returns what a fault means for its host.
func (f Fault) Degree() haven.Degree {
	switch {
	case f.FromStart, f.AcknowledgedBy != "":
		return haven.DegreeNone
	case f.Failing:
		return haven.DegreeFailing
	}
	return haven.DegreeDegraded
}

// MovesVMs reports whether a fault is a reason to empty its host.
func (f Fault) MovesVMs() bool {
	return f.Degree() == haven.DegreeFailing && !f.Shared && !f.EmptiedBefore
}

// Degree returns that of the worst fault.
func (hw Hardware) Degree() (worst haven.Degree) {
	for _, f := range hw.Faults {
		worst = max(worst, f.Degree())
	}
	return worst
}

// GoodOf returns the parts of a kind that have read good, sorted.
func (hw Hardware) GoodOf(kind haven.PartKind) []PartHash {
	for _, good := range hw.Good {
		if good.Kind == kind {
			return good.Parts
		}
	}
	return nil
}

// WasGood reports whether a part has ever read good.
func (hw Hardware) WasGood(kind haven.PartKind, part PartHash) bool {
	_, found := slices.BinarySearch(hw.GoodOf(kind), part)
	return found
}

// Unacknowledged returns the faults that no operator has accepted.
func (hw Hardware) Unacknowledged() []Fault {
	return withoutMatches(hw.Faults, func(f Fault) bool { return f.AcknowledgedBy != "" })
}

// DescribeFaults returns a clause about the first few faults.
func DescribeFaults(faults []Fault) string {
	const named = 3
	var clauses []string
	for _, f := range faults {
		clauses = append(clauses, plain.PartFault(f.Part))
	}
	return plain.JoinAtMost(clauses, named)
}

// IsBeingEmptied reports whether the VMs of a host are to migrate away because it is failing. h may be nil.
func (h *Host) IsBeingEmptied() bool {
	return h != nil && h.Hardware.Emptying != nil && h.Hardware.Emptying.Boot == h.Boot
}

// RecordHardware replaces what is known about a host's parts. Its revision must be the next one.
type RecordHardware struct {
	Host     haven.HostID `json:"host"`
	Hardware Hardware     `json:"hardware"`
	At       time.Time    `json:"at"`
}

// AcknowledgeFaults records that an operator accepts the faults that a host has in one revision.
type AcknowledgeFaults struct {
	Host     haven.HostID `json:"host"`
	Revision uint64       `json:"revision"`
	By       string       `json:"by"`
	Reason   string       `json:"reason,omitempty"`
	At       time.Time    `json:"at"`
}

func (RecordHardware) kind() string    { return "record-hardware" }
func (AcknowledgeFaults) kind() string { return "acknowledge-faults" }
func (RecordHardware) since() int      { return HardwareLevel }
func (AcknowledgeFaults) since() int   { return HardwareLevel }

func (c RecordHardware) apply(s *State, _ Position) error {
	h, next := s.Hosts[c.Host], c.Hardware
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case next.Revision != h.Hardware.Revision+1:
		return reject("revision %d of the parts of %s does not follow %d", next.Revision, c.Host, h.Hardware.Revision)
	case len(next.Faults) > MaxFaults || len(next.Ended) > MaxFaults:
		return reject("host %s has more than %d faults", c.Host, MaxFaults)
	case next.Emptying != nil && !slices.ContainsFunc(next.Faults, Fault.MovesVMs):
		return reject("no fault of %s is a reason to empty it", c.Host)
	}
	for _, good := range next.Good {
		if len(good.Parts) > MaxGoodOfKind || !slices.IsSorted(good.Parts) {
			return reject("the parts of %s are not sorted, or are more than %d of one kind", c.Host, MaxGoodOfKind)
		}
	}
	h.Hardware = next
	return nil
}

func (c AcknowledgeFaults) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case c.By == "":
		return reject("no operator is named")
	case c.Revision != h.Hardware.Revision:
		return reject("the faults of %s have just changed; look at them again", c.Host)
	}
	next := h.Hardware
	next.Revision++
	next.Emptying = nil
	next.Faults = slices.Clone(next.Faults)
	for i := range next.Faults {
		if next.Faults[i].AcknowledgedBy == "" {
			next.Faults[i].AcknowledgedBy = c.By
		}
	}
	h.Hardware = next
	return nil
}

// Changes compares the faults with those of an earlier revision. begun are those that are new, or have become worse.
func (hw Hardware) Changes(earlier Hardware) (begun, ended []Fault) {
	find := func(all []Fault, f Fault) int {
		return slices.IndexFunc(all, func(o Fault) bool {
			return o.Source == f.Source && o.Part.Kind == f.Part.Kind && o.Part.Name == f.Part.Name
		})
	}
	for _, f := range hw.Faults {
		i := find(earlier.Faults, f)
		if i < 0 || f.Degree() > earlier.Faults[i].Degree() || (earlier.Faults[i].Shared && !f.Shared) {
			begun = append(begun, f)
		}
	}
	return begun, withoutMatches(earlier.Faults, func(f Fault) bool { return find(hw.Faults, f) >= 0 })
}

func (c RecordHardware) events(s *State) (all []Event) {
	h := s.Hosts[c.Host]
	if h == nil || c.Hardware.Revision != h.Hardware.Revision+1 {
		return nil
	}
	begun, ended := c.Hardware.Changes(h.Hardware)
	if len(begun) > 0 {
		text := fmt.Sprintf("on %s, %s", c.Host, DescribeFaults(begun))
		all = append(all, Event{Kind: "hardware-fault", At: c.At, Host: c.Host, Text: text})
	}
	if len(ended) > 0 {
		text := fmt.Sprintf("on %s, this is over: %s", c.Host, DescribeFaults(ended))
		all = append(all, Event{Kind: "hardware-fault-over", At: c.At, Host: c.Host, Text: text})
	}
	return all
}

func (c AcknowledgeFaults) events(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || c.Revision != h.Hardware.Revision {
		return nil
	}
	return operatorEvent(c.At, c.Host, "", c.Reason, "%s acknowledged the hardware faults of %s", c.By, c.Host)
}
