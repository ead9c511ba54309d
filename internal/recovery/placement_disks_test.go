package recovery

import (
	"fmt"
	"slices"
	"testing"
)

// needDisks records a VM's disks in the ledger, as its definition would.
func (w *world) needDisks(name string, disks ...string) {
	w.state.VMs[vmID(name)].Facts.Needs.Disks = disks
}

// While a host is suspected, the others are asked whether they can read its VMs' disks. No host is asked before that.
func TestDisksAreCheckedOnceAHostIsSuspected(t *testing.T) {
	w, _ := worldWithLog()
	w.script(t, "cluster a b c w", "vm web a", "vm db b", "run 5s")
	w.needDisks("web", "/srv/web.img", "/srv/data.img")
	w.needDisks("db", "/srv/db.img")
	w.hosts["c"].lacks = map[string]bool{"/srv/data.img": true}
	w.script(t, "run 5s")
	if n := w.hosts["b"].disksChecked + w.hosts["c"].disksChecked; n != 0 {
		t.Fatalf("%d disks were read while all hosts were healthy", n)
	}
	w.script(t, "silent a", "run 200ms")
	if b, c := w.hosts["b"].disksChecked, w.hosts["c"].disksChecked; b != 2 || c != 2 || w.hosts["w"].disksChecked != 0 {
		t.Errorf("while a was suspected, b was asked about %d disks and c about %d, want 2 each, and no witness", b, c)
	}
	if got := w.m.placement.disksAt("b"); got.Known {
		t.Errorf("b can read all disks, but is limited to %+v", got)
	}
	if got := w.m.placement.disksAt("c"); !got.Known || !slices.Equal(got.Names, []string{"/srv/web.img"}) {
		t.Errorf("c can read %+v", got)
	}
	// A new master asks again.
	w.script(t, "master", "run 200ms")
	if got := w.m.placement.disksAt("c"); !got.Known {
		t.Error("a new master does not know what c lacks")
	}
}

// A VM goes where its disks are, without a start that fails elsewhere first.
func TestVMIsPlacedWhereItsDisksAreReadable(t *testing.T) {
	w, logged := worldWithLog()
	w.script(t, "cluster a b c", "vm web a", "memory c 4096", "run 5s")
	w.needDisks("web", "/srv/web.img")
	w.hosts["b"].lacks = map[string]bool{"/srv/web.img": true}
	w.script(t, "orders b refuse", "silent a", "verdict a failed", "run 30s")
	if got := w.ownerOf("web"); got != "owned c" || logged(" to b,") != 0 {
		t.Errorf("%s after %d orders to b", got, logged(" to b,"))
	}
}

// P5: a host that does not answer does not count as lacking a disk. A host that lacks the disk of a waiting VM is asked
// repeatedly, in case that was fixed.
func TestMissingDiskIsCheckedAgain(t *testing.T) {
	w, _ := worldWithLog()
	w.script(t, "cluster a b c", "vm web a", "run 5s")
	w.needDisks("web", "/srv/web.img")
	for _, h := range w.hosts {
		h.lacks = map[string]bool{"/srv/web.img": true}
	}
	w.hosts["b"].ignoresRequests = true
	w.script(t, "memory b 0", "memory c 0", "silent a", "verdict a failed", "run 30s")
	if got := w.ownerOf("web"); got != "freed a" {
		t.Fatal(got)
	}
	if b, c := w.m.placement.disksAt("b"), w.m.placement.disksAt("c"); b.Known || !c.Known || len(c.Names) > 0 {
		t.Errorf("b, which does not answer, can read %+v, c %+v", b, c)
	}
	w.hosts["c"].lacks = nil
	w.script(t, "run 20s")
	if got := w.m.placement.disksAt("c"); got.Known {
		t.Errorf("c was fixed, but is limited to %+v", got)
	}
	if n := w.hosts["c"].disksChecked; n > 6 {
		t.Errorf("c was asked %d times about one disk in 50 s", n)
	}
}

// P8: if a host with very many VMs is suspected, the others read one disk of each directory, a few hosts at a time. They
// read all disks of a directory only if that one is unreadable.
func TestDiskChecksAreBounded(t *testing.T) {
	w, _ := worldWithLog()
	line := "cluster"
	for i := range 21 {
		line += fmt.Sprintf(" h%02d", i)
	}
	w.script(t, line, "vm big h00", "run 5s")
	var disks []string
	lacks := map[string]bool{}
	for i := range 1000 {
		disks = append(disks, fmt.Sprintf("/srv/pool%d/%04d.img", i%2, i))
		lacks[disks[i]] = i%2 == 1
	}
	w.needDisks("big", disks...)
	w.hosts["h07"].lacks = lacks
	w.script(t, "silent h00", "run 5s")
	if w.maxCheckingDisks != diskChecksAtOnce {
		t.Errorf("%d hosts were asked at once, want %d", w.maxCheckingDisks, diskChecksAtOnce)
	}
	for id, h := range w.hosts {
		want := 2
		switch id {
		case "h00":
			want = 0
		case "h07":
			want = 1 + 500
		}
		if h.disksChecked != want {
			t.Errorf("%s was asked about %d disks, want %d", id, h.disksChecked, want)
		}
	}
	if got := w.m.placement.disksAt("h07"); !got.Known || len(got.Names) != 500 {
		t.Errorf("h07 can read %d disks", len(got.Names))
	}
}
