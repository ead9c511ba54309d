package recovery

import (
	"reflect"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

// senderCase is a cluster in which the protected VM "client" runs on h1.
type senderCase struct {
	s    *ledger.State
	vm   *ledger.VM
	view HostView
}

const senderMAC = "52:54:00:00:00:02"

func newSenderCase() *senderCase {
	c := &senderCase{s: ledger.New("test")}
	c.vm = &ledger.VM{
		ID: "client", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Owner: "h1", OwnerBoot: "b1", Epoch: 3,
		Baseline: gueststatus.Baseline{MACs: []string{senderMAC}, Sends: true},
	}
	c.s.VMs["client"] = c.vm
	c.s.Hosts["h1"] = &ledger.Host{ID: "h1", Boot: "b1"}
	c.view.Connected = true
	c.view.RawInventory.VMs = []haven.VMInfo{{ID: "client", State: haven.VMRunning, MACs: senderMAC}}
	return c
}

func TestGuestRecord(t *testing.T) {
	baseline := newSenderCase().vm.Baseline
	path := gueststatus.Path{Network: haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}, Family: gueststatus.IPv4}
	cutOff := func(epoch haven.Epoch) func(*senderCase, *Config) {
		return func(c *senderCase, _ *Config) {
			c.vm.Verification = &ledger.Verification{
				Epoch: epoch, Move: gueststatus.Migrated, Result: gueststatus.ResultCutOff, Detail: "why", Path: path,
			}
		}
	}
	ignore := haven.Policy{NetworkLost: haven.NetworkLostIgnore}
	for _, tc := range []struct {
		name   string
		change func(*senderCase, *Config)
		want   gueststatus.Record
	}{
		{"it runs there", func(*senderCase, *Config) {}, gueststatus.Record{Epoch: 3, Baseline: baseline}},
		{"on another host", func(c *senderCase, _ *Config) { c.vm.Owner = "h2" }, gueststatus.Record{}},
		{"in another boot", func(c *senderCase, _ *Config) { c.vm.OwnerBoot = "b0" }, gueststatus.Record{}},
		{"its start is not recorded yet", func(c *senderCase, _ *Config) { c.vm.Phase = ledger.PhaseOrdered }, gueststatus.Record{}},
		{"an earlier verification", cutOff(2), gueststatus.Record{Epoch: 3, Baseline: baseline}},
		{"a present verification", cutOff(3), gueststatus.Record{
			Epoch: 3, Baseline: baseline, Move: gueststatus.Migrated,
			Outcome: gueststatus.Outcome{Result: gueststatus.ResultCutOff, Detail: "why", Path: path},
		}},
		{"it migrated while it booted", func(c *senderCase, _ *Config) {
			c.vm.Verification = &ledger.Verification{Epoch: 3, Move: gueststatus.Migrated, Booting: true}
		}, gueststatus.Record{Epoch: 3, Baseline: baseline, Move: gueststatus.Restarted}},
		{
			"exempt by its definition", func(c *senderCase, _ *Config) { c.vm.Facts.Policy = ignore },
			gueststatus.Record{Exempt: true, Epoch: 3, Baseline: baseline},
		},
		{"unprotected, and exempt by an override", func(c *senderCase, _ *Config) {
			clear(c.s.VMs)
			c.s.Overrides = map[haven.VMID]*ledger.Override{"client": {Policy: ignore}}
		}, gueststatus.Record{Exempt: true}},
		{"unprotected, and exempt by its definition", func(c *senderCase, _ *Config) {
			clear(c.s.VMs)
			c.vm.Facts.Policy = ignore
			c.s.Recorded = map[haven.VMID]*ledger.VM{"client": c.vm}
		}, gueststatus.Record{Exempt: true, Epoch: 3, Baseline: baseline}},
		{"unprotected, and exempt by the setting", func(c *senderCase, cfg *Config) {
			clear(c.s.VMs)
			cfg.NetworkLost = haven.NetworkLostIgnore
		}, gueststatus.Record{Exempt: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, cfg := newSenderCase(), &Config{NetworkLost: haven.NetworkLostReport}
			tc.change(c, cfg)
			got := GuestRecord(c.s, "client", HostBoot{Host: "h1", Boot: "b1"}, &Input{}, cfg)
			if !reflect.DeepEqual(got, tc.want) {
				t.Errorf("got %+v, want %+v", got, tc.want)
			}
		})
	}
}

