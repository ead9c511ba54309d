package recovery

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

func TestTemplateOfACloneIsRefused(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/base.img", ID: "f1:nfs4:8::i:j"}
	const refused = "is a backing file of web on a"
	for name, tt := range map[string]struct {
		reported, silent, stopped, lags, byPath, attached bool
		want                                              string
	}{
		"in a report":           {reported: true, want: refused},
		"reported by its path":  {reported: true, byPath: true, want: refused},
		"recorded by its path":  {silent: true, byPath: true, want: refused},
		"only in the ledger":    {silent: true, want: refused},
		"the report lags":       {lags: true, want: refused},
		"a read-only disk":      {attached: true, want: "<nil>"},
		"the clone is stopped":  {stopped: true, want: refused},
		"its reader is stopped": {stopped: true, attached: true, want: "<nil>"},
		"its reader is silent":  {silent: true, attached: true, want: refused},
	} {
		w := newWriterWorld(t, diskOnNFS)
		if tt.stopped {
			w.stopWeb()
		}
		w.web.Facts.Needs.Host = []haven.Need{{Kind: haven.NeedDisk, Name: base.Name, Value: base.ID + "?pool=p"}}
		if tt.attached {
			w.web.Facts.Needs.Disks = []string{base.Name}
		}
		in := w.input()
		view := in.Hosts["a"]
		view.Connected, view.RawInventory.Writers = !tt.silent, nil
		if !tt.lags {
			view.RawInventory.Writers = []haven.DiskWriter{{VM: w.web.ID, Disk: w.web.Facts.Needs.Writes[0]}}
		}
		if tt.reported {
			w.web.Facts.Needs.Host[0].Kind = haven.NeedMedium // Only the report has it as a backing file.
			view.RawInventory.BackingFiles = []haven.DiskWriter{{VM: w.web.ID, Disk: base}}
		}
		if tt.byPath {
			w.web.Facts.Needs.Host[0].Value = ""
			for i := range view.RawInventory.BackingFiles {
				view.RawInventory.BackingFiles[i].Disk.ID = diskid.Remote(base.Name)
			}
		}
		in.Hosts["a"] = view
		byPath := haven.WritableDisk{Name: base.Name, ID: diskid.Remote(base.Name)} // as on slow storage
		for _, disk := range []haven.WritableDisk{base, byPath} {
			if err := CheckClaim(w.state, in, w.cfg, w.claimOf("template", "c", disk), false); !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("%s, %s: %v, want %s", name, disk.ID, err, tt.want)
			}
		}
	}
}

func TestTemplateOfAnUnprotectedCloneIsRefused(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/base.img", ID: "f1:nfs4:8::i:j"}
	w := newWriterWorld(t, diskOnNFS)
	clone := &ledger.VM{ID: "clone", Name: "test-clone", Owner: "b", Unprotected: true, Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped}
	clone.Facts.Needs.Backing = []haven.WritableDisk{base}
	w.state.Recorded = map[haven.VMID]*ledger.VM{clone.ID: clone}

	err := CheckClaim(w.state, w.input(), w.cfg, w.claimOf("template", "c", base), false)
	if want := "is a backing file of test-clone on b"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// P10: libvirt does not list the backing files of a VM that is shut off.
func TestBackingFilesOutlastAnEditOfAStoppedClone(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/base.img", ID: "f1:nfs4:8::i:j"}
	copied := haven.WritableDisk{Name: "/srv/copy.img", ID: "f1:nfs4:9::k:l"}
	clone := &ledger.VM{}
	clone.Facts.Needs = haven.VMNeeds{Writes: []haven.WritableDisk{diskOnNFS}, Backing: []haven.WritableDisk{base}}
	for name, tt := range map[string]struct {
		state haven.VMState
		disk  haven.WritableDisk
		kept  bool
	}{
		"edited":             {haven.VMShutOff, diskOnNFS, true},
		"given another disk": {haven.VMShutOff, copied, false},
		"after a block pull": {haven.VMRunning, diskOnNFS, false},
	} {
		d := Done{Info: haven.VMInfo{State: tt.state}}
		d.Facts.Needs = haven.VMNeeds{Listed: true, Writes: []haven.WritableDisk{tt.disk}}
		if got := withKnownBacking(clone, d); hasImage(got, base) != tt.kept {
			t.Errorf("%s: the backing files are %v", name, got)
		}
	}
}

func TestUnprotectedVMDoesNotStartBelowItsSnapshot(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/test.img", ID: "f1:nfs4:8::i:j"}
	snapshot := haven.WritableDisk{Name: "/srv/test.snap1", ID: "f1:nfs4:9::k:l"}
	other := haven.WritableDisk{Name: "/srv/new.img", ID: "f1:nfs4:10::m:n"}
	for name, tt := range map[string]struct {
		host haven.HostID
		disk haven.WritableDisk
		want string
	}{
		"an old definition":    {"c", base, "on b, its disk /srv/test.img is the backing file of a snapshot"},
		"the current one":      {"c", snapshot, "<nil>"},
		"another disk":         {"c", other, "<nil>"},
		"a revert on its host": {"b", base, "<nil>"},
	} {
		w := newWriterWorld(t, diskOnNFS)
		claim := w.claimOf("test", tt.host, tt.disk)
		vm := &ledger.VM{ID: claim.VM, Name: "test", Owner: "b", Unprotected: true, Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped}
		vm.Facts.Needs = haven.VMNeeds{Writes: []haven.WritableDisk{snapshot}, Backing: []haven.WritableDisk{base}}
		w.state.Recorded = map[haven.VMID]*ledger.VM{vm.ID: vm}
		if err := CheckClaim(w.state, w.input(), w.cfg, claim, false); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: got %v, want %s", name, err, tt.want)
		}
	}
}

