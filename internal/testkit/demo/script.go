package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// patience bounds each wait of the script: many times what it takes, so that
// only something that never comes is missed.
const patience = 2 * time.Minute

// lookEvery is how often the script looks.
const lookEvery = 50 * time.Millisecond

// The values of --only.
const (
	onlyPower = "power"
	onlyMains = "mains"
)

// player plays the script and checks what really happens.
type player struct {
	*demo
	out io.Writer
	// starts is how often each VM should have been started, by now.
	starts map[haven.VMID]int
	lost   []haven.VMID // the VMs of the last power cut
	played int          // failures so far
}

// script plays a power cut of an ordinary host, one of the master, and a loss of mains.
func (d *demo) script(ctx context.Context, only string, out io.Writer) error {
	p := &player{demo: d, out: out, starts: map[haven.VMID]int{}}
	for _, id := range d.vms {
		p.starts[id] = 1
	}
	if err := p.play(ctx, only); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nOK: all %d VMs run again, each exactly once.\n", len(d.vms))
	return nil
}

func (p *player) play(ctx context.Context, only string) error {
	fmt.Fprintln(p.out, "\nWaiting for the cluster to form.")
	if err := p.until(ctx, "the cluster is healthy", p.whole); err != nil {
		return err
	}
	master, err := p.master(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(p.out, "All hosts are healthy and all VMs are protected. The master is %s.\n", master.ID)
	if only == onlyMains {
		return p.loseMains(ctx)
	}
	victim, err := p.busiestFollower(ctx)
	if err != nil {
		return err
	}
	if err := p.cutPower(ctx, victim, string(victim.ID)); err != nil {
		return err
	}
	if err := p.giveBack(ctx, victim); err != nil {
		return err
	}
	if master, err = p.master(ctx); err != nil {
		return err
	}
	if err := p.cutPower(ctx, master, "The master, "+string(master.ID)+","); err != nil || only == onlyPower {
		return err
	}
	if err := p.giveBack(ctx, master); err != nil {
		return err
	}
	return p.loseMains(ctx)
}

// heading announces the next failure.
func (p *player) heading(text string) {
	p.played++
	fmt.Fprintf(p.out, "\n%s\n\n", wrap("", fmt.Sprintf("Failure %d: %s", p.played, text)))
}

func (p *player) master(ctx context.Context) (*minicluster.Host, error) {
	st, err := p.status(ctx)
	if err != nil {
		return nil, err
	}
	if h := p.cluster.Host(st.Master); h != nil {
		return h, nil
	}
	return nil, errors.New("the cluster has no master")
}

// giveBack powers a host on, and waits until it has rejoined and has set aside the
// definitions of the VMs that moved away.
func (p *player) giveBack(ctx context.Context, h *minicluster.Host) error {
	begun := time.Now()
	if err := h.PowerOn(); err != nil {
		return err
	}
	if err := p.until(ctx, string(h.ID)+" is healthy again", p.whole); err != nil {
		return err
	}
	moved := len(p.lost)
	err := p.until(ctx, string(h.ID)+" sets its old VM definitions aside", func(context.Context) (string, error) {
		n := 0
		for _, e := range p.truth.since(begun) {
			if e.Kind == world.SetAside && e.Machine == h.ID {
				n++
			}
		}
		if n < moved {
			return fmt.Sprintf("%d of %d are done", n, moved), nil
		}
		return "", nil
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(p.out, "\n%s is powered on again and rejoins. It starts none of its old VMs.\n", h.ID)
	return nil
}

// busiestFollower picks the host with most VMs that is not the master. If the master has
// them all, it picks the master.
func (p *player) busiestFollower(ctx context.Context) (*minicluster.Host, error) {
	master, err := p.master(ctx)
	if err != nil {
		return nil, err
	}
	best, most := master, 0
	for _, h := range p.cluster.Hosts() {
		if n := len(p.vmsOn(h.ID)); h != master && n > most {
			best, most = h, n
		}
	}
	return best, nil
}

// vmsOn lists the VMs that really run on a host.
func (p *player) vmsOn(host haven.HostID) []haven.VMID {
	var all []haven.VMID
	for _, id := range p.vms {
		for _, at := range p.cluster.World.RunsOn(id) {
			if at == host {
				all = append(all, id)
			}
		}
	}
	return all
}

// cutPower switches a host off, waits for the recovery and prints its time line.
func (p *player) cutPower(ctx context.Context, victim *minicluster.Host, who string) error {
	p.lost = p.vmsOn(victim.ID)
	for _, id := range p.lost {
		p.starts[id]++
	}
	p.heading(fmt.Sprintf("%s loses power, but its BMC still answers. It runs %s.", who, p.list(p.lost)))
	r := &recovering{player: p, victim: victim.ID, cut: time.Now()}
	victim.PowerOff()
	return r.finish(ctx)
}

// until looks until it is so. The look returns why it is not so yet; an error
// ends the wait at once.
func (p *player) until(ctx context.Context, what string, look func(context.Context) (string, error)) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	why := ""
	for {
		if err := p.truthHolds(); err != nil {
			return err
		}
		now, err := look(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("waiting until %s: %w", what, err)
		case now == "":
			return p.truthHolds()
		case ctx.Err() == nil: // The last look was cut short otherwise.
			why = now
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return fmt.Errorf("gave up after %.0f minutes of waiting until %s: %s", patience.Minutes(), what, why)
			}
			return errors.New("interrupted")
		}
	}
}

// truthHolds says what must never be: a VM that runs twice, or was started more
// often than was right.
func (p *player) truthHolds() error {
	var errs []error
	for _, v := range p.cluster.World.Violations() {
		errs = append(errs, errors.New(v))
	}
	for _, id := range p.vms {
		if n := p.cluster.World.Starts(id); n > p.starts[id] {
			errs = append(errs, fmt.Errorf("VM %s was started %d times; %d would be right", p.names[id], n, p.starts[id]))
		}
	}
	return errors.Join(errs...)
}

// notOnce says which VM does not run exactly once, as it should by now.
func (p *player) notOnce() string {
	for _, id := range p.vms {
		if at := p.cluster.World.RunsOn(id); len(at) != 1 || p.cluster.World.Starts(id) != p.starts[id] {
			return fmt.Sprintf("VM %s runs on %v and was started %d times of %d", p.names[id], at, p.cluster.World.Starts(id), p.starts[id])
		}
	}
	return ""
}

// whole says why the cluster is not whole yet: every path of every host is
// alive, every host has a storage lease, every VM is protected and runs, and nothing is held.
func (p *player) whole(ctx context.Context) (string, error) {
	st, err := p.status(ctx)
	switch {
	case err != nil:
		return err.Error(), nil
	case st.Stale || st.Master == "":
		return "no master", nil
	case !st.Healthy || st.Incidents > 0 || st.VMs != len(p.vms):
		return fmt.Sprintf("%s (%d incidents, %d protected VMs)", st.Sentence, st.Incidents, st.VMs), nil
	}
	var hosts []client.Host
	var raft client.Raft
	var vms []client.VM
	if err := errors.Join(p.get(ctx, "/v1/hosts", &hosts), p.get(ctx, "/v1/raft", &raft), p.get(ctx, "/v1/vms", &vms)); err != nil {
		return err.Error(), nil
	}
	for _, h := range hosts {
		for name, path := range map[string]client.PathView{"network": h.Network, "storage": h.Storage, "helper": h.Helper} {
			if path.State != "alive" {
				return fmt.Sprintf("the %s path of %s is %s: %s", name, h.Host, path.State, path.Why), nil
			}
		}
		if h.Lease == nil || !h.Lease.Held {
			return fmt.Sprintf("%s holds no storage lease: %+v", h.Host, h.Lease), nil
		}
		if h.Verdict != haven.VerdictHealthy || !h.Connected || h.Refuses != "" || h.Hold.Reason != "" || h.Power.State != "on" || !h.PowerTrusted || h.PowerGUID == "" {
			return fmt.Sprintf("%s is %s, power %s (%s) %s %s", h.Host, h.Verdict, h.Power.State, h.Power.Why, h.Refuses, h.Hold.Detail), nil
		}
	}
	for _, vm := range vms {
		if vm.Phase != "owned" || vm.State != haven.VMRunning || vm.Hold.Reason != "" {
			return fmt.Sprintf("%s is %s, %s, %s", vm.Name, vm.Phase, vm.State, vm.Hold.Detail), nil
		}
	}
	voters := 0
	for _, s := range raft.Servers {
		if s.Voter {
			voters++
		}
	}
	if want := min(5, (len(hosts)-1)|1); voters < want {
		return fmt.Sprintf("%d of %d Raft voters", voters, want), nil
	}
	return p.notOnce(), nil
}
