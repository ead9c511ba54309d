package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

func (w *writerWorld) claimOf(name string, host haven.HostID, disks ...haven.WritableDisk) ledger.Claim {
	return ledger.Claim{VM: vmID(name), Name: name, Host: host, Boot: w.state.Hosts[host].Boot, MemoryMiB: w.web.MemoryMiB, Writes: disks}
}

func (w *writerWorld) stopWeb() {
	w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "shutdown")
	w.run(time.Second)
}

// beginStart claims web, on a host whose libvirt lists nothing until endStart.
func (w *writerWorld) beginStart(host haven.HostID) {
	w.hosts[host].partial = true
	w.mustApply(w.t, ledger.ClaimStart{Claim: w.claimOf("web", host, diskOnNFS)})
}

func (w *writerWorld) endStart(state haven.VMState) {
	h := w.hosts["c"]
	h.network, h.partial, h.vms[w.web.ID] = true, false, w.hosts["a"].vms[w.web.ID]
	w.set(h, w.web.ID, state, "")
}

func TestClaimIsRefusedWhileTheVMOrItsDiskMayBeInUse(t *testing.T) {
	nothing := func(*writerWorld) {}
	starting := func(w *writerWorld) { w.stopWeb(); w.beginStart("b") }
	for name, tt := range map[string]struct {
		prepare  func(*writerWorld)
		vm, want string
	}{
		"running":              {nothing, "web", "running or starting on a"},
		"its host is silent":   {func(w *writerWorld) { w.hosts["a"].network = false }, "web", "may be running on a"},
		"stopped":              {(*writerWorld).stopWeb, "web", "<nil>"},
		"starting":             {starting, "web", "starting on b"},
		"started unchecked":    {func(w *writerWorld) { w.stopWeb(); w.set(w.hosts["a"], w.web.ID, haven.VMRunning, "") }, "web", "starting on a"},
		"disk in use":          {nothing, "clone", "in use by web on a"},
		"disk of a start":      {starting, "clone", "in use by web on b"},
		"disk of a stopped VM": {(*writerWorld).stopWeb, "clone", "<nil>"},
		"restored ledger":      {func(w *writerWorld) { w.stopWeb(); w.state.Hosts["b"].Generation-- }, "web", "b has not reported"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			tt.prepare(w)
			if err := CheckClaim(w.state, w.input(), w.cfg, w.claimOf(tt.vm, "c", diskOnNFS), false); !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("%v, want %s", err, tt.want)
			}
		})
	}
}

// P1: a VM was migrated by hand to a host that no longer reports, and the master has read its heartbeat only once.
func TestUndatedHeartbeatRefusesAClaim(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.stopWeb()
	w.hosts["b"].network = false
	in := w.input()
	view := in.Hosts["b"]
	view.Observed = observed(knowledge.Heartbeat{Boot: view.Boot, VMs: []haven.VMID{w.web.ID}})
	in.Hosts["b"] = view
	if err := CheckClaim(w.state, in, w.cfg, w.claimOf("web", "c", diskOnNFS), false); !strings.Contains(fmt.Sprint(err), "may be running on b") {
		t.Errorf("the claim gave %v, want a refusal that names b", err)
	}
}

// P1: a claim outlasts a slow start, a partition and a change of master, and holds the failover meanwhile.
func TestClaimHoldsFailover(t *testing.T) {
	for name, end := range map[string]func(*writerWorld){
		"started": func(w *writerWorld) { w.endStart(haven.VMRunning) },
		"failed":  func(w *writerWorld) { w.endStart(haven.VMShutOff) },
		"died":    func(w *writerWorld) { w.kill("c") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "crashed")
			w.mustApply(t, ledger.FreeVM{VM: w.web.ID, Epoch: w.web.Epoch, Host: "a", Boot: w.web.OwnerBoot, At: w.now})
			w.beginStart("c")
			w.run(2 * time.Minute)
			w.hosts["c"].network = false
			clear(w.last)
			w.newMaster()
			if w.run(time.Minute); w.web.Phase != ledger.PhaseFreed || len(w.state.Claims) != 1 {
				t.Fatalf("web is %s, with claims %v", w.web.Phase, w.state.Claims)
			}
			end(w)
			if w.wantHold("", ""); len(w.state.Claims) > 0 || !w.web.Runs() {
				t.Errorf("web is %s, with claims %v", w.web.Phase, w.state.Claims)
			}
		})
	}
}

