package recovery

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// checkWithLookups checks a claim as the master does. The reports in in may be old, and the hosts answer with what they
// have now. It also returns the hosts that were asked.
func (w *writerWorld) checkWithLookups(in Input, c ledger.Claim) (_ Lookups, asked string, refusal error) {
	lookups := Lookups{}
	for {
		s, corrected := lookups.Applied(w.state, in, w.cfg)
		refusal = CheckClaim(s, corrected, w.cfg, c, false)
		id, hosts := lookups.Next(w.state, in, refusal)
		if len(hosts) == 0 {
			return lookups, asked, refusal
		}
		for _, host := range hosts {
			asked += string(host)
			lookups.Add(id, host, w.inventory(w.hosts[host]))
		}
	}
}

// P1: no report shows what has happened to web, and another VM is started on its disk.
func TestDiskOfAVMThatHasJustEndedIsFree(t *testing.T) {
	const allowed, refused = "<nil>", "in use by web"
	undefine := func(w *writerWorld) { delete(w.hosts["a"].vms, w.web.ID) }
	end := func(reason string) func(*writerWorld) {
		return func(w *writerWorld) { w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, reason) }
	}
	for name, tt := range map[string]struct {
		before, after func(*writerWorld) // the last reports
		want, asked   string
	}{
		"it runs":      {after: func(*writerWorld) {}, want: refused, asked: "a"},
		"deleted":      {after: undefine, want: allowed, asked: "abc"},
		"destroyed":    {after: end("destroyed"), want: allowed, asked: "a"},
		"crashed":      {after: end("crashed"), want: refused, asked: "a"},
		"migrated":     {after: end("migrated"), want: refused, asked: "a"},
		"being moved":  {after: func(w *writerWorld) { undefine(w); w.web.Migrating = true }, want: refused, asked: "abc"},
		"start queued": {after: func(w *writerWorld) { undefine(w); w.web.Phase = ledger.PhaseOrdered }, want: refused, asked: "abc"},
		"deleted, and only the ledger has it": {
			before: undefine, after: undefine, want: allowed, asked: "abc",
		},
		"deleted while its claim is open": {
			before: func(w *writerWorld) { w.mustApply(w.t, ledger.ClaimStart{Claim: w.claimOf("web", "a", diskOnNFS)}) },
			after:  undefine, want: allowed, asked: "abc",
		},
		"migrated without a trace": {
			after: func(w *writerWorld) { w.hosts["b"].vms[w.web.ID] = w.hosts["a"].vms[w.web.ID]; undefine(w) },
			want:  refused, asked: "abc",
		},
		"deleted, and another host is silent": {
			before: func(w *writerWorld) { w.hosts["b"].network = false; w.run(time.Minute) },
			after:  undefine, want: refused, asked: "ac",
		},
		"deleted, and another host's libvirt hangs": {
			after: func(w *writerWorld) { undefine(w); w.hosts["b"].partial = true }, want: refused, asked: "abc",
		},
		"its host's libvirt hangs": {
			after: func(w *writerWorld) { undefine(w); w.hosts["a"].partial = true }, want: refused, asked: "a",
		},
		"another boot answers": {
			after: func(w *writerWorld) { undefine(w); w.hosts["a"].boot = "other" }, want: refused, asked: "a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			if tt.before != nil {
				tt.before(w)
			}
			in := w.input()
			tt.after(w)
			reports, claims := fmt.Sprint(in.Hosts["a"].RawInventory), len(w.state.Claims)
			_, asked, err := w.checkWithLookups(in, w.claimOf("new", "c", diskOnNFS))
			if !strings.Contains(fmt.Sprint(err), tt.want) || asked != tt.asked {
				t.Errorf("%v after asking %q, want %s after %q", err, asked, tt.want, tt.asked)
			}
			sameLedger := w.state.VMs[w.web.ID] == w.web && w.web.RunsOrStarts() && len(w.state.Claims) == claims
			if !sameLedger || fmt.Sprint(in.Hosts["a"].RawInventory) != reports {
				t.Error("the check has changed the ledger or a report")
			}
		})
	}
}

