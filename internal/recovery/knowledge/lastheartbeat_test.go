package knowledge

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestStoppedGuestsNeedsTheHelpersNewestEmptyList(t *testing.T) {
	const agent, helper, secondHelper = 0, 1, 2
	for name, tt := range map[string]struct {
		change func([]Heartbeat)
		want   bool
	}{
		"both stores have it":               {func([]Heartbeat) {}, true},
		"one store has only a past boot":    {func(b []Heartbeat) { b[secondHelper] = Heartbeat{Boot: "past", VMs: []haven.VMID{"db"}} }, true},
		"one store missed it":               {func(b []Heartbeat) { b[secondHelper].VMs = []haven.VMID{"db"} }, false},
		"it is incomplete":                  {func(b []Heartbeat) { b[helper].Complete = false }, false},
		"it is older than the agent's list": {func(b []Heartbeat) { b[helper].Uptime = 5 }, false},
		"the agent's list has no date":      {func(b []Heartbeat) { b[agent].Uptime = 0 }, false},
		"the agent announced no shutdown":   {func(b []Heartbeat) { b[agent].Final = false }, false},
		"the host has booted again":         {func(b []Heartbeat) { b[secondHelper].Boot = "next" }, false},
		"there is only the agent's":         {func(b []Heartbeat) { b[helper], b[secondHelper] = b[agent], b[agent] }, false},
	} {
		t.Run(name, func(t *testing.T) {
			heartbeats := []Heartbeat{
				agent:        {Store: "one", Boot: "boot", ByAgent: true, Final: true, Complete: true, VMs: []haven.VMID{"db"}, Uptime: 10},
				helper:       {Store: "one", Boot: "boot", Complete: true, Uptime: 20},
				secondHelper: {Store: "two", Boot: "boot", Complete: true, Uptime: 20},
			}
			tt.change(heartbeats)
			h := Host{
				Ledger: &ledger.Host{Boot: "boot", PastBoots: []haven.BootID{"past"}}, Verdict: haven.VerdictShutdown,
				Observed: Observations{Heartbeats: heartbeats, HeartbeatsStopped: true},
			}
			if got := h.HadVMSinceReport("db").Is == haven.No; got != tt.want || h.StoppedGuests("boot") != tt.want {
				t.Errorf("the VM is known to be gone: %t", got)
			}
			h.Observed.HeartbeatsStopped = false
			if h.HadVMSinceReport("db").Is == haven.No {
				t.Error("it counts although no working store shows it")
			}
		})
	}
}

func TestHadVMAtEndReadsTheLastList(t *testing.T) {
	reportAt := time.Unix(100, 0)
	heartbeat := func(uptime, afterReport time.Duration, vms ...haven.VMID) Heartbeat {
		return Heartbeat{Boot: "boot", Complete: true, Uptime: uptime, VMs: vms, Listed: Span{Latest: reportAt.Add(afterReport)}}
	}
	with := haven.Inventory{Boot: "boot", Complete: true, VMs: []haven.VMInfo{{ID: "db", State: haven.VMRunning}}}
	without := haven.Inventory{Boot: "boot", Complete: true}
	for name, tt := range map[string]struct {
		report     haven.Inventory
		heartbeats []Heartbeat
		want       haven.Tri
	}{
		"it ended after the last report":   {with, []Heartbeat{heartbeat(10, time.Second, "db"), heartbeat(20, time.Minute)}, haven.No},
		"it began after the last report":   {without, []Heartbeat{heartbeat(20, time.Minute, "db")}, haven.Yes},
		"the store was lost before it ran": {with, []Heartbeat{heartbeat(10, -time.Minute)}, haven.Yes},
		"there is only a report":           {without, nil, haven.No},
		"there is no list":                 {haven.Inventory{}, nil, haven.Unknown},
	} {
		h := Host{RawInventory: tt.report, Observed: Observations{Heartbeats: tt.heartbeats, ReportAt: reportAt}}
		if got := h.HadVMAtEnd("boot", "db"); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
