package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// Intervention is a state in which recovery waits for an operator.
type Intervention struct {
	Reason   string // a hold reason
	Host     haven.HostID
	Incident haven.IncidentID
	Since    time.Time
	// VMs are the affected VMs, sorted by name. Down is false if they may still be running.
	VMs  []*ledger.VM
	Down bool
	// Why is the cause.
	Why    string
	Advice holds.Advice
}

// Interventions lists what waits for an operator: failed hosts first, then VMs.
//
// It relies on the ledger rather than on in wherever it can. The answer therefore stays the same while fencing is
// retried, under a new master that has no verdicts yet, and on an agent without a master, which sets only in.Now.
// The VMs in the result point into s and must not be modified.
func Interventions(s *ledger.State, in Input, cfg Config) []Intervention {
	sc := newStepContext(cfg)
	sc.in, sc.now = in, in.Now
	return newAlerter(sc).interventions(s)
}

func (al *alerter) interventions(s *ledger.State) []Intervention {
	var all []Intervention
	failed := map[haven.HostID]int{}
	for _, in := range s.OpenIncidents() {
		if iv, ok := al.hostIntervention(s, in); ok {
			failed[in.Host] = len(all)
			all = append(all, iv)
		}
	}
	var waiting []*ledger.VM
	for _, vm := range s.VMs {
		_, lost := failed[vm.Owner]
		blocked := lost || vm.Hold.Reason != ""
		if blocked && vm.Desired == ledger.DesiredRunning && !vm.Unprotected && !KeptOff(s, vm) {
			waiting = append(waiting, vm)
		}
	}
	slices.SortFunc(waiting, func(a, b *ledger.VM) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	groups := map[[3]string]int{}
	silent := al.silentHost(s, failed)
	for _, vm := range waiting {
		if i, found := failedHostGroup(vm, failed, silent); found {
			all[i].VMs = append(all[i].VMs, vm)
			continue
		}
		iv, ok := al.vmIntervention(s, vm, silent)
		if !ok {
			continue
		}
		key := [3]string{iv.Reason, string(iv.Host), iv.Advice.Command}
		if _, found := groups[key]; !found {
			groups[key] = len(all)
			all = append(all, iv)
		}
		group := &all[groups[key]]
		group.VMs = append(group.VMs, vm)
	}
	return slices.DeleteFunc(all, func(iv Intervention) bool { return len(iv.VMs) == 0 })
}

// failedHostGroup returns the entry in failed of the host that a VM waits for. That is its owner or, for a freed VM,
// the silent host that has to confirm that it does not run the VM.
func failedHostGroup(vm *ledger.VM, failed map[haven.HostID]int, silent haven.HostID) (index int, found bool) {
	host := vm.Owner
	if vm.Phase == ledger.PhaseFreed {
		if vm.Hold.Reason != haven.HoldMaybeElsewhere {
			return 0, false
		}
		host = silent
	}
	index, found = failed[host]
	return index, found
}

// namedVMs is how many VMs a summary names.
const namedVMs = 10

// Summary says which VMs wait, and why.
func (iv Intervention) Summary() string { return iv.title() + ". " + iv.Why }

func (iv Intervention) title() string {
	var names []string
	for _, vm := range iv.VMs[:min(len(iv.VMs), namedVMs)] {
		names = append(names, vm.Name)
	}
	list := strings.Join(names, ", ")
	if more := len(iv.VMs) - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	switch one := len(iv.VMs) == 1; {
	case one && iv.Down:
		return "1 VM is down: " + list
	case iv.Down:
		return fmt.Sprintf("%d VMs are down: %s", len(iv.VMs), list)
	case one:
		return "1 VM needs an operator: " + list
	}
	return fmt.Sprintf("%d VMs need an operator: %s", len(iv.VMs), list)
}

// KindActionRequired is the kind of the notice about an intervention.
const KindActionRequired = "action-required"

// A notice waits until an intervention has lasted announceAfter, and until a new master has
// had settleAfter to hear the hosts and read their fence devices.
const (
	announceAfter = time.Second
	settleAfter   = 3 * time.Second
)

// announcement is when an intervention was first seen, and last announced.
type announcement struct{ seen, sent time.Time }

// announceInterventions raises an alarm for each intervention, and repeats it while it lasts.
func (al *alerter) announceInterventions(s *ledger.State) {
	before := al.announced
	al.announced = map[Notice]announcement{}
	for _, iv := range al.interventions(s) {
		n := Notice{
			Kind: KindActionRequired, Alarm: true, Host: iv.Host, Incident: iv.Incident,
			Hold: iv.Reason, DedupKey: holdInstance(iv.Reason, iv.Since),
		}
		if step := iv.Advice.Step(); step == holds.StepRetry || step == holds.StepVirsh {
			n.VM = iv.VMs[0].ID
		}
		key := n
		a, known := before[key]
		if !known {
			a.seen = al.now
		}
		settled := al.now.Sub(a.seen) >= announceAfter && al.now.Sub(al.firstStep) >= settleAfter
		repeatDue := al.cfg.HoldAlarmEvery > 0 && al.now.Sub(a.sent) >= al.cfg.HoldAlarmEvery
		if settled && (a.sent.IsZero() || repeatDue) {
			a.sent = al.now
			n.Title = "Action required: " + iv.title()
			n.Text = iv.Summary()
			n.Advice = iv.Advice.String()
			al.notice(n)
		}
		al.announced[key] = a
	}
}
