package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Cut revokes a host's storage access through one fence device, and verifies the result.
type Cut struct {
	Incident haven.IncidentID
	Host     haven.HostID
	Boot     haven.BootID
	N        int
	Device   string
	Target   string // see StorageDevice
	// Reverify means that the device was verified before. A command is sent only if it is no longer off.
	Reverify bool
}

// Key lets the devices of a host run concurrently with each other and with a Fence.
func (a Cut) Key() string { return "cut/" + string(a.Host) + "/" + a.Device }

const (
	// cutValidFor is how long a verification may be used to free VMs.
	cutValidFor = 10 * time.Second
	// recheckEvery is how often a cut is verified while stale copies depend on it.
	recheckEvery = time.Minute
)

// cutter carries out storage fencing. It revokes a failed host's access to storage (a cut), frees the VMs
// whose disks the cut covers for a restart elsewhere, and later restores the access (readmission). The old
// QEMU processes of those VMs, called stale copies, may keep running meanwhile. See docs/dev/fencing.md.
type cutter struct {
	*stepContext
	fencing     *fencer
	inventories *inventoryCache

	hosts map[haven.HostID]*cutProgress
	stale map[haven.HostID]int // how many stale copies a host may have had in the last step
}

// cutProgress is what this master knows about a host's cut beyond the ledger.
type cutProgress struct {
	n       int // the number of the cut to which devices and readmission belong
	devices map[string]*deviceProgress
	// offPendingUntil and onPendingUntil are the times until which an unconfirmed off or on command may still take effect.
	offPendingUntil, onPendingUntil time.Time
	readmission                     readmission
	stop                            backoff
	// gone are the stale copies that the host has confirmed gone.
	gone []ledger.FencedVM
}

type deviceProgress struct {
	verified time.Time // when the latest verification ended; zero if it failed
	target   string    // the StorageDevice.Target that was verified
	detail   string
	retry    backoff
}

func newCutter(sc *stepContext, fencing *fencer, inventories *inventoryCache) *cutter {
	return &cutter{stepContext: sc, fencing: fencing, inventories: inventories, hosts: map[haven.HostID]*cutProgress{}, stale: map[haven.HostID]int{}}
}

// progress returns a host's record, creating it if necessary. A cut that already exists in this master's
// first step was begun by an earlier master. That master's commands may run for one more timeout, and take
// effect up to another timeout later.
func (ct *cutter) progress(h *ledger.Host) *cutProgress {
	p := ct.hosts[h.ID]
	if p == nil {
		p = &cutProgress{devices: map[string]*deviceProgress{}}
		ct.hosts[h.ID] = p
		if h.Cut != nil && ct.now.Equal(ct.firstStep) {
			p.offPendingUntil = ct.now.Add(2 * ct.cfg.cutTimeout(h.ID))
			if h.Cut.Readmitting {
				p.onPendingUntil = p.offPendingUntil
			}
		}
	}
	if p.n != h.Cuts {
		p.n = h.Cuts
		p.devices = map[string]*deviceProgress{}
		p.readmission = readmission{}
	}
	for name, d := range p.devices {
		if d.target != ct.cfg.storageTarget(h.ID, name) {
			d.verified = time.Time{} // The verification does not apply to the disks that the device covers now (P1).
		}
	}
	return p
}

func (p *cutProgress) device(name string) *deviceProgress {
	if p.devices[name] == nil {
		p.devices[name] = &deviceProgress{}
	}
	return p.devices[name]
}

// step advances the cut of one host, or its return.
func (ct *cutter) step(s *ledger.State, h *ledger.Host) {
	if !h.HasCutOrStaleCopies() && len(ct.cfg.Hosts[h.ID].Storage) == 0 {
		return
	}
	p, view := ct.progress(h), ct.in.Hosts[h.ID]
	in := s.Incidents[h.Incident]
	if h.ConfirmedOff() || ct.provedNow(h) {
		in = nil
	}
	confirmed := in != nil && in.Step != haven.StepSuspected
	stillFailed := view.Boot == h.Boot && view.Verdict == haven.VerdictFailed
	mayCut := confirmed && stillFailed && ct.fencing.cutHold(s, h, in, view).Reason == ""
	switch {
	case h.Cut.InForce(h.Boot) && in != nil:
		if ct.freeCoveredVMs(s, h, in, p) || ct.runDevices(s, h, p, mayCut) {
			return
		}
		ct.holdUncovered(s, h)
	case mayCut && len(ct.cfg.Hosts[h.ID].Storage) > 0:
		ct.beginCut(h, in, p, view)
		return
	}
	ct.stopStaleCopies(s, h, p)
	ct.readmit(s, h, p)
}

