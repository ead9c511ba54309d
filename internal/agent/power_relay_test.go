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

// board is a fence device that can be out of reach.
type board struct {
	closed error
	sent   int
}

func (b *board) Power(context.Context) (fencing.Reading, error) {
	return fencing.Reading{State: haven.PowerOff, GUID: "aa", Start: time.Unix(1, 0), Finish: time.Unix(2, 0)}, b.closed
}

func (b *board) Identity(context.Context) (fencing.GUID, error) { return "aa", b.closed }

func (b *board) Set(ctx context.Context, _ haven.FenceAction, permit fencing.Permit) error {
	if b.closed != nil {
		return b.closed
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	b.sent++
	return nil
}

// TestPowerThroughAnother guards P3: an agent that commands a board for another
// asks back right before, obeys nobody but the master, and passes on what went
// wrong. One agent plays both sides, over real sockets.
func TestPowerThroughAnother(t *testing.T) {
	d := partsWith(t, 72, 1)
	b := &board{}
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
		t.Errorf("with a permit that nobody gave: %v, sent %d", err, b.sent)
	}
	var permit error
	name, back := a.power.Relays.IssuePermit("kvm-01", func(context.Context) error { return permit })
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); err != nil || b.sent != 1 {
		t.Errorf("with a permit: %v, sent %d", err, b.sent)
	}
	// The delegate's machine sleeps while the answer is on its way: meanwhile another
	// may lead.
	questions := 0
	late, backLate := a.power.Relays.IssuePermit("kvm-01", func(context.Context) error {
		if questions++; questions == 1 {
			slept.Add(int64(time.Hour))
			return nil
		}
		return errors.New("a newer master leads")
	})
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: late}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 || questions != 2 {
		t.Errorf("with a permit that is an hour old: %v, sent %d, asked %d times", err, b.sent, questions)
	}
	backLate()
	permit = errors.New("a newer master leads")
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 {
		t.Errorf("with a permit that was withdrawn: %v, sent %d", err, b.sent)
	}
	permit = nil
	back()
	if _, err := ask(peer.PowerRequest{Action: haven.ActionOff, Permit: name}); !errors.Is(err, fencing.ErrNotPermitted) || b.sent != 1 {
		t.Errorf("with a permit that was taken back: %v, sent %d", err, b.sent)
	}
	if _, err := ask(peer.PowerRequest{Action: haven.ActionReboot, Permit: name}); err == nil || b.sent != 1 {
		t.Errorf("an action that is no command: %v, sent %d", err, b.sent)
	}
	b.closed = fmt.Errorf("%w: no way", fencing.ErrUnreachable)
	if _, err := ask(peer.PowerRequest{}); !errors.Is(err, fencing.ErrUnreachable) {
		t.Errorf("a board out of reach: %v", err)
	}
	b.closed = fmt.Errorf("%w: wrong password", fencing.ErrAuth)
	if _, err := ask(peer.PowerRequest{}); !errors.Is(err, fencing.ErrAuth) {
		t.Errorf("a board that refuses: %v", err)
	}

	// These come from a host that does not lead, or about what is not to be had.
	name, back = a.power.Relays.IssuePermit("kvm-01", nil)
	defer back()
	b.closed = nil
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
