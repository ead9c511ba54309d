package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// loseMains unplugs a host, waits until Haven asks for an operator, and acts as one.
func (p *player) loseMains(ctx context.Context) error {
	victim, err := p.busiestFollower(ctx)
	if err != nil {
		return err
	}
	lost := p.vmsOn(victim.ID)
	p.heading(fmt.Sprintf("%s loses mains power, and so does its BMC. It runs %s.", victim.ID, p.list(lost)))
	r := &recovering{player: p, victim: victim.ID, cut: time.Now()}
	if err := p.setPart(victim.ID, "mains", false); err != nil {
		return err
	}
	// p.starts is not raised yet: a restart before the confirmation fails the script.
	err = p.until(ctx, "Haven asks for an operator", r.needsOperator)
	r.print()
	if err != nil {
		return err
	}
	ask := r.request()
	fmt.Fprintf(p.out, "\nHaven cannot tell a host without power from one that is cut off and still writes\nto its disks, so it restarts nothing. It tells the operator:\n\n%s\n%s\n\n      %s\n\n",
		wrap("  ", ask.Summary), wrap("  ", ask.Advice), ask.Command)
	fmt.Fprintf(p.out, "The demo now acts as the operator, who has checked that %s is off.\n\n", victim.ID)
	for _, id := range lost {
		p.starts[id]++
	}
	if err := p.confirmOff(ctx, victim.ID); err != nil {
		return err
	}
	if err := r.finish(ctx); err != nil {
		return err
	}
	fmt.Fprintln(p.out, "\nWith the watchdog or storage fencing set up, this failure needs no operator.")
	return nil
}

// confirmOff does what "haven fence confirm" does.
func (p *player) confirmOff(ctx context.Context, host haven.HostID) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var result any
	act := client.Act{By: "demo", Reason: "checked both power feeds"}
	if err := p.client.Post(ctx, p.order()[0].ID, "/v1/hosts/"+string(host)+"/confirm-dead", act, &result); err != nil {
		return fmt.Errorf("confirm that %s is off: %w", host, err)
	}
	return nil
}

// needsOperator returns "" once Haven asks for a confirmation that the host is off.
func (r *recovering) needsOperator(ctx context.Context) (string, error) {
	if why := r.findIncident(ctx); why != "" {
		return why, nil
	}
	if r.request() == nil {
		return fmt.Sprintf("incident %s is at step %s", r.incident.ID, r.incident.Step), nil
	}
	r.held = time.Now()
	return "", nil
}

// request returns Haven's request for a confirmation, or nil.
func (r *recovering) request() *client.ActionRequired {
	all := r.incident.ActionRequired
	if i := slices.IndexFunc(all, func(a client.ActionRequired) bool { return a.Step == "confirm-off" }); i >= 0 {
		return &all[i]
	}
	return nil
}

// mainsHint returns the next step for an unplugged host whose VMs run nowhere, or "".
func (d *demo) mainsHint(hosts []hostParts, events []happened) string {
	last := map[haven.VMID]haven.HostID{}
	for _, e := range events {
		if e.Kind == world.VMRuns {
			last[e.VM] = e.Machine
		}
	}
	for _, h := range hosts {
		waits := func(id haven.VMID) bool { return last[id] == h.Host && len(d.cluster.World.RunsOn(id)) == 0 }
		if !h.Mains && slices.ContainsFunc(d.vms, waits) {
			return fmt.Sprintf("%s and its BMC have no power, so nothing can prove that the host is off, and its VMs wait. "+
				"When Haven asks for it, confirm that the host is off, or restore mains power.", h.Host)
		}
	}
	return ""
}
