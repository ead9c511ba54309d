package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// needsWorld has three hosts, of which a runs web with the given needs. The planner
// prefers b to c.
func needsWorld(t *testing.T, needs haven.VMNeeds) (*world, *ledger.VM) {
	t.Helper()
	w := newWorld()
	for _, id := range []haven.HostID{"a", "b", "c"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	w.hosts["b"].freeMiB = 9000
	needs.Listed = true
	w.needs = map[haven.VMID]haven.VMNeeds{vmID("web"): needs}
	w.addVM("web", w.hosts["a"], 1024)
	w.run(time.Second)
	return w, w.state.VMs[vmID("web")]
}

func (w *world) mustApply(t *testing.T, c ledger.Command) {
	t.Helper()
	if err := w.apply(c); err != nil {
		t.Fatal(err)
	}
}

func (w *world) withUnmetNeed(need haven.Need, hosts ...haven.HostID) {
	w.editView = func(id haven.HostID, v HostView) HostView {
		if slices.Contains(hosts, id) {
			v.UnmetNeeds = map[haven.Need]haven.NeedCheck{need: {Met: haven.No, Problem: "it is missing", Fix: "add it"}}
		}
		return v
	}
}

func (w *world) kill(id haven.HostID) {
	w.off(w.hosts[id])
	w.hosts[id].verdict = haven.VerdictDead
	w.run(5 * time.Second)
}

func hostOf(vm *ledger.VM) haven.HostID {
	if vm.Phase != ledger.PhaseOwned {
		return ""
	}
	return vm.Owner
}

func TestUnmetNeedsDecideThePlace(t *testing.T) {
	tests := []struct {
		name           string
		kind           haven.NeedKind
		withUnmetNeed  []haven.HostID
		at, afterRetry haven.HostID
	}{
		{"met everywhere", "secret", nil, "b", "b"},
		{"one host lacks it", "secret", []haven.HostID{"b"}, "c", "c"},
		{"all lack it: libvirt decides", "secret", []haven.HostID{"b", "c"}, "b", "b"},
		{"a changed disk needs an operator", haven.NeedDisk, []haven.HostID{"b", "c"}, "", "b"},
		{"it starts without its ISO", haven.NeedMedium, []haven.HostID{"b", "c"}, "b", "b"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			need := haven.Need{Kind: tt.kind, Name: "x"}
			w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{need}})
			w.withUnmetNeed(need, tt.withUnmetNeed...)
			if w.kill("a"); hostOf(vm) != tt.at {
				t.Fatalf("it runs at %q, want %q; held %+v", hostOf(vm), tt.at, vm.Hold)
			}
			if tt.at != "" {
				return
			}
			if want := "b: it is missing (fix: add it), or if the right disk is at that path now: haven vm retry web --accept-changed-disks; c: same as b"; !strings.HasSuffix(vm.Hold.Detail, want) {
				t.Errorf("held %+v, want %q", vm.Hold, want)
			}
			w.mustApply(t, ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now})
			if w.run(5 * time.Second); hostOf(vm) != "" {
				t.Fatalf("a plain retry started it on %s", hostOf(vm))
			}
			w.mustApply(t, ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now, AcceptChangedDisks: true})
			if w.run(5 * time.Second); hostOf(vm) != tt.afterRetry {
				t.Errorf("after a retry it runs at %q, want %q", hostOf(vm), tt.afterRetry)
			}
		})
	}
}

func TestNeedsAreListedAgainAfterAStart(t *testing.T) {
	w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/web", Value: "old"}}})
	w.needs[vm.ID] = haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/web", Value: "new"}}}
	if w.kill("a"); vm.RequirementsEpoch != 2 || vm.Facts.Needs.Host[0].Value != "new" {
		t.Errorf("needs of epoch %d: %v", vm.RequirementsEpoch, vm.Facts.Needs.Host)
	}
}

func TestNeedsAreListedAgainUntilTheyHaveThePlaceOfFirmwareState(t *testing.T) {
	w, vm := needsWorld(t, haven.VMNeeds{FirmwareState: true})
	w.mustApply(t, ledger.RaiseLevel{Level: ledger.Newest, At: w.now})
	places := []haven.Need{{Kind: haven.NeedFirmwarePlace, Name: "/nvram/web_VARS.fd", Value: haven.FirmwareLocal}}
	w.needs[vm.ID] = haven.VMNeeds{Listed: true, FirmwareState: true, Host: places}
	w.run(2 * readAgain)
	if !slices.Equal(vm.Facts.Needs.Host, places) || lacksFirmwarePlaces(w.state, vm) {
		t.Errorf("needs %v, want %v", vm.Facts.Needs.Host, places)
	}
}

