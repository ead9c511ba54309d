package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Readmit restores a host's access to its storage, and verifies that.
type Readmit struct {
	Host    haven.HostID
	Boot    haven.BootID
	N       int
	Devices []string
	// Dead means that the host is confirmed off. It will run the on command of on_at_boot devices
	// when it boots.
	Dead bool
}

// Key allows one readmission per host at a time.
func (a Readmit) Key() string { return "readmit/" + string(a.Host) }

// readmitDeadAfter is how long a host stays cut off from storage after it is confirmed off. That is long
// enough for a host that is in fact running to show signs of life, and shorter than a server takes to boot.
const readmitDeadAfter = 10 * time.Second

// readmission is this master's progress in letting a host back in.
type readmission struct {
	retry    backoff
	verified time.Time // when the latest action that succeeded began
	// awaitsHost is set if that action was for a host that is off, and must be repeated when the host is back.
	awaitsHost bool
}

// readmit restores the storage access of a host that has no stale copies left (see StopStale). It does not
// wait for the host's heartbeat, because the heartbeat store may be on the storage that the host cannot
// reach.
func (ct *cutter) readmit(s *ledger.State, h *ledger.Host, p *cutProgress) {
	if h.Cut == nil || len(h.StaleCopies) > 0 || ct.cutInFlight(h) || !ct.mayReadmit(h) {
		return
	}
	if why := cmp.Or(ct.foreignVM(s, h), ct.forgottenCopy(s, h)); why != "" {
		ct.readmitFailed(h, why)
		return
	}
	if !h.Cut.Readmitting {
		ct.propose(ledger.BeginReadmit{Host: h.ID, Boot: h.Boot, N: h.Cut.N, Entry: ct.entry(nil, "no stale copy is left: its storage access is restored")})
		ct.wake(time.Millisecond)
		return
	}
	// Access is restored at once, and verified again when no earlier command can take effect any more.
	r, quiet := &p.readmission, later(p.offPendingUntil, p.onPendingUntil)
	if r.awaitsHost && !h.ConfirmedOff() {
		*r = readmission{}
	}
	settled := !r.verified.IsZero() && !r.verified.Before(quiet)
	switch {
	case settled && r.awaitsHost:
	case settled:
		what := "verified through " + strings.Join(h.Cut.Names(), ", ")
		ct.propose(ledger.EndCut{Host: h.ID, N: h.Cut.N, Entry: ct.entry(nil, "readmitted: %s", what)})
		ct.notice(Notice{Kind: "host-readmitted", Host: h.ID, Incident: h.Cut.Incident, DedupKey: fmt.Sprint(h.Cut.N), Text: string(h.ID) + "'s storage access is restored, " + what})
		ct.wake(time.Millisecond)
	case !r.verified.IsZero() && ct.waitUntil(quiet), ct.waitUntil(r.retry.after):
	default:
		ct.begin(Readmit{Host: h.ID, Boot: h.Boot, N: h.Cut.N, Devices: h.Cut.Names(), Dead: h.ConfirmedOff()})
	}
}

// cutMayFollowBoot reports whether an off command may take effect after a host that is confirmed off has booted
// again. That would undo the on command which the host runs at boot.
func (ct *cutter) cutMayFollowBoot(h *ledger.Host, p *cutProgress) bool {
	onAtBoot := slices.ContainsFunc(ct.cfg.Hosts[h.ID].Storage, func(d StorageDevice) bool { return d.OnAtBoot })
	return onAtBoot && p.offPendingUntil.After(ct.fencing.offSince[h.ID])
}

func (ct *cutter) cutInFlight(h *ledger.Host) bool {
	return slices.ContainsFunc(h.Cut.Devices, func(d ledger.CutDevice) bool {
		_, busy := ct.inFlight[Cut{Host: h.ID, Device: d.Name}.Key()]
		return busy
	})
}

// mayReadmit reports whether a host's access may be restored: it is back, or it is confirmed off and will need its
// storage at boot. A proof by a storage lease, or by a storage device in a fencing level, does not count, because that host may still run
// all its VMs.
func (ct *cutter) mayReadmit(h *ledger.Host) bool {
	view := ct.in.Hosts[h.ID]
	if !h.ConfirmedOff() {
		return view.Connected && !view.Verdict.Actionable()
	}
	if h.OnlyCutOff() || ct.known(h).OutlivedProof().Is != haven.No {
		return false
	}
	return !ct.waitUntil(ct.fencing.offSince[h.ID].Add(readmitDeadAfter))
}

// foreignVM describes a VM that a host runs although it belongs to another host, or returns "".
func (ct *cutter) foreignVM(s *ledger.State, h *ledger.Host) string {
	for _, info := range ct.currentInventory(h.ID).VMs {
		vm := s.VMs[info.ID]
		if vm != nil && canWrite(info) && belongsElsewhere(vm, h.ID) {
			return fmt.Sprintf("it runs %s, which belongs to %s; %s", vm.Name, vm.Owner, removeCopyAdvice(h, vm))
		}
	}
	return ""
}

// belongsElsewhere reports whether a VM is to run on a host other than the given one, and is not migrating.
func belongsElsewhere(vm *ledger.VM, host haven.HostID) bool {
	return vm.RunsOrStarts() && vm.Owner != host && !vm.InAnyMigration()
}