// provedNow reports whether this step has proposed a proof that the host is dead.
func (ct *cutter) provedNow(h *ledger.Host) bool {
	return h.Incident != "" && slices.ContainsFunc(ct.out.Commands, func(c ledger.Command) bool {
		proof, is := c.(ledger.ProveDead)
		return is && proof.ID == h.Incident
	})
}

// beginCut commits a cut. It first waits for any on command of an interrupted readmission, which
// would otherwise undo the cut after it was verified (P1).
func (ct *cutter) beginCut(h *ledger.Host, in *ledger.Incident, p *cutProgress, view HostView) {
	if _, busy := ct.inFlight[Readmit{Host: h.ID}.Key()]; busy || ct.waitUntil(p.onPendingUntil) {
		return
	}
	names := ct.cfg.storageNames(h.ID)
	what := "storage fencing started through " + strings.Join(names, ", ")
	ct.propose(ledger.BeginCut{ID: in.ID, N: h.Cuts + 1, Devices: names, Entry: ct.entry(nil, "%s", what)})
	ct.notice(Notice{Kind: "storage-cut", Alarm: true, Host: h.ID, Incident: in.ID, DedupKey: fmt.Sprint(h.Cuts + 1), Text: what + ": " + view.Explanation})
	ct.wake(time.Millisecond)
}

// waitUntil reports whether a time is still ahead, and requests a step for it.
func (ct *cutter) waitUntil(t time.Time) bool {
	if !ct.now.Before(t) {
		return false
	}
	ct.wake(t.Sub(ct.now))
	return true
}

// runDevices starts the devices that are due, and reports whether a result that may free VMs is
// outstanding. A cut that stale copies depend on is kept up whatever the verdict and the limits.
func (ct *cutter) runDevices(s *ledger.State, h *ledger.Host, p *cutProgress, mayCut bool) (outstanding bool) {
	wanted := ct.devicesWanted(s, h)
	for _, dev := range h.Cut.Devices {
		d := p.device(dev.Name)
		var due bool
		switch age := ct.now.Sub(d.verified); {
		case !dev.Verified:
			due = mayCut || (len(h.StaleCopies) > 0 && dev.EverVerified)
		case slices.Contains(wanted, dev.Name):
			due, outstanding = age > cutValidFor, true
		default:
			due = len(h.StaleCopies) > 0 && age >= recheckEvery
		}
		if left := d.retry.after.Sub(ct.now); due && d.retry.n > 0 && left > 0 {
			ct.addTimer(Timer{Kind: TimerFenceRetry, Host: h.ID}, left)
		}
		if due && !ct.waitUntil(d.retry.after) {
			target := ct.cfg.storageTarget(h.ID, dev.Name)
			ct.begin(Cut{Incident: h.Incident, Host: h.ID, Boot: h.Boot, N: h.Cut.N, Device: dev.Name, Target: target, Reverify: dev.Verified})
		}
	}
	return outstanding
}

// devicesWanted returns the verified devices whose fresh verification would free a VM.
func (ct *cutter) devicesWanted(s *ledger.State, h *ledger.Host) (wanted []string) {
	verified := func(name string) bool { d := h.Cut.Device(name); return d != nil && d.Verified }
	for _, vm := range protectedOn(s, h) {
		if devices, why := ct.fenceable(vm, verified); why == "" {
			wanted = append(wanted, devices...)
		}
	}
	return wanted
}

// freeCoveredVMs frees the VMs whose devices were all verified a moment ago, and reports whether there were
// any. It does so even if the host is back: those VMs have lost their disks.
func (ct *cutter) freeCoveredVMs(s *ledger.State, h *ledger.Host, in *ledger.Incident, p *cutProgress) bool {
	fresh := func(name string) bool {
		d := h.Cut.Device(name)
		return d != nil && d.Verified && ct.now.Sub(p.device(name).verified) <= cutValidFor
	}
	var vms []ledger.FencedVM
	var details, stayOff []string
	for _, vm := range protectedOn(s, h) {
		devices, why := ct.fenceable(vm, fresh)
		if why != "" {
			continue
		}
		vms = append(vms, ledger.FencedVM{VM: vm.ID, Epoch: vm.Epoch})
		if vm.StopRequested() {
			stayOff = append(stayOff, vm.Name)
		}
		for _, name := range devices {
			details = append(details, name+": "+p.device(name).detail)
		}
	}
	if len(vms) == 0 {
		return false
	}
	slices.Sort(details)
	proof := haven.Proof{
		Kind: haven.ProofStorageCut, Host: h.ID, Boot: h.Boot, By: string(ct.in.Self), At: ct.now, Detail: strings.Join(slices.Compact(details), "; "),
	}
	what := fmt.Sprintf("%d %s elsewhere (%s)", len(vms), plain.SingularOrPlural(len(vms), "VM is cut off from its disks and restarts", "VMs are cut off from their disks and restart"), proof.Detail)
	if len(stayOff) > 0 {
		what = fmt.Sprintf("%s can no longer write (%s); Haven does not restart %s, which an operator was shutting down", plain.Count(len(vms), "VM"), proof.Detail, plain.ListAtMost(stayOff, maxNamesInMessage))
	}
	ct.propose(ledger.FreeFenced{ID: in.ID, Proof: proof, VMs: vms, Cut: h.Cut.N, ManualRelease: ct.cfg.Hosts[h.ID].ManualRelease, Entry: ct.entry(nil, "%s", what)})
	ct.notice(Notice{Kind: "vms-fenced", Alarm: true, Host: h.ID, Incident: in.ID, DedupKey: fmt.Sprintf("%d/%s", h.Cut.N, vms[0].VM), Text: plain.WithSubject(h.ID, what)})
	ct.wake(time.Millisecond)
	return true
}