func TestLostMountKeepsTheIdentityOfADisk(t *testing.T) {
	disk := haven.Need{Kind: haven.NeedDisk, Name: "/srv/web", Value: "known"}
	for fresh, want := range map[string]string{"": "known", "?pool": "known", "new": "new"} {
		w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{disk}})
		w.withUnmetNeed(disk, "b", "c") // The master then asks the owner again.
		w.needs[vm.ID] = haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: disk.Kind, Name: disk.Name, Value: fresh}}}
		w.run(2 * readAgain)
		if got := vm.Facts.Needs.Host[0].Value; got != want {
			t.Errorf("after a list with %q, the identity is %q, want %q", fresh, got, want)
		}
	}
}

func TestOnlyAMissingDiskKeepsItsIdentityOnAnotherHost(t *testing.T) {
	const path = "/srv/web"
	list := func(id string) haven.VMNeeds {
		return haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: path, Value: id}}}
	}
	for _, tt := range []struct {
		name, fresh, want string
		missing           []string
	}{
		{"its mount is lost", "", "known", []string{path}},
		{"its pool is not mounted", "?pool", "known", []string{path}},
		{"root may not access it", "", "", nil},
		{"it is another file", "new", "new", []string{path}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, vm := needsWorld(t, list("known"))
			w.needs[vm.ID], w.missingDisks = list(tt.fresh), tt.missing
			if w.kill("a"); vm.RequirementsEpoch != 2 || vm.Facts.Needs.Host[0].Value != tt.want {
				t.Errorf("the needs of epoch %d are %v, want the identity %q in epoch 2", vm.RequirementsEpoch, vm.Facts.Needs.Host, tt.want)
			}
		})
	}
}

func TestMissingDiskKeepsItsIdentityAsAWritableDisk(t *testing.T) {
	list := func(id, writes string) haven.VMNeeds {
		return haven.VMNeeds{Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/a", Value: id}}, Writes: []haven.WritableDisk{{Name: "/a", ID: writes}}}
	}
	if got := withKnownIdentities(list("known", "known"), list("", "by path"), []string{"/a"}); got.Writes[0].ID != "known" {
		t.Errorf("it writes to %+v, want the known identity", got.Writes)
	}
}

func TestNeedsOfAStoppedVMAreKept(t *testing.T) {
	base := haven.Need{Kind: haven.NeedDisk, Name: "/images/base"}
	w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{base}})
	w.withUnmetNeed(base, "b", "c")
	w.needs[vm.ID] = haven.VMNeeds{Listed: true}
	w.wantedRunning[vm.ID] = false
	w.set(w.hosts["a"], vm.ID, haven.VMShutOff, "shutdown")
	if w.run(2 * readAgain); !slices.Contains(vm.Facts.Needs.Host, base) {
		t.Errorf("its backing file is forgotten: %v", vm.Facts.Needs.Host)
	}
}

func TestCrashedVMRestartsWithItsLiveDefinition(t *testing.T) {
	w, vm := needsWorld(t, haven.VMNeeds{})
	live := vm.Definition.SHA
	w.delay = func(a Action) time.Duration { // the definition comes before the host confirms the crash
		if _, fetch := a.(FetchDefinition); fetch {
			return time.Millisecond
		}
		return 100 * time.Millisecond
	}
	w.definitionTexts[vm.ID] = "with the disk from before a block copy"
	info := w.hosts["a"].vms[vm.ID]
	info.State, info.Reason, info.DefinitionSHA = haven.VMCrashed, "crashed", w.definitionOf(vm.ID).SHA
	w.hosts["a"].vms[vm.ID] = info
	if w.run(5 * time.Second); vm.Order == nil || vm.Order.DefinitionSHA != live {
		t.Errorf("ordered %+v, want definition %s", vm.Order, live)
	}
}

func TestFirmwareStateGatesFailover(t *testing.T) {
	current := ledger.SaveFirmware{VM: vmID("web"), Host: "a", Copy: ledger.FirmwareCopy{Digest: "d", Data: []byte("sealed")}}
	outdated := ledger.SaveFirmware{VM: vmID("web"), Host: "a", Replaces: "d", Copy: ledger.FirmwareCopy{Problem: "damaged"}}
	tests := []struct {
		name  string
		saves []ledger.Command
		held  string
	}{
		{"current copy", []ledger.Command{current}, ""},
		{"no copy", nil, "have not been replicated from a (fix: bring a back, or start it with blank state: haven vm retry web --accept-firmware-loss)"},
		{"newer state is known", []ledger.Command{current, outdated}, "is older than the state on a: damaged"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, vm := needsWorld(t, haven.VMNeeds{FirmwareState: true})
			for _, c := range tt.saves {
				w.mustApply(t, c)
			}
			if w.kill("a"); (hostOf(vm) == "") != (tt.held != "") || !strings.Contains(vm.Hold.Detail, tt.held) {
				t.Fatalf("it runs at %q, held %+v", hostOf(vm), vm.Hold)
			}
			if tt.held == "" {
				return
			}
			for _, accept := range []bool{false, true} {
				w.mustApply(t, ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now, AcceptFirmwareLoss: accept})
				if w.run(5 * time.Second); (hostOf(vm) != "") != accept {
					t.Errorf("loss accepted: %t; it runs at %q", accept, hostOf(vm))
				}
			}
		})
	}
}

