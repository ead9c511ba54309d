package views

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestCrashesShowForAnHour(t *testing.T) {
	begin := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	vm := &ledger.VM{Epoch: 7, Outages: []ledger.Outage{{From: begin, Cause: ledger.FreedByProof}}}
	for i := range 5 {
		vm.Outages = append(vm.Outages, ledger.Outage{From: begin.Add(time.Duration(i) * 7 * time.Second), Cause: ledger.FreedByGone, Host: "h2"})
	}
	for age, want := range map[time.Duration]bool{time.Minute: true, 2 * time.Hour: false} {
		v := client.VM{Name: "db", Owner: "h3", Protected: true, Phase: "owned", State: haven.VMRunning}
		addTrouble(&v, ledger.New(""), vm, begin.Add(age))
		f := summary.Facts{Now: begin.Add(age), TroubledVMs: []client.VM{v}}
		status := ""
		for _, s := range f.OfCluster(client.Status{Armed: true}, nil, nil) {
			status += s.Happened
		}
		crashes := (&viewBuilder{s: ledger.New(""), facts: f}).crashesAfter(&ledger.Incident{OpenedAt: begin}, vm)
		incident := f.OfIncident(client.Incident{Proof: &haven.Proof{}, VMs: []client.IncidentVM{{Name: "db", Phase: "owned", Crashes: crashes}}})
		for where, text := range map[string]string{"vms": v.CrashesText, "explain": f.OfVM(v, nil).Happened, "status": status, "incident": incident.Affected} {
			if strings.Contains(text, "crashed 5 times in 28 s, last on h2") != want {
				t.Errorf("after %s, %s says %q", age, where, text)
			}
		}
	}
}

func TestLeftSavedAdviceFollowsTheHost(t *testing.T) {
	now, s := time.Now(), ledger.New("")
	vm := &ledger.VM{Epoch: 1, Owner: "h2", OwnerBoot: "b", Desired: ledger.DesiredStopped, Save: ledger.Save{Epoch: 1, HostLost: now}}
	for want, proof := range map[string]*haven.Proof{"haven vm start 'my db'": {Boot: "b"}, "virsh start 'my db'": nil} {
		s.Hosts["h2"] = &ledger.Host{ID: "h2", Boot: "b", Proof: proof}
		v := client.VM{Name: "my db", Owner: "h2", Protected: true, Desired: "stopped"}
		addTrouble(&v, s, vm, now)
		f := summary.Facts{Now: now, TroubledVMs: []client.VM{v}}
		status := f.OfCluster(client.Status{Armed: true}, nil, nil)
		if !strings.HasSuffix(v.Why, want) || len(status) != 1 || status[0].Command != want || f.OfVM(v, nil).Command != want {
			t.Errorf("want %q in %q and %+v", want, v.Why, status)
		}
	}
}