func TestAbsentSenders(t *testing.T) {
	now := time.Unix(1e9, 0)
	listedAs := func(state haven.VMState, reason string) func(*senderCase) {
		return func(c *senderCase) {
			c.view.RawInventory.VMs[0].State = state
			c.view.RawInventory.VMs[0].Reason = reason
		}
	}
	moved := func(how gueststatus.Move, ago time.Duration, result gueststatus.Result) func(*senderCase) {
		return func(c *senderCase) {
			c.vm.Verification = &ledger.Verification{Epoch: 3, Move: how, BegunAt: now.Add(-ago), Result: result}
		}
	}
	bootedIn := func(epoch haven.Epoch) func(*senderCase) {
		return func(c *senderCase) {
			moved(gueststatus.Restarted, 2*time.Minute, "")(c)
			c.view.Guests = []gueststatus.Report{{VM: "client", Epoch: epoch, Booted: true}}
		}
	}
	reports := func(reason gueststatus.Reason) func(*senderCase) {
		return func(c *senderCase) {
			c.view.Guests = []gueststatus.Report{{VM: "client", Status: gueststatus.Status{State: gueststatus.NotWorking, Reason: reason}}}
		}
	}
	for _, tc := range []struct {
		name   string
		change func(*senderCase)
		absent gueststatus.Absence
	}{
		{"it runs", func(*senderCase) {}, ""},
		{"it is paused", listedAs(haven.VMPaused, "user"), gueststatus.Gone},
		{"it has crashed", listedAs(haven.VMCrashed, ""), gueststatus.Gone},
		{"it is migrating", listedAs(haven.VMMigrating, ""), ""},
		{"it has just migrated away", listedAs(haven.VMShutOff, "migrated"), ""},
		{"a new master has no report yet", func(c *senderCase) { c.view = HostView{} }, ""},
		{"its host has failed", func(c *senderCase) {
			c.view.Connected = false
			c.s.Hosts["h1"].Incident = "i1"
		}, gueststatus.Returning},
		{"its host has not returned from a shutdown", func(c *senderCase) { c.view = HostView{Verdict: haven.VerdictShutdown} }, gueststatus.Returning},
		{"its host is silent after a blackout", func(c *senderCase) { c.view = HostView{Verdict: haven.VerdictUnknown} }, gueststatus.Returning},
		{"its agent is stopped", func(c *senderCase) { c.view = HostView{Verdict: haven.VerdictStopped} }, ""},
		{"it waits for its restart", func(c *senderCase) {
			c.view = HostView{}
			c.vm.Phase = ledger.PhaseFreed
		}, gueststatus.Returning},
		{"it is unprotected, and shut off", func(c *senderCase) {
			clear(c.s.VMs)
			listedAs(haven.VMShutOff, "shutdown")(c)
		}, gueststatus.Gone},
		{"a stopped copy has its address", func(c *senderCase) {
			c.view.RawInventory.VMs = append(c.view.RawInventory.VMs, haven.VMInfo{ID: "copy", State: haven.VMShutOff, MACs: senderMAC})
		}, ""},
		{"it has just restarted", moved(gueststatus.Restarted, time.Minute, gueststatus.ResultCannotTell), gueststatus.Returning},
		{"it is slow to boot", moved(gueststatus.Restarted, 8*time.Minute, ""), gueststatus.Returning},
		{"it has booted, and waits for its own traffic", bootedIn(3), ""},
		{"it had booted before its latest restart", bootedIn(2), gueststatus.Returning},
		{"it is stuck in its firmware", moved(gueststatus.Restarted, 11*time.Minute, gueststatus.ResultFails), gueststatus.Gone},
		{"its user has stopped it", func(c *senderCase) { c.vm.Desired = ledger.DesiredStopped }, gueststatus.Gone},
		{"it restarted long ago", moved(gueststatus.Restarted, time.Hour, gueststatus.ResultWorks), ""},
		{"it has just migrated", moved(gueststatus.Migrated, time.Second, ""), ""},
		{"its migration has cut it off", moved(gueststatus.Migrated, time.Hour, gueststatus.ResultCutOff), gueststatus.Returning},
		{"another migration has not helped", func(c *senderCase) {
			moved(gueststatus.Migrated, time.Hour, gueststatus.ResultCutOff)(c)
			c.vm.Verification.Earlier = &ledger.CutOff{}
		}, ""},
		{"it has migrated while it boots", func(c *senderCase) {
			moved(gueststatus.Migrated, time.Second, "")(c)
			c.vm.Verification.Booting = true
		}, gueststatus.Returning},
		{"nothing will restart it", func(c *senderCase) {
			c.view = HostView{}
			c.vm.Phase = ledger.PhaseFreed
			c.vm.Unprotected = true
		}, gueststatus.Gone},
		{"its QEMU hangs", reports(gueststatus.QEMUHangs), gueststatus.Gone},
		{"it has lost its own peer", reports(gueststatus.CutOff), ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newSenderCase()
			tc.change(c)
			got := AbsentSenders(c.s, &Input{Now: now, Hosts: map[haven.HostID]HostView{"h1": c.view}})
			if got[senderMAC] != tc.absent {
				t.Errorf("the absent senders are %v, want %q for %s", got, tc.absent, senderMAC)
			}
		})
	}
}
