package ledger

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// copyingVM is vm1 with firmware state and a running block copy, as fetched at uptime 10.
func copyingVM() ProtectVM {
	p := sourced(1, 10)
	p.Facts.Source.Copies = []haven.BlockCopy{{From: haven.StoredDrive{Target: "vda", Image: "a"}, To: "/srv/b", Format: "raw"}}
	p.Facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: true, Writes: []haven.WritableDisk{{Name: "/srv/a", ID: "id"}}}
	return p
}

func datedSave(replaces, digest string, boot haven.BootID, uptime time.Duration, sum haven.FirmwareSum) SaveFirmware {
	c := save("a", replaces, digest)
	c.Copy.Read = haven.FirmwareReading{Boot: boot, Uptime: uptime, Sum: sum}
	return c
}

func deathOfA() []Command {
	return []Command{opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1")}
}

// signsOfASwitch has a host die with every sign that its VM has switched images.
func signsOfASwitch() []Command {
	copying := noteDisks(1, 30)
	copying.Seen.Copying = true
	before := with(withSourceAt(EvidenceLevel), copyingVM(), save("a", "", "d1"), datedSave("d1", "d1", "a1", 15, 7), noteDisks(1, 20), copying)
	return with(with(before, deathOfA()...), NoteUnlocked{VM: vm1, Boot: "a1", Images: []string{"/srv/a"}})
}

func restartOnB() []Command {
	return []Command{order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), report(vm1, 2, "b", "b1", haven.OrderStarted)}
}

// evidenceHistory is for the corpus.
func evidenceHistory() (all []happened) {
	for i, c := range with(signsOfASwitch(), restartOnB()...) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func changedFirmwareOn(host haven.HostID) SaveFirmware {
	c := outdate("d1")
	c.RanOn = host
	return c
}

// unreportedStart has a die, and b get an order for vm1, which has a copy of its firmware state.
func unreportedStart() []Command {
	before := with(withSourceAt(EvidenceLevel), copyingVM(), datedSave("", "d1", "a1", 15, 7))
	return with(with(before, deathOfA()...), restartOnB()[0])
}

// unreportedStartHistory is for the corpus.
func unreportedStartHistory() (all []happened) {
	for i, c := range with(unreportedStart(), changedFirmwareOn("b"), save("a", "", "d1"), save("b", "", "d2")) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

// P10: the host that ran a VM before cannot replace firmware state that has changed on another host since.
func TestOnlyTheHostOfAnUnreportedStartSendsFirmwareState(t *testing.T) {
	changed := with(unreportedStart(), changedFirmwareOn("b"))
	if vm := build(t, changed...).VMs[vm1]; vm.LastHost != "b" || vm.Revision.Seen.Host != "b" || !vm.LacksFirmware() {
		t.Errorf("last host %q, revision %+v, firmware %+v", vm.LastHost, vm.Revision, vm.Firmware)
	}
	if vm := build(t, with(changed, save("b", "", "d2"))...).VMs[vm1]; vm.LacksFirmware() {
		t.Errorf("after b has sent its state: %+v", vm.Firmware)
	}
	noCheck := func(*State) string { return "" }
	tryOne(t, changed, save("a", "", "d1"), "ran last on b", noCheck)
	tryOne(t, unreportedStart(), changedFirmwareOn("c"), "not known to have newer firmware state", noCheck)
}

func TestSignsOfASwitchLastUntilTheNextStart(t *testing.T) {
	vm := build(t, signsOfASwitch()...).VMs[vm1]
	if !vm.Revision.Seen.Copying || len(vm.Facts.Source.Copies) != 1 || !slices.Equal(vm.Revision.Unlocked, []string{"/srv/a"}) {
		t.Errorf("before the start: %+v, copies %v", vm.Revision, vm.Facts.Source.Copies)
	}
	vm = build(t, with(signsOfASwitch(), restartOnB()...)...).VMs[vm1]
	if vm.Revision.Seen.Copying || len(vm.Facts.Source.Copies)+len(vm.Revision.Unlocked) > 0 {
		t.Errorf("after the start: %+v, copies %v", vm.Revision, vm.Facts.Source.Copies)
	}
	noCheck := func(*State) string { return "" }
	tryOne(t, with(signsOfASwitch(), restartOnB()...), NoteUnlocked{VM: vm1, Boot: "a1", Images: []string{"/srv/a"}}, "did not run last", noCheck)
	tryOne(t, signsOfASwitch(), NoteUnlocked{VM: vm1, Boot: "a1", Images: []string{"/srv/other"}}, "is not recorded with", noCheck)
}

func TestOnlyANewerReadingOutdatesTheFirmwareCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		copiedIn haven.BootID
		seen     haven.FirmwareReading
		changed  bool
	}{
		"the same state":            {"a1", haven.FirmwareReading{Boot: "a1", Uptime: 30, Sum: 7}, false},
		"a later change":            {"a1", haven.FirmwareReading{Boot: "a1", Uptime: 30, Sum: 8}, true},
		"a state before the copy":   {"a1", haven.FirmwareReading{Boot: "a1", Uptime: 10, Sum: 8}, false},
		"no checksum":               {"a1", haven.FirmwareReading{Boot: "a1", Uptime: 30}, false},
		"a copy from another host":  {"b1", haven.FirmwareReading{Boot: "a1", Uptime: 10, Sum: 8}, true},
		"a copy from the next boot": {"a1", haven.FirmwareReading{Boot: "a0", Uptime: 30, Sum: 8}, false},
	} {
		s := build(t, with(withSourceAt(EvidenceLevel), copyingVM(), datedSave("", "d1", tt.copiedIn, 20, 7))...)
		if got := s.FirmwareChanged(s.VMs[vm1], "a", tt.seen); got != tt.changed {
			t.Errorf("%s: changed is %t", name, got)
		}
	}
}

// P10: a record from before level 3 has neither a last host nor a checksum of its disks.
func TestOldRecordCanBeHeldAndReleased(t *testing.T) {
	history := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}}
	for _, h := range []haven.HostID{"a", "b", "c"} {
		r := register(h, haven.BootID(h+"1"), haven.StateID("s"+h), 1)
		r.Level = EvidenceLevel
		history = append(history, r)
	}
	refusal := report(vm1, 2, "b", "b1", haven.OrderRefused)
	refusal.Report.Superseded, refusal.Report.Detail = true, "an overlay"
	history = with(with(history, protect(vm1, "a", "a1"), RaiseLevel{Level: EvidenceLevel, At: stamp}), deathOfA()...)
	history = with(history, restartOnB()[0], refusal)
	if vm := build(t, history...).VMs[vm1]; vm.LastHost != "a" || !vm.Revision.BlocksStart() {
		t.Errorf("last host %q, revision %+v", vm.LastHost, vm.Revision)
	}
	accept := RetryVM{VM: vm1, Epoch: 2, By: "op", AcceptOldDisks: true}
	if vm := build(t, with(history, accept)...).VMs[vm1]; !vm.Revision.OldAccepted {
		t.Errorf("the old disks are not accepted: %+v", vm.Revision)
	}
}