func TestOnlyItsHostIsAskedAboutAnUnprotectedVM(t *testing.T) {
	w := newWriterWorld(t, localDisk)
	job := w.addWriter("job", "b", diskOnNFS, false)
	w.mustApply(t, ledger.ClaimStart{Claim: w.claimOf("job", "b", diskOnNFS)})
	in, claim := w.input(), w.claimOf("new", "b", diskOnNFS)
	if _, _, err := w.checkWithLookups(in, claim); !strings.Contains(fmt.Sprint(err), "in use by job") {
		t.Errorf("while it runs: %v", err)
	}
	delete(w.hosts["b"].vms, job)
	if _, asked, err := w.checkWithLookups(in, claim); err != nil || asked != "b" {
		t.Errorf("once it is deleted: %v, after asking %q", err, asked)
	}
}

// P1: Haven has started the VM again since its host answered.
func TestLookupOfAnEarlierEpochDoesNotCount(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	in := w.input()
	w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "destroyed")
	lookups, _, err := w.checkWithLookups(in, w.claimOf("new", "c", diskOnNFS))
	if err != nil {
		t.Fatal(err)
	}
	w.web.Epoch++
	if s, corrected := lookups.Applied(w.state, in, w.cfg); !reflect.DeepEqual(s, w.state) || !reflect.DeepEqual(corrected.Hosts, in.Hosts) {
		t.Error("the answer was applied")
	}
}

// Haven restarts a VM that it has stopped, so that VM keeps its disk.
func TestDiskOfAVMThatHavenHasStoppedIsNotFree(t *testing.T) {
	for name, set := range map[string]func(*HostView, haven.VMID){
		"its host has lost its storage": func(v *HostView, _ haven.VMID) { v.Verdict = haven.VerdictStorageLost },
		"its host says so":              func(v *HostView, id haven.VMID) { v.StoppedByHaven = []haven.VMID{id} },
	} {
		w := newWriterWorld(t, diskOnNFS)
		in := w.input()
		view := in.Hosts["a"]
		set(&view, w.web.ID)
		in.Hosts["a"] = view
		w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "destroyed")
		if _, _, err := w.checkWithLookups(in, w.claimOf("new", "c", diskOnNFS)); !strings.Contains(fmt.Sprint(err), "in use by web") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// P10: a stopped clone still needs its template, and a deleted one does not.
func TestTemplateIsFreeOnceItsCloneIsDeleted(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/base.img", ID: "f1:nfs4:8::i:j"}
	w := newWriterWorld(t, diskOnNFS)
	w.stopWeb()
	w.web.Facts.Needs.Backing = []haven.WritableDisk{base}
	in, claim := w.input(), w.claimOf("template", "c", base)
	if _, _, err := w.checkWithLookups(in, claim); !strings.Contains(fmt.Sprint(err), "is a backing file of web") {
		t.Errorf("while the clone exists: %v", err)
	}
	w.hosts["b"].vms[w.web.ID] = w.hosts["a"].vms[w.web.ID]
	delete(w.hosts["a"].vms, w.web.ID)
	if _, _, err := w.checkWithLookups(w.input(), claim); !strings.Contains(fmt.Sprint(err), "is a backing file of web") {
		t.Errorf("while another host has its definition: %v", err)
	}
	delete(w.hosts["b"].vms, w.web.ID)
	w.web.ListedInBoot, w.web.Revision.Seen.Boot = "earlier", "earlier"
	if _, _, err := w.checkWithLookups(in, claim); !strings.Contains(fmt.Sprint(err), "is a backing file of web") {
		t.Errorf("after its host has lost the definition with a system disk: %v", err)
	}
	w.web.ListedInBoot = w.web.OwnerBoot
	if _, _, err := w.checkWithLookups(in, claim); err != nil {
		t.Errorf("once it is deleted: %v", err)
	}
}