func TestOlderInventoryEndsNoClaim(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.stopWeb()
	in := w.input()
	in.Done = []Done{{Action: ListVMs{"c"}, Begun: w.now.Add(-time.Millisecond), Inventory: new(in.Hosts["c"].RawInventory)}}
	w.beginStart("c")
	if slices.ContainsFunc(w.m.Step(w.state, in).Commands, func(c ledger.Command) bool { _, ends := c.(ledger.EndClaim); return ends }) {
		t.Error("the claim ended")
	}
}

func TestStoppedVMFollowsItsClaim(t *testing.T) {
	for state, owner := range map[haven.VMState]haven.HostID{haven.VMRunning: "c", haven.VMShutOff: "a"} {
		w := newWriterWorld(t, diskOnNFS)
		w.stopWeb()
		w.hosts["a"].network = false
		w.beginStart("c")
		w.run(time.Second)
		w.endStart(state)
		if w.run(time.Second); w.web.Owner != owner || w.web.Runs() != (owner == "c") || len(w.state.Claims) > 0 {
			t.Errorf("%s: web is %s on %s, with claims %v", state, w.web.Desired, w.web.Owner, w.state.Claims)
		}
	}
}

// Each host has room for one VM, and a runs web.
func TestAdmissionKeepsRoomForFailovers(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.cfg.ReserveMiB, w.cfg.OverheadMiB = 0, 0
	in := w.input()
	for id, v := range in.Hosts {
		if v.Load.MemoryFreeMiB = 0; id != "a" {
			v.Load.MemoryFreeMiB = w.web.MemoryMiB
		}
		in.Hosts[id] = v
	}
	check := func(name string, host haven.HostID, failures int, want string) {
		t.Helper()
		if got := PrepareAdmission(w.state, in, w.cfg, w.claimOf(name, host)).Shortage(failures).Why; !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s, %d failures: %q, want %q", name, failures, got, want)
		}
	}
	check("two", "c", 1, "")
	check("two", "c", 2, "no room")
	w.mustApply(t, ledger.ClaimStart{Claim: w.claimOf("one", "b")})
	check("one", "b", 1, "")
	check("two", "c", 1, "no room for web if a failed")
	check("two", "c", 0, "")
	w.mustApply(t, ledger.FreeVM{VM: w.web.ID, Epoch: w.web.Epoch, Host: "a", Boot: w.web.OwnerBoot, At: w.now})
	check("web", "c", 1, "")
	check("two", "c", 1, "no room for web, which is waiting to start")
}

// web was stopped on a, which has died.
func TestAdmissionCountsAStrandedVMOnce(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.stopWeb()
	w.kill("a")
	w.cfg.ReserveMiB, w.cfg.OverheadMiB = 0, 0
	withRoom := func(b, c uint64) Input {
		in := w.input()
		for id, vms := range map[haven.HostID]uint64{"b": b, "c": c} {
			v := in.Hosts[id]
			v.Load.MemoryFreeMiB = vms * w.web.MemoryMiB
			in.Hosts[id] = v
		}
		return in
	}
	check := func(a Admission, want Shortage) {
		t.Helper()
		if got := a.Shortage(1); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	const noRoom = "there would be no room for web if b failed (restart.host_failures is 1)"
	check(PrepareAdmissionOfStopped(w.state, withRoom(1, 1), w.cfg, w.web.ID, ""), Shortage{})
	check(PrepareAdmissionOfStopped(w.state, withRoom(1, 0), w.cfg, w.web.ID, ""), Shortage{"b", noRoom})
	check(PrepareAdmission(w.state, withRoom(1, 1), w.cfg, w.claimOf("two", "c")), Shortage{})
	w.mustApply(t, ledger.StartVM{VM: w.web.ID, Epoch: w.web.Epoch, By: "op", At: w.now})
	check(PrepareAdmissionOfStopped(w.state, withRoom(1, 0), w.cfg, w.web.ID, ""), Shortage{})
	check(PrepareAdmission(w.state, withRoom(1, 1), w.cfg, w.claimOf("two", "c")), Shortage{"c", noRoom})
}
