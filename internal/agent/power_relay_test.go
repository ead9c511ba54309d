package agent

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
)

// fakeBMC is a fence device. Every call fails with err, if that is set.
type fakeBMC struct {
	err  error
	sent int
}

func (b *fakeBMC) Power(context.Context) (fencing.Reading, error) {
	return fencing.Reading{State: haven.PowerOff, GUID: "aa", Start: time.Unix(1, 0), Finish: time.Unix(2, 0)}, b.err
}

func (b *fakeBMC) Identity(context.Context) (fencing.GUID, error) { return "aa", b.err }

func (b *fakeBMC) Set(ctx context.Context, _ haven.FenceAction, permit fencing.Permit) error {
	if b.err != nil {
		return b.err
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	b.sent++
	return nil
}

// P3: a delegate that sends a power command checks the permit right before, obeys only the master, and passes
// errors back. One agent plays both sides, over real sockets.
func TestDelegateSendsPowerCommandOnlyWithPermit(t *testing.T) {
	d := newDepsWithHosts(t, 72, 1)
	b := &fakeBMC{}
	withFences(&d, map[haven.HostID][][]power.Device{"kvm-02": {{{Name: "bmc", Key: "bmc-2", Driver: b}}}})
	var slept atomic.Int64
	boottime := d.Boottime
	d.Boottime = func() time.Duration { return boottime() + time.Duration(slept.Load()) }
	a := run(t, d)
	for !a.consensus.IsMaster() || a.detect.Loop.Lag.OK() != haven.Yes {
		time.Sleep(10 * time.Millisecond)
	}
	r := power.Relayed{Devices: a.power, Host: "kvm-02", Dev: a.power.Direct("kvm-02").Levels[0][0]}
	ask := func(q peer.PowerRequest) (peer.PowerAnswer, error) { return r.CallDelegate(t.Context(), "kvm-01", q) }

	asked := time.Now()
	if answer, err := ask(peer.PowerRequest{}); err != nil || answer.State != haven.PowerOff || answer.GUID != "aa" {
		t.Errorf("reading: %+v, %v, asked at %s", answer, err, asked)
	}
	if answer, err := ask(peer.PowerRequest{Identity: true}); err != nil || answer.GUID != "aa" {
		t.Errorf("identity: %+v, %v", answer, err)
	}
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: "made up"}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 0 {
		t.Errorf("with a permit that was never issued: %v, sent %d", err, b.sent)
	}
	var permit error
	name, revoke := a.power.Relays.IssuePermit("kvm-01", func(context.Context) error { return permit })
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); err != nil || b.sent != 1 {
		t.Errorf("with a permit: %v, sent %d", err, b.sent)
	}
	// The delegate's machine is suspended while the answer is in transit. Another master may be elected meanwhile.
	checks := 0
	late, revokeLate := a.power.Relays.IssuePermit("kvm-01", func(context.Context) error {
		if checks++; checks == 1 {
			slept.Add(int64(time.Hour))
			return nil
		}
		return errors.New("a newer master leads")
	})
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: late}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 || checks != 2 {
		t.Errorf("with a permit that is an hour old: %v, sent %d, asked %d times", err, b.sent, checks)
	}
	revokeLate()
	permit = errors.New("a newer master leads")
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 {
		t.Errorf("with a permit whose check fails: %v, sent %d", err, b.sent)
	}
	permit = nil
	revoke()
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 {
		t.Errorf("with a revoked permit: %v, sent %d", err, b.sent)
	}
	if _, err := ask(peer.PowerRequest{Action: haven.ActionReboot, Permit: name}); err == nil || b.sent != 1 {
		t.Errorf("with an unsupported action: %v, sent %d", err, b.sent)
	}
	b.err = fmt.Errorf("%w: no way", fencing.ErrUnreachable)
	if _, err := ask(peer.PowerRequest{}); !errors.Is(err, fencing.ErrUnreachable) {
		t.Errorf("an unreachable BMC: %v", err)
	}
	b.err = fmt.Errorf("%w: wrong password", fencing.ErrAuth)
	if _, err := ask(peer.PowerRequest{}); !errors.Is(err, fencing.ErrAuth) {
		t.Errorf("a BMC that refuses the login: %v", err)
	}

	// Requests from a host that is not the master, and for an unknown device.
	name, revoke = a.power.Relays.IssuePermit("kvm-01", nil)
	defer revoke()
	b.err = nil
	q := peer.PowerRequest{Host: "kvm-02", Device: "bmc-2", Action: haven.ActionOff, Permit: name, Limit: 1000, Term: a.consensus.Term()}
	if answer, err := a.power.ServePower(t.Context(), "kvm-03", q); err != nil || answer.Failed != "not-permitted" || b.sent != 1 {
		t.Errorf("for a host that is not the master: %+v, %v, sent %d", answer, err, b.sent)
	}
	if answer, err := a.power.ServePermit(t.Context(), "kvm-03", peer.PermitRequest{Permit: name}); err != nil || answer.Valid {
		t.Errorf("a permit asked for by another delegate: %+v, %v", answer, err)
	}
	q.Device = "bmc-9"
	if _, err := a.power.ServePower(t.Context(), "kvm-01", q); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("a device that is not configured: %v", err)
	}
}

// withFences gives an agent that is alone in its cluster the devices of kvm-02 too, so that it can
// be its own delegate.
func withFences(d *Deps, fences map[haven.HostID][][]power.Device) {
	listed := *d.Config
	listed.Hosts = map[haven.HostID]config.Host{d.Host: d.Config.Hosts[d.Host], "kvm-02": {}}
	d.Live, d.Config, d.Fences = config.NewLive(d.Config), &listed, power.Fixed(fences)
}
