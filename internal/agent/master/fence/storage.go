package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/readmit"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

var errNeverOn = errors.New(`it reports "off", but has never reported "on" for this host, so its key or address may be wrong`)

// storageRun sends commands about one host to one device of fencing.storage. For such a device, "off" means that the
// host is cut off from the storage, and "on" that it has access. The commands take priority over periodic device tests.
type storageRun struct {
	fc     *Fencer
	host   haven.HostID
	dev    power.Device
	driver fencing.Driver
}

func (fc *Fencer) storageRun(host haven.HostID, name string) (storageRun, error) {
	dev, err := fc.d.Power.StorageDevice(host, name)
	return storageRun{fc, host, dev, fc.d.Power.Readings.Gate.Fence(dev.Key, dev.Driver)}, err
}

func (r storageRun) read(ctx context.Context) (haven.PowerState, error) {
	ctx, cancel := context.WithTimeout(ctx, r.dev.SessionLimit())
	defer cancel()
	reading, err := r.driver.Power(ctx)
	if err == nil {
		r.fc.d.Power.NoteStorage(r.host, r.dev, reading)
	}
	return reading.State, err
}

// expectState returns nil if the device reports the state want.
func (r storageRun) expectState(ctx context.Context, want haven.PowerState) error {
	state, err := r.read(ctx)
	if err == nil && state != want {
		return fmt.Errorf("it reports %q, not %q", state, want)
	}
	return err
}

// establishTrust runs before the off command. A device's "off" is trusted only if the device has once reported "on"
// for this host. So establishTrust reads a device that is not trusted yet, and records an "on" in the ledger. That
// is impossible after the off command, so after an error the command must wait.
//
// It never returns an error if the device is needed to block stale copies, which are the host's leftover processes
// of VMs that may now run elsewhere (P1).
func (r storageRun) establishTrust(ctx context.Context) (err error) {
	if !r.fc.d.Power.StorageTrusted(r.host, r.dev) {
		_, err = r.read(ctx)
	}
	var cmds []ledger.Command
	needed := false
	r.fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cmds = r.fc.d.Power.StorageTrustCommands(s, r.host)
		if h := s.Hosts[r.host]; h != nil && h.Cut != nil && len(h.StaleCopies) > 0 {
			record := h.Cut.Device(r.dev.Name)
			needed = record != nil && record.EverVerified
		}
	})
	switch {
	case needed:
		return nil
	case err != nil && !errors.Is(err, fencing.ErrNoState):
		return fmt.Errorf(`nothing was sent, because it must first report "on" for this host: %w`, err)
	}
	return r.fc.d.Consensus.Propose(ctx, cmds...)
}

// verifyOff checks that the device reports "off". An external fence program is asked twice, like a BMC. One reading
// is enough for the built-in drivers, which verify their own commands.
func (r storageRun) verifyOff(ctx context.Context) error {
	if err := r.expectState(ctx, haven.PowerOff); err != nil || r.dev.Verifies {
		return err
	}
	sleep.For(ctx, fencing.DefaultPolicy().Gap)
	return r.expectState(ctx, haven.PowerOff)
}

func (r storageRun) set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	ctx, cancel := context.WithTimeout(ctx, r.dev.SessionLimit())
	defer cancel()
	err := r.driver.Set(ctx, action, permit)
	logStorageCommand(ctx, r.fc.d.Log.With("host", r.host, "device", r.dev.Name, "action", action), action, err)
	return err
}

// logStorageCommand logs the result of a command to a storage device.
func logStorageCommand(ctx context.Context, log *slog.Logger, action haven.FenceAction, err error) {
	switch {
	case errors.Is(err, fencing.ErrNotYet): // The detector logs why fencing waits.
		log.DebugContext(ctx, "storage command postponed", "error", err)
	case errors.Is(err, fencing.ErrNotPermitted):
		log.WarnContext(ctx, "storage command withdrawn", "error", err)
	case err != nil:
		log.WarnContext(ctx, "storage command not acknowledged", "error", err)
	case action == haven.ActionOn:
		log.WarnContext(ctx, "storage device accepted the command to let a host back in")
	default:
		log.WarnContext(ctx, "storage device accepted the command to cut a host off")
	}
}

// Cut cuts a host off through one device, and verifies that.
func (fc *Fencer) Cut(ctx context.Context, m *consensus.Leadership, act recovery.Cut, d *recovery.Done) {
	d.NothingSent, d.Detail = true, "it reports that the host has no access"
	r, err := fc.storageRun(act.Host, act.Device)
	if err == nil && r.dev.Target() != act.Target {
		err = power.ErrReplaced
	}
	if d.Err = err; err != nil {
		return
	}
	lapsed := false
	// To recheck an earlier cut, reading the device is enough. An untrusted device may be a replacement for the
	// device that made the cut, so it goes through the whole procedure.
	if act.Reverify && fc.d.Power.StorageTrusted(r.host, r.dev) {
		if d.Err = r.verifyOff(ctx); d.Err == nil {
			return
		}
		lapsed = true
	}
	if !lapsed {
		if d.Err = r.establishTrust(ctx); d.Err != nil {
			return
		}
	}
	d.Err = r.set(ctx, haven.ActionOff, func(ctx context.Context) error { return fc.mayCut(ctx, m, act, r.dev) })
	if d.NothingSent = errors.Is(d.Err, fencing.ErrNotPermitted); d.Err == nil {
		d.Err = r.verifyOff(ctx)
	}
	d.Unconfirmed = d.Err != nil && !d.NothingSent
	if d.Err == nil && !lapsed && !fc.d.Power.StorageTrusted(r.host, r.dev) {
		d.Err = cmp.Or(fc.d.Power.CheckAddress(r.host, r.dev), errNeverOn)
	}
}

