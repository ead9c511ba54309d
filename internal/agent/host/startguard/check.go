package startguard

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

const (
	answerTimeout        = hook.Timeout - 500*time.Millisecond
	identifyDisksTimeout = time.Second
	// retryRefusalFor is how long a refused start is requested again. The VM that conflicts with it may have just
	// stopped, without the master knowing yet.
	retryRefusalFor = 500 * time.Millisecond
	askEvery        = 125 * time.Millisecond
)

// Serve answers the hook until ctx ends.
func (g *Guard) Serve(ctx context.Context) {
	if l := g.d.Hook.Listener; l != nil {
		hook.Serve(ctx, l, g.Check)
	}
}

// Check returns why a VM must not start on this host, or nil. libvirt is blocked in its hook during the call, so
// Check must not wait for any libvirt query about domains.
func (g *Guard) Check(ctx context.Context, s hook.StartRequest) error {
	if s.VM == libvirt.HookTestVM {
		return errors.New(libvirt.HookTestReply)
	}
	if g.d.Hook == nil || g.mode() == config.GuardOff || g.isOrderedStart(s) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	decide := g.decide
	if s.Restore {
		decide = g.checkMemory
	}
	err := decide(ctx, s)
	if s.Override {
		if err != nil {
			g.d.Log.Warn("a VM starts with an override in spite of a problem", "vm", s.Name, "uuid", s.VM, "problem", err)
		}
		g.wakeSyncLoop() // The loop in Run writes the override's audit entry.
		return nil
	}
	if err != nil {
		g.d.Log.Warn("refused a start by hand", "vm", s.Name, "uuid", s.VM, "why", err)
	}
	return err
}

// decide sends the master a claim, which is a request for permission to start the VM here. If the master agrees,
// decide checks the definition against the VM's last run, and restores the VM's firmware state.
//
// If no master answers, a VM is refused only if it is protected or has an image of a protected VM, and only in
// enforce mode. Even that VM may start if an operator has allowed it (s.Override).
func (g *Guard) decide(ctx context.Context, s hook.StartRequest) error {
	q, saved := g.buildClaim(ctx, s), g.saved.Load()
	risk := "it is protected"
	if !slices.Contains(saved.Protected, s.VM) {
		risk = saved.DiskConflict(s.VM, q.Claim.Writes)
	}
	required := risk != "" && g.mode() == config.GuardEnforce && !s.Override
	// Retry even if the guard only warns, because a master may be elected shortly.
	retry := required || (risk != "" && !s.MayBeIncomingMigration)
	answer, err := g.sendClaim(ctx, q, retry)
	switch {
	case answer.Refusal != "":
		return refusalOf(answer)
	case err == nil:
		if err := g.checkNotOutdated(ctx, s, answer.LastRun); err != nil {
			return err
		}
		return g.placeFirmware(ctx, s, q, answer.Firmware)
	}
	g.d.Log.Warn("cannot check a start with the master", "vm", s.Name, "error", err)
	if required {
		return errNoMaster(risk)
	}
	if risk != "" && !s.Override {
		g.notify(hook.Record{VM: s.VM, Reason: "no master answered", At: time.Now()})
	}
	return nil
}

func errNoMaster(risk string) error {
	return fmt.Errorf("%s, and no master has confirmed that this start is safe. Try again, or run: haven status", risk)
}

// refusalOf converts the master's refusal into an error. Starting a VM that is in use elsewhere, or whose disks
// are, would destroy data. That case gets an error type for which the hook suggests no override.
func refusalOf(answer peer.ClaimAnswer) error {
	if answer.InUse {
		return hook.DataLossError(answer.Refusal)
	}
	return errors.New(answer.Refusal)
}

// buildClaim builds the claim for a start. Its Departed field tells the master that the VM last left this host by
// a migration.
func (g *Guard) buildClaim(ctx context.Context, s hook.StartRequest) peer.ClaimRequest {
	ctx, cancel := context.WithTimeout(ctx, identifyDisksTimeout)
	defer cancel()
	writes, err := g.d.Orders.WritableDisksOf(ctx, s.XML)
	if err != nil {
		g.d.Log.Warn("cannot identify the disks of a VM that is starting; check its storage", "vm", s.Name, "error", err)
		writes, _ = vmneeds.WritableDisksByName(s.XML) // A bad definition has just been logged.
	}
	inv, _, _, _ := g.d.Inventory.Get()
	last, _ := inv.Find(s.VM)
	return peer.ClaimRequest{
		Claim:             ledger.Claim{VM: s.VM, Name: s.Name, Boot: g.d.Boot, MemoryMiB: s.MemoryMiB, VCPUs: s.VCPUs, Writes: writes},
		DisksUnidentified: err != nil, Override: s.Override, MaybeIncoming: s.MayBeIncomingMigration,
		MigratedAway: last.State == haven.VMMigrating || last.StateClass() == haven.ClassMoved,
	}
}

// sendClaim sends a claim to the master. It repeats a refused claim for up to settleWithin, and a failed call for as
// long as retry returns true. It returns the master's last answer and the error of the last call.
func (g *Guard) sendClaim(ctx context.Context, q peer.ClaimRequest, retry bool) (last peer.ClaimAnswer, err error) {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for began := time.Now(); ; {
		err = haven.ErrNotMaster
		if master, ok := g.d.Master(); ok {
			var answer peer.ClaimAnswer
			if answer, err = g.d.Peers.Claim.Call(ctx, master, q); err == nil {
				last = answer
			}
		}
		if (err == nil && (last.Refusal == "" || time.Since(began) >= retryRefusalFor)) || (err != nil && !retry) {
			return last, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return last, err
		}
	}
}

// placeFirmware writes the UEFI variables and TPM state that the master has sent, if any, to this host's files.
func (g *Guard) placeFirmware(ctx context.Context, s hook.StartRequest, q peer.ClaimRequest, sealed []byte) error {
	if len(sealed) == 0 {
		return nil
	}
	sum := sha256.Sum256(sealed)
	if last, _ := g.restoredByOverride.Load(s.VM); s.Override && last == sum {
		return nil // An earlier override restored this same copy, and the guest may have changed the files since.
	}
	state, err := g.d.Orders.FirmwareKeys().Open(s.VM, sealed)
	if err == nil {
		err = g.d.Hook.PlaceFirmware(ctx, s.XML, state)
	}
	if err != nil {
		return fmt.Errorf("its UEFI variables and TPM state cannot be restored here: %w. Correct that, or start it on its last host", err)
	}
	if g.restoredByOverride.Delete(s.VM); s.Override {
		g.restoredByOverride.Store(s.VM, sum)
	}
	q.Claim.Firmware = true
	// Tell the master that the firmware state was restored. Otherwise the ledger assumes that the VM started with
	// other state, as after a start that the guard did not check, and preserves its own copy.
	if answer, _ := g.sendClaim(ctx, q, false); answer.Refusal != "" {
		return refusalOf(answer) // The master has learned of a conflict meanwhile.
	}
	return nil
}