// holdUncovered records why each VM that a cut leaves on a silent host still waits. The monitor
// ends that hold when the host reports again.
func (ct *cutter) holdUncovered(s *ledger.State, h *ledger.Host) {
	if ct.in.Hosts[h.ID].Connected || !slices.ContainsFunc(h.Cut.Devices, func(d ledger.CutDevice) bool { return d.Verified || d.Problem != "" }) {
		return
	}
	for _, vm := range protectedOn(s, h) {
		_, why := ct.fenceable(vm, func(name string) bool { return cutMayWork(h, name) })
		if why != "" && (vm.Hold.Reason == "" || vm.Hold.Reason == haven.HoldNotCovered) {
			ct.holdVM(vm, haven.Hold{Reason: haven.HoldNotCovered, Detail: fmt.Sprintf("%s; it waits until %s is confirmed off or returns", why, h.ID)})
		}
	}
}

// cutDone handles the result of one device.
func (ct *cutter) cutDone(s *ledger.State, act Cut, d Done) {
	h := s.Hosts[act.Host]
	if h == nil {
		return
	}
	p := ct.progress(h)
	if d.Unconfirmed {
		p.offPendingUntil = ct.now.Add(ct.cfg.cutTimeout(h.ID))
	}
	if !h.Cut.InForce(act.Boot) || h.Cut.N != act.N || act.Target != ct.cfg.storageTarget(h.ID, act.Device) {
		return
	}
	was, dev := h.Cut.Device(act.Device), p.device(act.Device)
	note := ledger.NoteCut{Host: h.ID, N: act.N, Device: act.Device}
	if d.Err == nil {
		// The next try waits for the ledger to have this result.
		*dev = deviceProgress{verified: ct.now, target: act.Target, detail: d.Detail, retry: backoff{after: ct.now.Add(time.Second)}}
		if lapsed := act.Reverify && !d.NothingSent; lapsed {
			note.Entry = ct.entry(nil, "storage fencing through %s could not be verified, and was repeated: stale copies of VMs may have written meanwhile", act.Device)
			ct.notice(Notice{Kind: "storage-cut-failed", Alarm: true, Host: h.ID, Incident: act.Incident, DedupKey: act.Device + "/lapsed", Text: plain.WithSubject(h.ID, note.Entry.What)})
		} else if was.Verified {
			return
		} else {
			note.Entry = ct.entry(nil, "it is cut off from storage through %s: %s", act.Device, d.Detail)
		}
		note.Verified = true
		ct.propose(note)
		return
	}
	dev.verified = time.Time{}
	dev.retry.fail(ct.now, d.Err)
	if h.ConfirmedOff() {
		return // The host no longer needs the cut.
	}
	if d.NothingSent && !was.Verified && ct.in.Hosts[h.ID].Verdict != haven.VerdictFailed {
		return // The command was withdrawn, and did not fail.
	}
	note.Problem = plain.Error(d.Err)
	if was.Verified || was.Problem != note.Problem {
		note.Entry = ct.entry(nil, "storage fencing through %s is not verified: %s", act.Device, note.Problem)
		ct.propose(note)
		ct.notice(Notice{Kind: "storage-cut-failed", Alarm: true, Host: h.ID, Incident: act.Incident, DedupKey: act.Device, Text: plain.WithSubject(h.ID, note.Entry.What)})
	}
}

// fail counts a failed storage command. The pause grows from one second to about a minute.
func (b *backoff) fail(now time.Time, err error) {
	b.after, b.why = now.Add(time.Second<<min(b.n, 6)), err.Error()
	b.n++
}

func (ct *cutter) pruneHosts(s *ledger.State) {
	for id := range ct.hosts {
		if s.Hosts[id] == nil {
			delete(ct.hosts, id)
			delete(ct.stale, id)
		}
	}
}