// permitted verifies this agent's leadership. It then returns recovery.ErrWithdrawn unless the ledger still has
// this boot of the host and stands returns true.
func (fc *Fencer) permitted(ctx context.Context, m *consensus.Leadership, host haven.HostID, boot haven.BootID, stands func(*ledger.State, *ledger.Host) bool) error {
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	err := recovery.ErrWithdrawn
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil && h.Boot == boot && stands(s, h) {
			err = nil
		}
	})
	return err
}

// mayCut is checked right before an off command is sent. Normally the conditions are the same as for a power-off.
// If the device is needed to block stale copies of VMs, the command is allowed even if the host is alive or
// recovery is disarmed (P1). That exception does not cover an on_at_boot device, whose "on" means that the host
// has rebooted.
func (fc *Fencer) mayCut(ctx context.Context, m *consensus.Leadership, act recovery.Cut, dev power.Device) error {
	keepUp := false
	err := fc.permitted(ctx, m, act.Host, act.Boot, func(s *ledger.State, h *ledger.Host) bool {
		if !h.Cut.InForce(act.Boot) || h.Cut.N != act.N || h.ConfirmedOff() {
			return false
		}
		record := h.Cut.Device(act.Device)
		keepUp = record != nil && record.EverVerified && len(h.StaleCopies) > 0 && !dev.OnAtBoot
		return keepUp || (s.Disarm == nil && !s.OutOfService(h) && fc.actionAllows(act.Host) == nil)
	})
	if err != nil || keepUp {
		return err
	}
	return fc.d.Detector.Latest().CheckStillFailed(time.Now(), recovery.Fence{Host: act.Host, Boot: act.Boot})
}

// StopStale asks a host to destroy its stale copies. It succeeds only if they are confirmed gone.
func (fc *Fencer) StopStale(ctx context.Context, m *consensus.Leadership, act recovery.StopStale, d *recovery.Done) {
	name, back := fc.d.Power.Relays.IssuePermit(act.Host, func(ctx context.Context) error {
		return fc.permitted(ctx, m, act.Host, act.Boot, func(s *ledger.State, h *ledger.Host) bool {
			return s.Disarm == nil && !slices.ContainsFunc(act.Copies, func(c ledger.FencedVM) bool { return !slices.Contains(h.StaleCopies, c) })
		})
	})
	defer back()
	q := peer.StopStaleRequest{Boot: act.Boot, Term: m.Term, Permit: name}
	for _, c := range act.Copies {
		q.VMs = append(q.VMs, c.VM)
	}
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[act.Host]; h != nil && h.Cut != nil {
			q.Drain = h.Cut.Names()
		}
	})
	ctx, cancel := context.WithTimeout(ctx, readmit.StopTimeout+peer.Timeout)
	defer cancel()
	answer, err := fc.d.Peers.StopStale.Call(ctx, act.Host, q)
	if d.Err = err; err == nil && answer.Gone != haven.Yes {
		d.Err = errors.New(answer.Detail)
	}
}

// Readmit restores a host's access through all devices of its cut, and verifies that.
func (fc *Fencer) Readmit(ctx context.Context, m *consensus.Leadership, act recovery.Readmit, d *recovery.Done) {
	errs := make([]error, len(act.Devices))
	unconfirmed := make([]bool, len(act.Devices))
	var wg sync.WaitGroup
	for i, name := range act.Devices {
		wg.Go(func() {
			r, err := fc.storageRun(act.Host, name)
			if err == nil {
				err = r.restore(ctx, m, act)
				unconfirmed[i] = err != nil && !errors.Is(err, fencing.ErrNotPermitted)
			}
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", name, err)
			}
		})
	}
	wg.Wait()
	d.Err, d.Unconfirmed = errors.Join(errs...), slices.Contains(unconfirmed, true)
}

// restore switches one device on. A driver may report "on" for a cut that is only partly made, so
// the command is sent whatever it reports.
func (r storageRun) restore(ctx context.Context, m *consensus.Leadership, act recovery.Readmit) (err error) {
	permit := func(ctx context.Context) error {
		return r.fc.permitted(ctx, m, act.Host, act.Boot, func(_ *ledger.State, h *ledger.Host) bool {
			return h.Cut != nil && h.Cut.N == act.N && h.Cut.Readmitting
		})
	}
	switch {
	case !r.dev.OnAtBoot:
		err = r.set(ctx, haven.ActionOn, permit)
		if r.dev.Refreshes && err == nil && !act.Dead {
			err = r.unfenceOnHost(ctx, m, act, permit)
		}
	case act.Dead || r.expectState(ctx, haven.PowerOn) == nil:
		return nil
	default:
		err = r.unfenceOnHost(ctx, m, act, permit)
	}
	if err != nil {
		return err
	}
	// A storage server may report no state for a host that is not connected. Accept that if the driver has
	// verified its own command.
	if err = r.expectState(ctx, haven.PowerOn); errors.Is(err, fencing.ErrNoState) && r.dev.Verifies {
		return nil
	}
	return err
}

// unfenceOnHost has the host do its own part of the readmission.
func (r storageRun) unfenceOnHost(ctx context.Context, m *consensus.Leadership, act recovery.Readmit, permit func(context.Context) error) error {
	name, back := r.fc.d.Power.Relays.IssuePermit(act.Host, permit)
	defer back()
	ask, cancel := context.WithTimeout(ctx, r.dev.SessionLimit()+peer.Timeout)
	defer cancel()
	_, err := r.fc.d.Peers.Unfence.Call(ask, act.Host, peer.UnfenceRequest{
		Boot: act.Boot, Term: m.Term, Permit: name, Device: r.dev.Name,
	})
	return err
}
