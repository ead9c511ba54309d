package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// The subjects of holds. A hold is a reason why recovery waits.
const (
	HeldCluster  = "cluster"
	HeldIncident = "incident"
	HeldVM       = "vm"
	HeldHost     = "host" // for example a fenced host, which gets no VMs
)

// Held is a hold together with its subject.
type Held struct {
	SubjectKind string // HeldCluster, HeldIncident, HeldVM or HeldHost
	ID          string // of the incident, VM or host
	Host        haven.HostID
	Name        string // of the VM
	Hold        haven.Hold
}

// Holds lists all holds: the cluster-wide ones, including the given safety limits, and then those of incidents,
// hosts and VMs.
func Holds(s *ledger.State, safetyLimits []haven.Hold) []Held {
	var all []Held
	if d := s.Disarm; d != nil {
		all = append(all, Held{SubjectKind: HeldCluster, Hold: disarmedHold(s)})
	}
	if hold := restoreHold(s); hold.Reason != "" {
		all = append(all, Held{SubjectKind: HeldCluster, Hold: hold})
	}
	for _, b := range safetyLimits {
		all = append(all, Held{SubjectKind: HeldCluster, Hold: b})
	}
	for _, in := range s.OpenIncidents() {
		if hold := IncidentHold(in); hold.Reason != "" {
			all = append(all, Held{SubjectKind: HeldIncident, ID: string(in.ID), Host: in.Host, Hold: hold})
		}
	}
	for _, id := range s.HostIDs() {
		for _, hold := range []haven.Hold{CutHold(s.Hosts[id]), FenceReleaseHold(s.Hosts[id]), wrongDeviceHold(s.Hosts[id])} {
			if hold.Reason != "" {
				all = append(all, Held{SubjectKind: HeldHost, ID: string(id), Host: id, Hold: hold})
			}
		}
	}
	var held []*ledger.VM // Only these few are sorted.
	for _, vm := range s.VMs {
		if vm.Hold.Reason != "" && !KeptOff(s, vm) {
			held = append(held, vm)
		}
	}
	slices.SortFunc(held, func(a, b *ledger.VM) int { return cmp.Compare(a.ID, b.ID) })
	for _, vm := range held {
		all = append(all, Held{SubjectKind: HeldVM, ID: string(vm.ID), Host: vm.Owner, Name: vm.Name, Hold: vm.Hold})
	}
	return all
}

// FenceReleaseHold returns the hold of a fenced host that is back, but gets no VMs until an operator runs "haven
// fence release". It returns the zero Hold while the host is still off or cut off from its storage.
func FenceReleaseHold(h *ledger.Host) haven.Hold {
	if h.Fenced == nil || h.HasProof() || h.HasCutOrStaleCopies() {
		return haven.Hold{}
	}
	return haven.Hold{
		Reason: haven.HoldRelease, Since: h.RegisteredAt,
		Detail: fmt.Sprintf("it is back after fencing (incident %s), and gets no VMs until it is released", h.Fenced.Incident),
	}
}

// wrongDeviceHold returns the hold of a host whose fence device seems to belong to another host. Such a host is not
// powered off (P2).
func wrongDeviceHold(h *ledger.Host) haven.Hold {
	why := h.Power.WhyBlocked()
	if why == "" {
		return haven.Hold{}
	}
	return haven.Hold{Reason: haven.HoldIdentity, Detail: fmt.Sprintf("%s. Haven will not fence %s", why, h.ID)}
}

// disarmedHold returns the hold for an operator's disarm. s.Disarm must be set.
func disarmedHold(s *ledger.State) haven.Hold {
	d := s.Disarm
	detail := "operator " + d.By + " disarmed recovery"
	if d.Reason != "" {
		detail += " (" + d.Reason + ")"
	}
	if incidents, orders := s.DisarmPending(); len(incidents)+len(orders) > 0 {
		detail += "; still in progress: " + DescribePendingWork(incidents, orders)
	}
	return haven.Hold{Reason: haven.HoldDisarmed, Detail: detail, Since: d.At}
}

// DescribePendingWork describes the work that must finish before a disarm takes effect.
func DescribePendingWork(incidents []haven.IncidentID, orders []haven.VMID) string {
	var parts []string
	if len(incidents) > 0 {
		parts = append(parts, fmt.Sprintf("incident %s is being finished", plain.Join(incidents)))
	}
	if len(orders) > 0 {
		parts = append(parts, fmt.Sprintf("%d %s being started", len(orders), plain.SingularOrPlural(len(orders), "VM is", "VMs are")))
	}
	return strings.Join(parts, ", ")
}

// restoreHold returns the hold that follows a restore of the ledger, which begins a new generation of the ledger.
// The hold lasts until all awaited hosts have reported. After that, the result is the zero Hold.
func restoreHold(s *ledger.State) haven.Hold {
	awaited := s.AwaitedHosts()
	if len(awaited) == 0 {
		return haven.Hold{}
	}
	return haven.Hold{Reason: haven.HoldGeneration, Detail: "no report from " + plain.List(awaited) + " since the ledger was restored"}
}

// maintenanceHold returns the hold of a host in maintenance.
func maintenanceHold(h *ledger.Host) haven.Hold {
	detail := fmt.Sprintf("operator %s put %s into maintenance", h.Maintenance.By, h.ID)
	if h.Maintenance.Reason != "" {
		detail += " (" + h.Maintenance.Reason + ")"
	}
	return haven.Hold{Reason: haven.HoldMaintenance, Detail: detail}
}

// pendingWriteHold returns the hold of a VM that stopped on a host whose store hangs.
func pendingWriteHold(store string) haven.Hold {
	return haven.Hold{Reason: haven.HoldStoppedRunning, Detail: fmt.Sprintf(
		"it has stopped, but store %s hangs on its host, so a write may still be pending; the restart waits for that store", store)}
}

func unconfirmedStopHold(why string) haven.Hold {
	return haven.Hold{Reason: haven.HoldStoppedRunning, Detail: fmt.Sprintf("it is not confirmed stopped on its host: %s; Haven keeps trying", why)}
}
