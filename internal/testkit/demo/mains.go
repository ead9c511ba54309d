package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// loseMains unplugs a host, and waits until its storage lease has proved that it cannot write.
func (p *player) loseMains(ctx context.Context) error {
	victim, err := p.busiestFollower(ctx)
	if err != nil {
		return err
	}
	lost := p.vmsOn(victim.ID)
	for _, id := range lost {
		p.starts[id]++
	}
	p.heading(fmt.Sprintf("%s loses mains power, and so does its BMC. It runs %s.", victim.ID, p.list(lost)))
	r := &recovering{player: p, victim: victim.ID, cut: time.Now()}
	if err := p.setPart(victim.ID, "mains", false); err != nil {
		return err
	}
	if err := r.finish(ctx); err != nil {
		return err
	}
	fmt.Fprintf(p.out, "\n%s\n", wrap("", "No BMC could report that the host is off. But a host's kernel sends NFS traffic only "+
		"while it holds a storage lease, so Haven waited until that lease had run out."))
	return nil
}

// mainsHint says what happens next to an unplugged host whose VMs run nowhere, or returns "".
func (d *demo) mainsHint(hosts []hostParts, events []happened) string {
	last := map[haven.VMID]haven.HostID{}
	for _, e := range events {
		if e.Kind == world.VMRuns {
			last[e.VM] = e.Machine
		}
	}
	d.switching.Lock()
	defer d.switching.Unlock()
	for _, h := range hosts {
		waits := func(id haven.VMID) bool { return last[id] == h.Host && len(d.cluster.World.RunsOn(id)) == 0 }
		if h.Mains || !slices.ContainsFunc(d.vms, waits) {
			continue
		}
		if d.hadLease[h.Host] {
			return fmt.Sprintf("%s and its BMC have no power, so nothing can report that the host is off. "+
				"If most hosts still run, Haven restarts its VMs once its storage lease has run out, about 20 s after the cut.", h.Host)
		}
		return fmt.Sprintf("%s and its BMC have no power, and it held no storage lease at that moment, so its VMs wait. "+
			"When Haven asks for it, confirm that the host is off, or restore mains power.", h.Host)
	}
	return ""
}
