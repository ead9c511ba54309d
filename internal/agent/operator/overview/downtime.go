package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// downtime returns the outages of the named VM, or of all.
func (o *Overview) downtime(name string) (d client.Downtime, err error) {
	var only client.VM
	if name != "" {
		if only, err = o.d.Views.FindVM(name); err != nil {
			return d, err
		}
	}
	o.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { d = downtimeOf(s, only.VM, time.Now()) })
	return d, nil
}

func downtimeOf(s *ledger.State, only haven.VMID, now time.Time) client.Downtime {
	d := client.Downtime{VMs: []client.VMDowntime{}, Note: fmt.Sprintf(
		"The last %d outages of each protected VM, from when it was last seen running until the master learned that it runs again. "+
			"\"At least\" means that it may have stopped earlier. "+
			"Not included: the guest's boot time, pauses and resets in place, stops by a user, unprotected VMs, a cloud manager's guests, "+
			"and VMs on a host that is not confirmed off yet.", ledger.MaxOutages)}
	for id, vm := range s.VMs {
		if len(vm.Outages) == 0 || (only != "" && id != only) {
			continue
		}
		v := client.VMDowntime{VM: id, Name: vm.Name}
		for _, stored := range slices.Backward(vm.Outages) {
			out := outageView(s, stored, now)
			v.AtLeast = v.AtLeast || out.AtLeast
			v.Outages, v.Total, v.Down = append(v.Outages, out), v.Total+out.Duration, v.Down || stored.Lasts()
		}
		d.VMs = append(d.VMs, v)
	}
	slices.SortFunc(d.VMs, func(a, b client.VMDowntime) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM))
	})
	return d
}

func outageView(s *ledger.State, o ledger.Outage, now time.Time) client.Outage {
	v := client.Outage{From: o.From, Until: o.Until, Host: o.Host, To: o.To, Incident: o.Incident, AtLeast: !o.Dated}
	end, ending := o.Until, "; restarted on "+string(o.To)
	switch {
	case o.Lasts():
		end, ending = now, "; still down"
	case o.EndedByStop():
		ending = "; then shut down by an operator"
	}
	v.Duration = client.MillisOf(max(0, end.Sub(o.From)))
	what := "%s failed"
	switch v.Cause = "host-failed"; o.Cause {
	case ledger.FreedByReboot:
		v.Cause, what = "host-rebooted", "%s rebooted"
	case ledger.FreedByHostShutdown:
		v.Cause, what = "host-rebooted", "%s was shut down"
	case ledger.FreedByGone:
		v.Cause, what = "vm-stopped", "Stopped unexpectedly on %s"
	case ledger.FreedByFailure:
		v.Cause, what = "vm-stopped", "A snapshot revert or a restart by hand failed on %s"
	case ledger.FreedByRemediation:
		v.Cause, what = "remediation", "Stopped on %s because it was hung or paused"
	case ledger.FreedByShutdown:
		v.Cause, what = "maintenance", "Shut down for maintenance of %s"
	case ledger.FreedByHeartbeat, ledger.FreedByStop:
		what = "Stopped because %s lost its network or storage"
	case ledger.FreedByProof, ledger.FreedByFence, ledger.FreedByOperator, ledger.FreedByRefusal:
	}
	if c := outage.Cause(s, o); c != nil {
		v.Incident, what = c.ID, "%s went down with the whole cluster"
	}
	v.Text = fmt.Sprintf(what, o.Host) + ending
	return v
}
