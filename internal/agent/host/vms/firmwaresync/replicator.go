// Package firmwaresync sends the UEFI variables and TPM state of this host's VMs to the master
// whenever they differ from the copies in the ledger.
package firmwaresync

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// Interval is how often Round should be called.
	Interval = time.Second
	// unreadableGrace is how long the state of a running VM may be unreadable before its copy is
	// marked outdated. A guest that is writing makes it unreadable for a moment.
	unreadableGrace = 3 * time.Second
	// resendAfter is the pause before an update that the master has accepted is sent again. This host sees the
	// effect only when a later answer to a report has the new digest, which never happens if the ledger is full.
	resendAfter = 30 * time.Second
	callTimeout = 3 * time.Second
	// idleInterval replaces Interval for an unprotected VM that stays shut off.
	idleInterval = time.Minute
)

// Store reads firmware state on this host; see firmware.Store.
type Store interface {
	Stamp(l firmware.Location) firmware.Stamp
	Capture(ctx context.Context, l firmware.Location) (firmware.State, error)
}

// VM is a VM whose state this host is asked to replicate.
type VM struct {
	haven.VMInfo
	// Digest is that of the ledger's copy; empty without a current one.
	Digest string
	// Date and LacksDate are as DateFirmware and FirmwareUndated in haven.VMAssignment.
	Date, LacksDate bool
	// Unprotected is set for a recorded VM. A host may have hundreds that are shut off, so those are looked at rarely.
	Unprotected bool
}

// hasCopy reports whether the ledger needs no update for the state with this digest.
func (vm VM) hasCopy(digest string) bool { return digest == vm.Digest && !vm.LacksDate }

// Replicator keeps the ledger's copies current. It is for one goroutine.
type Replicator struct {
	Store Store
	// Locate finds the files of a VM on this host.
	Locate func(ctx context.Context, id haven.VMID) (firmware.Location, error)
	// Send has the master commit an update.
	Send func(ctx context.Context, u peer.FirmwareUpdate) error
	// Reading dates a state that was just captured.
	Reading func(firmware.State) haven.FirmwareReading
	Log     *slog.Logger

	vms map[haven.VMID]*vmState
}

// vmState is what is known about one VM's files.
type vmState struct {
	location firmware.Location
	located  string // the definition and state for which location holds
	hasRun   bool
	lookedAt time.Time

	// digest is that of the state that the files had at stamp, with the key keyID.
	stamp         firmware.Stamp
	digest, keyID string
	failingSince  time.Time

	sent   string // names the last update that the master took
	sentAt time.Time
	// problem is the last problem that was reported to the master.
	problem string
}

// Round looks at each VM once. While nothing changes it costs a few stat calls for each.
func (r *Replicator) Round(ctx context.Context, now time.Time, vms []VM, keys firmware.Keys) {
	if r.vms == nil {
		r.vms = map[haven.VMID]*vmState{}
	}
	listed := make(map[haven.VMID]bool, len(vms))
	for _, vm := range vms {
		listed[vm.ID] = true
	}
	maps.DeleteFunc(r.vms, func(id haven.VMID, _ *vmState) bool { return !listed[id] })
	for _, vm := range vms {
		if r.vms[vm.ID] == nil {
			r.vms[vm.ID] = &vmState{}
		}
		if !r.replicate(ctx, now, vm, r.vms[vm.ID], keys) {
			return
		}
	}
}

