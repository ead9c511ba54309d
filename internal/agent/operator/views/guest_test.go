package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// resettingGuest returns what the master knows while the unprotected VM db keeps resetting.
func resettingGuest() *recovery.Input {
	status := gueststatus.Status{State: gueststatus.NotWorking, Reason: gueststatus.Resets, Detail: "it resets"}
	return &recovery.Input{Hosts: map[haven.HostID]recovery.HostView{"h2": {
		Connected: true, Guests: []gueststatus.Report{{VM: "db", Status: status}},
		RawInventory: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "db", Name: "db", State: haven.VMRunning}}},
	}}}
}

func TestOnlyRunningVMsHaveAGuestStatus(t *testing.T) {
	all := []client.VM{
		{VM: "db", Owner: "h2", State: haven.VMRunning},
		{VM: "web", Owner: "h2", State: haven.VMRunning},
		{VM: "db", Owner: "h2", State: haven.VMPaused},
		{VM: "db", Owner: "h3", State: haven.VMShutOff},
	}
	addGuests(all, ledger.New(""), resettingGuest(), &recovery.Config{})
	if g := all[0].Guest; !g.Fails() || g.Reason != "resets" || g.Label != "keeps resetting" || g.Response == "" {
		t.Errorf("db has %+v", g)
	}
	if all[1].Guest.State != client.GuestUnknown || all[2].Guest != nil || all[3].Guest != nil {
		t.Errorf("the others have %+v, %+v and %+v", all[1].Guest, all[2].Guest, all[3].Guest)
	}
	addGuests(all, ledger.New(""), nil, &recovery.Config{})
	if g := all[0].Guest; g.State != client.GuestUnknown {
		t.Errorf("without a master, db has %+v", g)
	}
}

func TestFailingGuestFailsTheCheckExceptInAnUpgrade(t *testing.T) {
	f := summary.Facts{FailingGuests: failingGuestViews(ledger.New(""), resettingGuest(), &recovery.Config{}, time.Now())}
	for level, want := range map[int]string{ledger.GuestStatusLevel: "db keeps resetting.", ledger.MinLevel: "All is well. db keeps resetting."} {
		st := client.Status{Healthy: true, Sentence: "All is well.", Level: level}
		addFailingGuests(&st, f)
		if st.Sentence != want || st.Healthy != (level == ledger.MinLevel) || st.VMsNotWorking != 1 {
			t.Errorf("level %d: %q, healthy %t, %d not working", level, st.Sentence, st.Healthy, st.VMsNotWorking)
		}
	}
}
