package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// The limits of a baseline.
const (
	maxBaselineMACs  = 32
	maxBaselineFlows = 16
	maxFlowPeers     = 8
	maxMACBytes      = len("52:54:00:00:00:00")
	maxNetworkBytes  = 256 // of its kind, name and portgroup together
)

// RecordBaseline replaces the record of a guest's usual traffic.
type RecordBaseline struct {
	VM       haven.VMID           `json:"vm"`
	Epoch    haven.Epoch          `json:"epoch"`
	Baseline gueststatus.Baseline `json:"baseline"`
}

func (RecordBaseline) kind() string { return "record-baseline" }
func (RecordBaseline) since() int   { return GuestStatusLevel }

func (c RecordBaseline) apply(s *State, _ Position) error {
	vm := s.RecordOf(c.VM)
	switch {
	case vm == nil || vm.Epoch != c.Epoch || !vm.Runs():
		return reject("VM %s does not run in epoch %d", c.VM, c.Epoch)
	case vm.Baseline.Equal(c.Baseline):
		return nil
	case vm.KeepsBaseline():
		return reject("the guest of VM %s is being compared with its baseline", c.VM)
	case !BoundBaseline(c.Baseline).Equal(c.Baseline):
		return reject("the baseline of VM %s is too large", c.VM)
	}
	vm.Baseline = BoundBaseline(c.Baseline)
	return nil
}

// KeepsBaseline reports whether a guest's baseline must not change, because the guest is being verified or is cut off.
func (vm *VM) KeepsBaseline() bool {
	return vm.CurrentVerification().Open() || vm.CurrentCutOff() != nil
}

// BoundBaseline returns the part of a baseline that the ledger accepts.
func BoundBaseline(b gueststatus.Baseline) gueststatus.Baseline {
	bound := gueststatus.Baseline{MACs: firstMACs(b.MACs, maxBaselineMACs), Sends: b.Sends}
	bound.Flows = boundFlows(b.Flows)
	bound.Silent = boundFlows(b.Silent)
	for _, path := range b.OneWay {
		if len(bound.OneWay) < maxBaselineFlows && ValidPath(path) {
			bound.OneWay = append(bound.OneWay, path)
		}
	}
	return bound
}

func boundFlows(flows []gueststatus.Flow) (bound []gueststatus.Flow) {
	for _, flow := range flows {
		if len(bound) < maxBaselineFlows && ValidPath(flow.Path) && len(flow.MAC) <= maxMACBytes {
			flow.Peers = firstMACs(flow.Peers, maxFlowPeers)
			bound = append(bound, flow)
		}
	}
	return bound
}

func firstMACs(macs []string, most int) (first []string) {
	for _, mac := range macs {
		if len(first) < most && len(mac) <= maxMACBytes {
			first = append(first, mac)
		}
	}
	return first
}

// ValidPath reports whether the ledger accepts a path that a host has reported. That of a detached interface has no
// family.
func ValidPath(p gueststatus.Path) bool {
	n := p.Network
	fits := len(n.Kind)+len(n.Name)+len(n.PortGroup) <= maxNetworkBytes
	return n.Name != "" && fits && slices.Contains([]gueststatus.Family{"", gueststatus.IPv4, gueststatus.IPv6}, p.Family)
}

// forgetFlows drops the traffic of a guest that has stopped, or has moved unseen. Its clients may go away meanwhile.
func (vm *VM) forgetFlows() {
	vm.Baseline.Flows = nil
	vm.Baseline.Silent = nil
}
