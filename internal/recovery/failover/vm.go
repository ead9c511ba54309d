package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// DescribeVMs sets the Readiness of each VM that should fail over. It uses the same findings as Assess, but leaves
// out those that concern only other VMs.
func DescribeVMs(f Facts, vms []client.VM) {
	shared := slices.CompactFunc(clusterFindings(f), func(a, b finding) bool { return a.cause == b.cause && a.level == b.level })
	hosts := map[haven.HostID]*Host{}
	stranded, overdue := vmsByName{}, vmsByName{}
	for i := range f.Hosts {
		h := &f.Hosts[i]
		hosts[h.ID] = h
		stranded.add(h.ID, h.Stranded)
		overdue.add(h.ID, h.Health.Overdue)
	}
	for i := range vms {
		v := &vms[i]
		switch h := hosts[v.Owner]; {
		case !HasReadiness(v):
		case h == nil || !h.InService || v.Phase == "freed":
			v.Readiness = &client.VMReadiness{Text: "not known while it is down"}
		default:
			own, key := *h, nameOnHost{v.Name, v.Owner}
			own.Stranded, own.Health.Overdue = stranded[key], overdue[key]
			v.Readiness = vmReadiness(slices.Concat(shared, cephFinding(h, f.Upgrading)), own, v, f.PlugAccepted || f.Upgrading)
		}
	}
}

// HasReadiness reports whether DescribeVMs says anything about a VM. For that it needs the prediction of no other
// host than the VM's own.
func HasReadiness(v *client.VM) bool { return v.Failover != "" && v.Failover != client.FailoverOff }

type nameOnHost struct {
	name string
	host haven.HostID
}

// vmsByName indexes the VMs of a list that each host has.
type vmsByName map[nameOnHost][]VM

func (index vmsByName) add(host haven.HostID, vms []VM) {
	for _, vm := range vms {
		key := nameOnHost{vm.Name, host}
		index[key] = append(index[key], vm)
	}
}

// vmReadiness returns a VM's readiness. The lists of h have no other VMs.
func vmReadiness(shared []finding, h Host, v *client.VM, plugOnlyWarns bool) *client.VMReadiness {
	own := hostFindings(h)
	switch {
	case v.Failover == client.FailoverUnchecked:
		own = append(own, finding{cause: client.CauseVMsUnchecked, level: client.LevelPending, detail: "no other host has confirmed yet that it can start it"})
	case v.Failover == client.FailoverBlocked && len(h.Stranded) == 0: // The planner has not run since the VM became blocked.
		own = append(own, holdFinding(h.ID, haven.Hold{Reason: haven.HoldNoHost, Detail: v.Name}))
	}
	hang, mains := slices.Clone(shared), slices.Clone(shared)
	for _, o := range h.Hang.RouteOf(v.VM).Obstacles {
		hang = append(hang, describe(o))
	}
	for _, o := range h.MainsLoss.RouteOf(v.VM).Obstacles {
		mains = append(mains, describe(o))
	}
	r := &client.VMReadiness{Hang: outcome(hang, own).Recovers, PowerLoss: outcome(mains, own).Recovers, Text: "ready"}
	switch {
	case r.Hang == haven.No:
		worst := merge(append(hang, own...))[0]
		worst.Fix = ""
		r.Text, r.Problem = "not ready: "+worst.Text(), &worst
	case r.Hang == haven.Unknown:
		r.Text = "not known: " + merge(append(hang, own...))[0].Text()
	case r.PowerLoss == haven.No && plugOnlyWarns:
		r.Text = "ready, but a host that loses all power needs an operator"
	case r.PowerLoss == haven.No:
		r.Text = "not ready: if its host loses all power, it needs an operator"
	}
	return r
}