// replicate returns false when the master does not answer, so that the round can end.
func (r *Replicator) replicate(ctx context.Context, now time.Time, vm VM, t *vmState, keys firmware.Keys) bool {
	// QEMU writes the variables of a VM that a migration brought only when it lets the VM run.
	if t.hasRun = t.hasRun || vm.State == haven.VMRunning; !t.hasRun && vm.StateClass() == haven.ClassMoving {
		return true
	}
	if t.isIdle(vm) && now.Sub(t.lookedAt) < idleInterval {
		return true
	}
	t.lookedAt = now
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	u, err := r.update(ctx, now, vm, t, keys)
	if err != nil {
		u = t.failed(now, vm, err)
	} else {
		t.failingSince = time.Time{}
	}
	if u == nil || t.justSent(now, u.Replaces, u.Digest+u.Problem) {
		return true
	}
	if u.Problem != "" && vm.Unprotected {
		r.Log.Warn("cannot replicate the UEFI variables or TPM state of an unprotected VM", "vm", vm.Name, "error", u.Problem)
	} else if u.Problem != "" {
		r.Log.Error("cannot replicate the UEFI variables or TPM state of a VM: it will not fail over", "vm", vm.Name, "error", u.Problem)
	}
	sending, done := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer done()
	if err := r.Send(sending, *u); err != nil {
		r.Log.Debug("cannot send firmware state to the master", "vm", vm.Name, "error", err)
		return sending.Err() == nil
	}
	t.sent, t.sentAt, t.problem = u.Replaces+">"+u.Digest+u.Problem, now, u.Problem
	return true
}

// isIdle reports whether an unprotected VM has been shut off since the last look, which left nothing to send.
func (t *vmState) isIdle(vm VM) bool {
	settled := t.digest == "" || vm.hasCopy(t.digest)
	return vm.Unprotected && !vm.State.Present() && t.located == locationKey(vm) && settled
}

func locationKey(vm VM) string { return vm.DefinitionSHA + string(vm.State) }

func (t *vmState) justSent(now time.Time, replaces, content string) bool {
	return t.sent == replaces+">"+content && now.Sub(t.sentAt) < resendAfter
}

// update returns what the master should be sent, or nil if the ledger has the present state.
func (r *Replicator) update(ctx context.Context, now time.Time, vm VM, t *vmState, keys firmware.Keys) (*peer.FirmwareUpdate, error) {
	if key := locationKey(vm); key != t.located {
		location, err := r.Locate(ctx, vm.ID)
		if err != nil {
			return nil, err
		}
		// A file on shared storage may have been replaced while the VM was down. No stamp shows that.
		t.located, t.location, t.digest = key, location, ""
	}
	stamp := r.Store.Stamp(t.location)
	unchanged := t.digest != "" && stamp == t.stamp && t.keyID == keys.PrimaryID()
	if unchanged && (vm.hasCopy(t.digest) || t.justSent(now, vm.Digest, t.digest)) {
		return nil, nil
	}
	state, err := r.Store.Capture(ctx, t.location)
	if err != nil {
		return nil, err
	}
	u, err := Seal(vm.ID, state, keys)
	if err != nil {
		return nil, err
	}
	t.stamp, t.digest, t.keyID = stamp, u.Digest, u.KeyID
	if vm.hasCopy(u.Digest) {
		return nil, nil
	}
	if vm.Date {
		u.Read = r.Reading(state)
	}
	u.Replaces = vm.Digest
	return &u, nil
}

// failed handles an error in reading a VM's state. Once a running VM's state has been unreadable for the time
// given by unreadableGrace, it returns an update that marks the ledger's copy as outdated; otherwise nil. The copy of a
// VM that is not running is never marked: its state cannot change, so the copy is better than damaged files.
func (t *vmState) failed(now time.Time, vm VM, err error) *peer.FirmwareUpdate {
	if t.failingSince.IsZero() || vm.State != haven.VMRunning {
		t.failingSince = now
	}
	if now.Sub(t.failingSince) < unreadableGrace {
		return nil
	}
	problem := ProblemText(err)
	if problem == t.problem && vm.Digest == "" {
		return nil
	}
	return &peer.FirmwareUpdate{VM: vm.ID, Replaces: vm.Digest, Problem: problem}
}

// ProblemText returns an error's text, cut to the length that the ledger accepts.
func ProblemText(err error) string {
	return plain.Clip(err.Error(), ledger.MaxFirmwareProblem)
}

// Seal encrypts a state for the master.
func Seal(id haven.VMID, state firmware.State, keys firmware.Keys) (peer.FirmwareUpdate, error) {
	sealed, err := keys.Seal(id, state)
	if err != nil {
		return peer.FirmwareUpdate{}, fmt.Errorf("encrypt firmware state: %w", err)
	}
	return peer.FirmwareUpdate{VM: id, Digest: sealed.Digest, KeyID: sealed.KeyID, Data: sealed.Data}, nil
}
