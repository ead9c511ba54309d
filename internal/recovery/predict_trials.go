package recovery

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// A start_after condition that can never be met delays every failover by its timeout. So the hosts try the
// conditions while all is well. The results affect only warnings and predictions: a real start still waits.

// TrialResult is a host's result for one condition; see peer.TrialResult.
type TrialResult struct {
	VM      haven.VMID
	Ready   haven.Readiness
	Failure string
	Subnet  netip.Prefix
}

// needsGuest reports whether a condition is tested by asking the guest.
func needsGuest(ready haven.Readiness) bool {
	kind, _, err := ready.Parse()
	return err == nil && (kind == haven.ReadyAgent || kind == haven.ReadyTCP)
}

// guestDependencies returns the dependencies that ask a guest, of all VMs that a failover would restart.
func guestDependencies(s *ledger.State) []vmrestart.Dependency {
	waits := map[haven.VMID][]haven.StartAfter{}
	for id, vm := range s.VMs {
		mayWait := len(s.DeclaredStartAfter(vm)) > 0 // Most VMs need no merged policy.
		if mayWait && vm.Desired == ledger.DesiredRunning && !vm.Unprotected && !StaysOffAfterFailure(s, vm) {
			if after := s.PolicyOf(vm).StartAfter; len(after) > 0 {
				waits[id] = after
			}
		}
	}
	if len(waits) == 0 {
		return nil
	}
	return slices.DeleteFunc(vmrestart.Dependencies(queueOf(s, waits)), func(d vmrestart.Dependency) bool {
		return !needsGuest(d.After.Ready) || !s.VMs[d.On].Runs()
	})
}

// ConditionsToTry returns the conditions that each host should try while all is well.
func ConditionsToTry(s *ledger.State) map[haven.HostID][]Condition {
	all := map[haven.HostID][]Condition{}
	for _, d := range guestDependencies(s) {
		host, c := s.VMs[d.On].Owner, Condition{d.On, d.After.Ready}
		if len(all[host]) < MaxAwaited && !slices.Contains(all[host], c) {
			all[host] = append(all[host], c)
		}
	}
	return all
}

// FailingWait is a start_after condition that would not be met after a failure.
type FailingWait struct {
	// VM waits for On.
	VM, On       haven.VMID
	Name, OnName string
	Ready        haven.Readiness
	Timeout      time.Duration
	// OnlyOn is set if the condition fails only after On has moved to one of these hosts.
	OnlyOn []haven.HostID
	Why    string
}

// Consequence describes the wait, in a clause whose subject is the waiting VM.
func (w FailingWait) Consequence() string {
	text := fmt.Sprintf("would wait %s for %s (%s)", plain.Duration(w.Timeout), w.OnName, w.Ready)
	if len(w.OnlyOn) > 0 {
		return fmt.Sprintf("%s on %s: %s", text, plain.JoinAtMost(w.OnlyOn, 3), w.Why)
	}
	return text + ", because that test fails: " + w.Why
}

// failsOn reports whether the condition fails while the awaited VM runs on a host.
func (w FailingWait) failsOn(host haven.HostID) bool {
	return len(w.OnlyOn) == 0 || slices.Contains(w.OnlyOn, host)
}

// FindFailingWaits returns the failing waits according to the hosts' latest trials, sorted by the waiting VM.
func FindFailingWaits(s *ledger.State, hosts map[haven.HostID]HostView) (all []FailingWait) {
	results := map[Condition]TrialResult{}
	for id := range hosts {
		for _, r := range hosts[id].Trials {
			if vm := s.VMs[r.VM]; vm != nil && vm.Owner == id {
				results[Condition{r.VM, r.Ready}] = r
			}
		}
	}
	if len(results) == 0 {
		return nil
	}
	for _, d := range guestDependencies(s) {
		r, awaited := results[Condition{d.On, d.After.Ready}], s.VMs[d.On]
		w := FailingWait{
			VM: d.VM, Name: s.VMs[d.VM].Name, On: d.On, OnName: awaited.Name,
			Ready: d.After.Ready, Timeout: time.Duration(d.After.Timeout()) * time.Second, Why: r.Failure,
		}
		if r.Subnet.IsValid() {
			w.OnlyOn = hostsOutside(s, hosts, awaited, r.Subnet)
		}
		if len(w.OnlyOn) > 0 {
			w.Why = fmt.Sprintf("the test needs an address in %s, which is missing there", r.Subnet)
		}
		if w.Why != "" {
			all = append(all, w)
		}
	}
	return all
}

// hostsOutside returns the other hosts that may run a VM, and are known to have no address in a subnet.
func hostsOutside(s *ledger.State, hosts map[haven.HostID]HostView, vm *ledger.VM, subnet netip.Prefix) (outside []haven.HostID) {
	allowed := s.PolicyOf(vm).AllowedHosts
	for id := range hosts {
		addresses := hosts[id].Addresses
		mayRunIt := id != vm.Owner && (len(allowed) == 0 || slices.Contains(allowed, id))
		if mayRunIt && len(addresses) > 0 && !slices.ContainsFunc(addresses, subnet.Contains) {
			outside = append(outside, id)
		}
	}
	slices.Sort(outside)
	return outside
}

// FailingWaits returns the failing waits of a host's VMs.
func (p *Predictor) FailingWaits(host haven.HostID) (own []FailingWait) {
	for _, w := range p.failingWaits {
		if p.s.VMs[w.VM].Owner == host {
			own = append(own, w)
		}
	}
	return own
}