func TestOnlyDisksOfUnrelatedVMsAreForeign(t *testing.T) {
	image := haven.WritableDisk{Name: "/srv/guest.img", ID: "f1:nfs4:8::i:j"}
	used := []haven.DiskWriter{{VM: "guest", Disk: haven.WritableDisk{Name: "/link/guest.img", ID: image.ID}}}
	pending := haven.Inventory{Writers: used, BackingUnknown: []haven.VMID{"guest"}}
	for name, tt := range map[string]struct {
		report           haven.Inventory
		recorded, listed bool
		foreign, unknown bool
	}{
		"nobody's":         {},
		"a running VM's":   {report: haven.Inventory{Writers: used}, foreign: true},
		"below a snapshot": {report: haven.Inventory{BackingFiles: used}, foreign: true},
		"a stopped VM's":   {recorded: true, listed: true, foreign: true},
		"a real clone's":   {report: haven.Inventory{Writers: used, BackingFiles: []haven.DiskWriter{{VM: "guest", Disk: diskOnNFS}}}},

		"backing files are not reported": {report: pending, unknown: true},
		"backing files are not recorded": {recorded: true, unknown: true},
		"they are only recorded":         {report: pending, recorded: true, listed: true, foreign: true},
		"they are only reported":         {report: haven.Inventory{Writers: used}, recorded: true, foreign: true},
	} {
		w := newWriterWorld(t, diskOnNFS)
		in := w.input()
		in.Hosts["a"] = HostView{RawInventory: haven.Inventory{Writers: []haven.DiskWriter{{VM: w.web.ID, Disk: image}}}} // Its own use does not count.
		in.Hosts["b"] = HostView{RawInventory: tt.report}
		if tt.recorded {
			w.state.VMs["guest"] = &ledger.VM{ID: "guest", LastHost: "b", Facts: haven.VMFacts{Needs: haven.VMNeeds{Writes: []haven.WritableDisk{image}}}}
		}
		if tt.listed {
			w.state.VMs["guest"].Facts.Needs.Host = []haven.Need{{Kind: haven.NeedDisk, Name: image.Name, Value: image.ID}}
		}
		w.web.Phase = ledger.PhaseOrdered
		got, err := ForeignImages(w.state, in, w.web.ID, "c", []haven.WritableDisk{image})
		if (len(got) > 0) != tt.foreign || (err != nil) != tt.unknown {
			t.Errorf("%s: foreign are %v, and the error is %v", name, got, err)
		}
		for _, want := range []string{"b has not reported the backing files of guest", "haven vm retry web --accept-old-disks"} {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q lacks %q", name, err, want)
			}
		}
	}
}

// The master has no report of b, as when b was the master before it.
func TestDiskOfAnUnprotectedVMIsForeignByItsRecord(t *testing.T) {
	image := haven.WritableDisk{Name: "/srv/guest.img", ID: "f1:nfs4:8::i:j"}
	for name, tt := range map[string]struct {
		desired ledger.Desired
		images  []haven.WritableDisk
		foreign bool
	}{
		"unrelated": {ledger.DesiredRunning, []haven.WritableDisk{image}, true},
		"a clone":   {ledger.DesiredRunning, []haven.WritableDisk{image, diskOnNFS}, false},
		"shut off, so its backing files may be missing": {ledger.DesiredStopped, []haven.WritableDisk{image}, false},
	} {
		w := newWriterWorld(t, diskOnNFS)
		guest := &ledger.VM{ID: "guest", Owner: "b", LastHost: "b", Unprotected: true, Phase: ledger.PhaseOwned, Desired: tt.desired}
		guest.Facts.Needs.Writes = []haven.WritableDisk{image}
		for _, needed := range tt.images {
			guest.Facts.Needs.Host = append(guest.Facts.Needs.Host, haven.Need{Kind: haven.NeedDisk, Name: needed.Name, Value: needed.ID})
		}
		w.state.Recorded = map[haven.VMID]*ledger.VM{guest.ID: guest}

		got, err := ForeignImages(w.state, w.input(), w.web.ID, "c", []haven.WritableDisk{image})
		if err != nil || (len(got) > 0) != tt.foreign {
			t.Errorf("%s: foreign are %v, and the error is %v", name, got, err)
		}
	}
}
