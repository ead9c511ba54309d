package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// A host's capabilities come with one report and are remembered. The master asks for them when the digest is
// unknown.
func TestCapabilitiesAreSentOnce(t *testing.T) {
	e := NewStore()
	capabilities := &haven.HostCapabilities{Networks: []string{"network:lan"}}
	id := peer.Identity{Host: "kvm-02", Boot: "b1"}
	add := func(r peer.Report) (bool, []string) {
		r.Identity = id
		known, _ := e.AddReport(&r, time.Now())
		rep := e.ReportOf("kvm-02")
		return known, rep.Capabilities.Networks
	}
	if known, _ := add(peer.Report{CapabilitiesSHA: "x"}); known {
		t.Error("capabilities that were never sent count as known")
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "x", SentCapabilities: capabilities}); !known || len(got) != 1 {
		t.Errorf("sent: %t, %v", known, got)
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "x"}); !known || len(got) != 1 {
		t.Errorf("not repeated: %t, %v", known, got)
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "y"}); known || got != nil {
		t.Errorf("after a change that was not sent: %t, %v", known, got)
	}
}

func TestNewMasterLearnsSinceWhenAVMRuns(t *testing.T) {
	e, now := NewStore(), time.Now()
	inv := &haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "web", State: haven.VMRunning}, {ID: "db", State: haven.VMShutOff}}}
	ages := map[haven.VMID]client.Millis{"web": 9000, "db": 9000}
	e.AddReport(&peer.Report{Host: "kvm-02", Boot: "b1", Inventory: inv, RunningFor: ages}, now)
	if got := now.Sub(e.LastAlive.RunningSince("kvm-02", "b1", "web")); got != 9*time.Second {
		t.Errorf("web has run for %s, want 9s", got)
	}
	if got := e.LastAlive.RunningSince("kvm-02", "b1", "db"); !got.IsZero() {
		t.Errorf("db is shut off, and counts as running since %s", got)
	}
}

func TestHostTakesAVMForUnprotectedUntilItAcknowledgesTheList(t *testing.T) {
	e := NewStore()
	inv := &haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "db", State: haven.VMRunning}, {ID: "web", State: haven.VMRunning}}}
	report := func(acknowledged string) []haven.VMID {
		e.AddReport(&peer.Report{Host: "kvm-02", Boot: "b1", Inventory: inv, ProtectedSHA: acknowledged}, time.Now())
		return e.ReportOf("kvm-02").TakenForUnprotected()
	}
	if got := report("from another master"); len(got) != 0 {
		t.Errorf("before this master has sent a list: %v", got)
	}
	onlyDB := e.ProtectedFingerprint("kvm-02", []haven.VMAssignment{{VM: "db"}})
	if got := report(onlyDB); len(got) != 1 || got[0] != "web" {
		t.Errorf("while web is unprotected: %v", got)
	}
	both := e.ProtectedFingerprint("kvm-02", []haven.VMAssignment{{VM: "db"}, {VM: "web"}})
	if got := report(onlyDB); len(got) != 1 || got[0] != "web" {
		t.Errorf("after the new list was lost: %v", got)
	}
	if got := report(both); len(got) != 0 {
		t.Errorf("after the new list has arrived: %v", got)
	}
}

func TestOldReportHasNoCurrentInventory(t *testing.T) {
	complete := haven.Inventory{Complete: true}
	for name, tt := range map[string]struct {
		report *HostReport
		want   haven.Tri
	}{
		"recent": {&HostReport{At: time.Now(), LastInventory: complete}, haven.No},
		"old":    {&HostReport{At: time.Now().Add(-2 * time.Hour), LastInventory: complete}, haven.Unknown},
		"no":     {nil, haven.Unknown},
	} {
		if got := tt.report.CurrentInventory(time.Hour).Has("web"); got != tt.want {
			t.Errorf("%s report: the answer for a VM that it does not list is %v, want %v", name, got, tt.want)
		}
	}
}