// forgottenCopy returns why a host may have a stale copy that a restored ledger does not know of,
// or "". Every VM on it must be known to be its own, and to run nowhere else (P1).
func (ct *cutter) forgottenCopy(s *ledger.State, h *ledger.Host) string {
	if !h.MayHaveForgottenCopies() {
		return ""
	}
	const restored = "the ledger was restored, and "
	inv := ct.in.Hosts[h.ID].CurrentInventory()
	if awaited := s.AwaitedHosts(); len(awaited) > 0 {
		return restored + "no report has come yet from " + listSomeHosts(awaited)
	}
	if !inv.Complete {
		return restored + "the host cannot list its VMs; start libvirtd there, or reboot it"
	}
	for _, id := range ct.vmIDs {
		vm := s.VMs[id]
		if inv.Has(id) == haven.No {
			continue
		}
		if vm.Owner != h.ID { // Such a copy is never adopted, so it must go even if it is not stale.
			return fmt.Sprintf("%sits copy of %s may be stale; %s", restored, vm.Name, removeCopyAdvice(h, vm))
		}
		switch other := ct.inventories.findOtherCopy(s, vm, h.ID); {
		case vm.Phase == ledger.PhaseFreed || other.listed:
			return fmt.Sprintf("%sits copy of %s may be stale; if that VM has run elsewhere since, %s", restored, vm.Name, removeCopyAdvice(h, vm))
		case other.host != "":
			return fmt.Sprintf("%[1]s%[2]s has not confirmed that it does not run %[3]s; repair %[2]s, or power it off and confirm that", restored, other.host, vm.Name)
		}
	}
	return ""
}

// removeCopyAdvice tells an operator how to remove a copy. An NFS client may still send the writes of a
// process that was killed.
func removeCopyAdvice(h *ledger.Host, vm *ledger.VM) string {
	return fmt.Sprintf("reboot %s, or, if no disk is on NFS, run there: virsh destroy %s", h.ID, vmArgument(vm.Name))
}

// readmitDone handles the result of a readmission.
func (ct *cutter) readmitDone(s *ledger.State, act Readmit, d Done) {
	h := s.Hosts[act.Host]
	if h == nil {
		return
	}
	p := ct.progress(h)
	if d.Unconfirmed {
		p.onPendingUntil = ct.now.Add(ct.cfg.cutTimeout(h.ID))
	}
	r := &p.readmission
	switch {
	case h.Cut == nil || h.Cut.N != act.N:
	case d.Err == nil:
		*r = readmission{verified: d.Begun, awaitsHost: act.Dead && ct.cutMayFollowBoot(h, p)}
		if h.Cut.Problem != "" {
			ct.propose(ledger.NoteCut{Host: h.ID, N: act.N})
		}
	default:
		r.verified = time.Time{}
		if r.retry.fail(ct.now, d.Err); !errors.Is(d.Err, ErrWithdrawn) {
			ct.readmitFailed(h, "its storage access could not be restored: "+r.retry.why)
		}
	}
}

// ErrWithdrawn is wrapped by the error of an action that the ledger no longer asks for.
var ErrWithdrawn = errors.New("the ledger no longer asks for it")

// readmitFailed records and reports why a host is not let back in, once for each cause.
func (ct *cutter) readmitFailed(h *ledger.Host, why string) {
	n := Notice{Kind: "readmit-failed", Alarm: true, Host: h.ID, Incident: h.Incident, DedupKey: fmt.Sprint(h.Cuts), Text: plain.WithSubject(h.ID, why)}
	switch {
	case h.Cut == nil:
		ct.notice(n)
	case h.Cut.Problem != why:
		ct.notice(n)
		ct.propose(ledger.NoteCut{Host: h.ID, N: h.Cut.N, Problem: why, Entry: ct.entry(nil, "not readmitted: %s", why)})
	}
}

// CutHold is the hold of a host that is cut off from its storage, or may have stale copies.
func CutHold(h *ledger.Host) haven.Hold {
	if !h.HasCutOrStaleCopies() {
		return haven.Hold{}
	}
	hold := haven.Hold{Reason: haven.HoldStorageCut}
	var parts []string
	if c := h.Cut; c != nil {
		hold.Since = c.At
		for _, d := range c.Devices {
			switch {
			case c.Readmitting && h.ConfirmedOff():
				parts = append(parts, "its access through "+d.Name+" will be restored no later than its next boot")
			case c.Readmitting:
				parts = append(parts, "its access through "+d.Name+" is being restored")
			case d.Verified:
				parts = append(parts, "it is cut off through "+d.Name)
			default:
				parts = append(parts, plain.Detailed("storage fencing through "+d.Name+" is not verified", d.Problem))
			}
		}
	}
	if n := len(h.StaleCopies); n > 0 {
		parts = append(parts, "it may still run "+plain.Count(n, "stale VM copy"))
	}
	if h.Cut != nil && h.Cut.Problem != "" {
		parts = append(parts, h.Cut.Problem)
	}
	hold.Detail = strings.Join(parts, "; ") + "; it gets no VMs until it is back and readmitted"
	return hold
}