func TestVMIsNotStoppedForAMoveWithoutItsFirmware(t *testing.T) {
	w, vm := needsWorld(t, haven.VMNeeds{FirmwareState: true})
	if lacks := w.m.placement.startObstaclesByHost(w.state, vm); len(lacks) > 0 {
		t.Errorf("its host can still be asked for the state, but: %v", lacks)
	}
	w.mustApply(t, ledger.SaveFirmware{VM: vm.ID, Host: "a", Copy: ledger.FirmwareCopy{Problem: "too large"}})
	if lacks := w.m.placement.startObstaclesByHost(w.state, vm); len(lacks) != 2 {
		t.Errorf("its state cannot be copied, but only these hosts are ruled out: %v", lacks)
	}
}

func TestTransientVMIsProtectedOnRequest(t *testing.T) {
	w, _ := needsWorld(t, haven.VMNeeds{})
	a := w.hosts["a"]
	transient := func(name string) haven.VMID {
		id := w.addVM(name, a, 512)
		info := a.vms[id]
		info.Persistent = false
		a.vms[id] = info
		return id
	}
	kept, dropped := transient("kept"), transient("dropped")
	if w.run(3 * time.Second); w.state.VMs[kept] != nil {
		t.Fatal("it is protected, and nobody asked")
	}
	for _, id := range []haven.VMID{kept, dropped} {
		w.mustApply(t, ledger.SetOverride{VM: id, Protect: ledger.ProtectYes, By: "op", At: w.now})
	}
	if w.run(3 * time.Second); w.state.VMs[kept] == nil || w.state.VMs[dropped] == nil {
		t.Fatal("they are not protected")
	}
	w.mustApply(t, ledger.SetOverride{VM: dropped, Protect: ledger.ProtectNo, By: "op", At: w.now})
	w.definitionTexts[kept] = "after a block copy"
	info := a.vms[kept]
	info.DefinitionSHA = w.definitionOf(kept).SHA
	a.vms[kept] = info
	if w.run(3 * time.Second); w.state.VMs[dropped] != nil || w.state.VMs[kept].Definition.SHA != info.DefinitionSHA {
		t.Fatalf("the ledger has %+v and %+v", w.state.VMs[dropped], w.state.VMs[kept])
	}
	if w.kill("a"); hostOf(w.state.VMs[kept]) == "" {
		t.Errorf("it does not run again: %+v", w.state.VMs[kept].Hold)
	}
}

// "haven vm start" is refused only where the restart itself would wait.
func TestCheckStartAgreesWithTheRestart(t *testing.T) {
	for kind, starts := range map[haven.NeedKind]bool{"secret": true, haven.NeedDisk: false} {
		need := haven.Need{Kind: kind, Name: "x"}
		w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{need}})
		w.withUnmetNeed(need, "b", "c")
		w.run(time.Second)
		delete(w.m.in.Hosts, "a") // The VM's own host is gone.
		w.state.Hosts["a"].Proof = &haven.Proof{Boot: vm.OwnerBoot}
		if err := CheckStart(w.state, w.m.in, w.m.cfg, vm, ""); (err == nil) != starts {
			t.Errorf("all other hosts lack a %s: %v", kind, err)
		}
	}
}

// The target's report of a start has the notes on an adapted definition. A target with a full disk cannot send it.
func TestReportOfAStartIsAwaitedBrieflyOnceTheVMRuns(t *testing.T) {
	for _, startTakes := range []time.Duration{10 * time.Second, 2 * time.Minute} {
		w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/web"}}})
		target := w.hosts["b"]
		target.startTakes = time.Hour // The order stays accepted.
		w.kill("a")
		w.run(startTakes)
		delete(target.starting, vm.ID)
		w.start(target, vm.ID)
		if w.run(2 * time.Second); vm.Phase != ledger.PhaseOrdered {
			t.Errorf("start of %s: the VM is %s, although the report may still come", startTakes, vm.Phase)
		}
		if w.run(2 * time.Second); hostOf(vm) != "b" {
			t.Errorf("start of %s: the VM is still %s after it has run for 4 s", startTakes, vm.Phase)
		}
	}
}
