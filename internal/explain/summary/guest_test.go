package summary

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

func withFault(name string, reason gueststatus.Reason) client.VM {
	return client.VM{
		VM: haven.VMID(name), Name: name, Owner: "h2", Protected: true, Phase: "owned", State: haven.VMRunning,
		Guest: &client.GuestStatus{State: client.GuestNotWorking, Reason: string(reason), Detail: "the detail", Response: "The response", NeedsOperator: true},
	}
}

func TestGuestThatDoesNotWorkHasOneSummary(t *testing.T) {
	moving, fixable := withFault("db", gueststatus.CutOff), withFault("db", gueststatus.Detached)
	moving.Guest.NeedsOperator = false
	fixable.Guest.Fix = "ip link set vnet3 master br0"
	for want, tt := range map[string]struct {
		vm       client.VM
		severity client.Severity
	}{
		"switch port of h2. If its clients": {withFault("db", gueststatus.CutOff), client.SeverityCritical},
		"Nothing yet":                       {moving, client.SeverityWorking},
		"run on h2: ip link set":            {fixable, client.SeverityCritical},
		"crash screen":                      {withFault("db", gueststatus.Resets), client.SeverityWarning},
		"firmware":                          {withFault("db", gueststatus.SendsNone), client.SeverityCritical},
		"On h2, check whether its QEMU":     {withFault("db", gueststatus.QEMUHangs), client.SeverityCritical},
		"its console on h2.":                {withFault("db", "of-a-newer-host"), client.SeverityCritical},
	} {
		f := Facts{FailingGuests: []client.VM{tt.vm}}
		all := f.OfCluster(client.Status{Armed: true}, nil, nil)
		if len(all) != 1 || all[0] != f.OfVM(tt.vm, nil) {
			t.Fatalf("%s: the status has %+v, and the VM %+v", want, all, f.OfVM(tt.vm, nil))
		}
		s := all[0]
		explained := strings.Contains(s.Happened, "the detail") && strings.Contains(s.Affected, "The response")
		if s.Severity != tt.severity || !explained || !strings.Contains(s.Next+" "+s.Command, want) || f.GuestSentence(true) != s.Title+"." {
			t.Errorf("%s: got %+v", want, s)
		}
	}
}

func TestFaultsWithOtherSummariesAreNotRepeated(t *testing.T) {
	f := Facts{FailingGuests: []client.VM{withFault("db", gueststatus.StorageDown), withFault("web", gueststatus.NetworkDown)}}
	if all := f.OfCluster(client.Status{Armed: true}, nil, nil); len(all) > 0 || f.GuestSentence(false) != "" {
		t.Errorf("got %+v and %q", all, f.GuestSentence(false))
	}
	if got := f.GuestSentence(true); got != "2 VMs (db and web) do not work." {
		t.Errorf("before the readiness has the faults: %q", got)
	}
}

func TestUnknownGuestIsNoProblem(t *testing.T) {
	v := withFault("db", "")
	v.Guest = &client.GuestStatus{State: client.GuestUnknown, Detail: "nobody talks to it"}
	if s := (Facts{}).OfVM(v, nil); s.Severity != client.SeverityOK {
		t.Errorf("got %+v", s)
	}
}

func TestCrashLoopHasOneSummaryInEveryPhase(t *testing.T) {
	const shutDown = "haven vm shutdown --force db"
	givenUp := client.ActionRequired{Reason: haven.HoldNeedsOperator, Down: true, Count: 1, VMs: []client.NamedVM{{VM: "db", Name: "db"}}}
	for name, tt := range map[string]struct {
		condition     VMCondition
		hold          string
		command, says string
	}{
		"running":  {Running, "", shutDown, "db keeps crashing."},
		"starting": {Starting, "", shutDown, "1 VM is starting: db keeps crashing."},
		"waiting":  {Down, haven.HoldCrashes, shutDown, "1 VM is down: db keeps crashing."},
		"given up": {Down, haven.HoldNeedsOperator, "haven vm retry db", "1 VM is down: db keeps crashing."},
	} {
		v := withFault("db", gueststatus.Crashes)
		v.Crashes = &client.Crashes{Count: 5, Host: "h3"}
		crashed := client.VM{VM: "db", Name: "db", State: haven.VMRunning, Crashes: v.Crashes}
		f := Facts{FailingGuests: []client.VM{v}, TroubledVMs: []client.VM{crashed}, Protected: func() map[haven.HostID][]ProtectedVM {
			return map[haven.HostID][]ProtectedVM{"h2": {{Name: "db", Host: "h2", Condition: tt.condition, Hold: tt.hold}}}
		}}
		st := client.Status{Armed: true, VMs: 1}
		if tt.hold != "" {
			st.Held = []client.Held{{Of: "vm", VMs: []string{"db"}, Count: 1, Hold: haven.Hold{Reason: tt.hold}}}
		}
		if tt.hold == haven.HoldNeedsOperator {
			f.Actions = []client.ActionRequired{givenUp}
		}
		st.Summaries = f.OfCluster(st, nil, nil)
		if all := st.Summaries; len(all) != 1 || all[0].Command != tt.command || all[0].Severity != client.SeverityCritical || all[0].VMsDown {
			t.Errorf("%s: got %+v", name, all)
		}
		headline := f.GuestSentence(true)
		if tt.condition != Running {
			headline += f.Headline(st)
		}
		if headline != tt.says {
			t.Errorf("%s: the headline is %q", name, headline)
		}
	}
}
