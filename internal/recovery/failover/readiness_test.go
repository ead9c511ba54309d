package failover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/vmrestart"
)

// outcomeLetters returns one letter for each host: y, n or u.
func outcomeLetters(r client.Readiness, of func(client.HostReadiness) client.FailureOutcome) (all string) {
	for _, h := range r.Hosts {
		all += of(h).Recovers.String()[:1]
	}
	return all
}

func hangs(h client.HostReadiness) client.FailureOutcome      { return h.Hang }
func losesPower(h client.HostReadiness) client.FailureOutcome { return h.PowerLoss }

func TestEachBlockingCauseMakesTheClusterNotReady(t *testing.T) {
	flaps := withHostFacts("b", func(h *recovery.HostFacts) { h.Flaps = true })
	tests := []struct {
		set     change
		cause   client.Cause
		hang    string
		summary string
	}{
		{wrongPassword("abc"), client.CauseFenceDevice, "nnn", "a, b, c: fence device bmc refuses the user name or password."},
		{withHostFacts("b", func(h *recovery.HostFacts) { h.Levels[0][0].Trusted, h.Levels[0][0].Why = false, "it lied" }), client.CauseFenceUntrusted, "yny", "b: fence device bmc is not trusted: it lied"},
		{withHostFacts("b", func(h *recovery.HostFacts) { h.Levels = nil }), client.CauseNoFenceDevice, "yny", "b: no fence device"},
		{func(c *site) { c.cfg.Action = haven.ActionNone }, client.CauseFencingOff, "nnn", "c: fencing.action is none"},
		{noBMC, client.CauseNoFenceDevice, "nnn", "c: no fence device is configured."},
		{func(c *site) {
			c.s.Hosts["b"].Power.Doubts = []ledger.DeviceDoubt{{Device: "bmc", Why: "another GUID"}}
		}, client.CauseFenceUntrusted, "yny", "belong to another host"},
		{atLimit, client.CausePowerDownLimit, "nnn", "power-off limit"},
		{allOf(watchdogs, maintenance), client.CauseMaintenance, "yny", "b: in maintenance"},
		{withSafetyLimit("a-new-hold"), client.CauseSafetyLimit, "nnn", "a-new-hold"},
		{onB(func(h *failover.Host) { h.ConfigDiffers = true }), client.CauseConfigDiffers, "uuu", "b: the configuration differs from that of the master, a"},
		{withReport(func(f *failover.Facts) { f.Unconfigured = []haven.HostID{"old"} }), client.CauseHostNotConfigured, "nnn", "old: in the ledger but not"},
		{onB(func(h *failover.Host) { h.DataDisk = failover.DiskFull }), client.CauseDataDiskFull, "yyy", "b: the data disk is full"},
		{onB(func(h *failover.Host) { h.CertificateEnds = noon() }), client.CauseCertificateExpired, "uuu", "b: the certificate expired on 2027-03-01"},
		{onB(func(h *failover.Host) { h.Impostor = "it is a clone" }), client.CauseImpostor, "uuu", "b: another machine uses this name"},
		{allOf(disarm, onB(func(h *failover.Host) { h.OtherMaster = "c" })), client.CauseSecondMaster, "nnn", "b: following a second master, c (and 1 more problem)"},
		{viewOfB(func(v *recovery.HostView) { v.Connected, v.Verdict = false, haven.VerdictUnreachable }), client.CauseHostSilent, "nyn", "b: not reporting"},
		{viewOfB(func(v *recovery.HostView) { v.Leave = haven.LeaveShutdown }), client.CauseHostSilent, "yuy", "b: it announced a shutdown"},
		{viewOfB(func(v *recovery.HostView) { v.RawInventory.Complete = false }), client.CauseLibvirtDown, "nyn", "b: libvirt cannot list the VMs"},
		{viewOfB(func(v *recovery.HostView) {
			v.RawInventory.Complete, v.RawInventory.Dormant, v.RawInventory.Known = false, true, []haven.VMID{"c-0"}
		}), client.CauseLibvirtDown, "yyn", "b: libvirt cannot list"},
		{onB(func(h *failover.Host) { h.LibvirtDormant = true }), client.CauseLibvirtDown, "yyy", "b: libvirt is not running"},
		{storeLost("abc"), client.CauseNoStore, "nnn", "c: no heartbeat store is usable: nfs1: gone"},
		{storeLost("b"), client.CauseNoStore, "nyn", "b: no heartbeat store is usable"},
		{allOf(noStore, withHostFacts("b", func(h *recovery.HostFacts) { h.DisksUnseen = "a block device" })), client.CauseNoStore, "yny", "not possible: a block device"},
		{allOf(noBMC, watchdogs, withHostFacts("b", func(h *recovery.HostFacts) { h.Stores["own"] = haven.Yes })), client.CauseNoFenceDevice, "yny", "(and 1 more problem)"},
		{differentStoreOnB, client.CauseNoStore, "nyn", "would leave too few hosts on the heartbeat store"},
		{allOf(noBMC, watchdogs, differentStoreOnB), client.CauseNoStore, "nnn", "(and 2 more problems)"},
		{withSafetyLimit(haven.HoldStorageOutage), client.CauseNoStore, "nnn", "shared storage is down"},
		{disarm, client.CauseDisarmed, "nnn", "recovery is disarmed."},
		{withSafetyLimit(haven.HoldMassFailure), client.CauseSafetyLimit, "nnn", "too many hosts failed at once (the detail)"},
		{allOf(func(c *site) { c.f.FailuresLeft = 0 }, withHostFacts("b", func(h *recovery.HostFacts) { h.Troubled = true })), client.CauseSafetyLimit, "nyn", "a, c: one more failed host"},
		{func(c *site) { c.f.Living = 5 }, client.CauseSafetyLimit, "nnn", "would reach only 2 of 5 hosts"},
		{withHostFacts("b", func(h *recovery.HostFacts) { h.Votes = false }), client.CauseQuorum, "nyn", "a, c: its failure would end the quorum"},
		{withHostFacts("b", func(h *recovery.HostFacts) { h.Behind = true }), client.CauseQuorum, "nyn", "not stored on b"},
		{withHostFacts("bc", func(h *recovery.HostFacts) { h.Unreachable = []haven.HostID{"b", "c"} }), client.CauseQuorum, "nyy", "cannot reach each other"},
		{flaps, client.CauseUnreliable, "uyu", "at risk: b: its heartbeats keep dropping out"},
		{allOf(flaps, withHostFacts("b", func(h *recovery.HostFacts) { h.Votes = false })), client.CauseUnreliable, "uyu", "so a failover may be late or fail"},
		{allOf(storeLost("b"), withHostFacts("b", func(h *recovery.HostFacts) { h.StoreFlaps = true })), client.CauseUnreliable, "uyu", "b: its connection to a heartbeat store"},
		{allOf(noBMC, storageCut, onB(func(h *failover.Host) {
			h.Locks = []client.LockWait{{Place: "/srv", VMs: []haven.VMID{"b-0"}, End: client.LockEndRelease, UnreleasedEnd: client.LockEndNever}}
		})), client.CauseDisksStayLocked, "yny", "b: its locks would keep its VMs on /srv"},
		{stranded(haven.HoldCapacity), client.CauseNoCapacity, "yny", "b: no other host has room for db"},
		{stranded(haven.HoldNoHost), client.CauseNoSuitableHost, "yny", "b: no other host can start db"},
		{stranded(haven.HoldLocked), client.CauseDisksStayLocked, "yny", "b: its locks would keep db"},
	}
	for _, tt := range tests {
		t.Run(tt.summary, func(t *testing.T) {
			r := assess(tt.set)
			if r.State != client.ReadinessNotReady || r.Problems[0].Cause != tt.cause || !strings.Contains(r.Summary, tt.summary) || outcomeLetters(r, hangs) != tt.hang {
				t.Errorf("want %s and %s, got %+v", tt.cause, tt.hang, r)
			}
			if text := fmt.Sprint(r); strings.Contains(text, "{host}") {
				t.Errorf("a placeholder is left in %s", text)
			}
		})
	}
}

func TestWorkingStoreIsNotCalledDown(t *testing.T) {
	text := fmt.Sprint(assess(storeLost("b")).Problems)
	if strings.Contains(text, "storage is down") || !strings.Contains(text, "would leave too few hosts on the heartbeat store") {
		t.Errorf("the store works for a and c, but the problems are %s", text)
	}
}

func TestEachProblemGetsItsLevel(t *testing.T) {
	outlet := workingDevice("psu")
	broken := recovery.Device{Name: "psu-2", Tested: true, Failure: fencing.FailureUnreachable}
	const manual = "warning power-loss-needs-operator"
	tests := []struct {
		name            string
		set             change
		state           client.ReadinessState
		hang, powerLoss string
		problems        []string
	}{
		{"BMCs only", allOf(), client.ReadinessReady, "yyy", "nnn", []string{manual}},
		{"a dark host", onB(func(h *failover.Host) { h.Dark = true }), client.ReadinessReady, "yyy", "nnn", []string{manual, "warning host-silent"}},
		{"watchdogs", watchdogs, client.ReadinessReady, "yyy", "yyy", nil},
		{"a watchdog replaces the BMC", allOf(watchdogs, wrongPassword("b")), client.ReadinessReady, "yyy", "yyy", []string{"warning fence-device-fails"}},
		{"outlets", levels([]recovery.Device{workingDevice("bmc")}, []recovery.Device{outlet, outlet}), client.ReadinessReady, "yyy", "yyy", nil},
		{"one of two outlets fails", levels([]recovery.Device{outlet, broken}, []recovery.Device{workingDevice("bmc")}), client.ReadinessReady, "yyy", "nnn", []string{"warning fence-device-fails", manual}},
		{"and there is no BMC", levels([]recovery.Device{outlet, broken}), client.ReadinessNotReady, "nnn", "nnn", []string{"blocking fence-device-fails", manual}},
		{"an untested BMC", withHostFacts("b", func(h *recovery.HostFacts) { h.Levels[0][0].Tested = false }), client.ReadinessUnknown, "yuy", "nnn", []string{"pending fence-device-untested", manual}},
		{"a voter that is joining", withHostFacts("b", func(h *recovery.HostFacts) { h.Behind, h.Joining = true, true }), client.ReadinessUnknown, "uyu", "nnn", []string{"pending quorum-at-risk", manual}},
		{"start-up", withSafetyLimit(haven.HoldGrace), client.ReadinessUnknown, "uuu", "nnn", []string{"pending starting", manual}},
		{"a new master", withReport(func(f *failover.Facts) { f.Planned = false }), client.ReadinessUnknown, "uuu", "nnn", []string{"pending starting", manual}},
		{"no host yet", func(c *site) { clear(c.s.Hosts) }, client.ReadinessUnknown, "", "", []string{"pending starting"}},
		{"empty in maintenance", allOf(maintenance, func(c *site) { clear(c.s.VMs) }), client.ReadinessReady, "yyy", "nyn", []string{manual}},
		{"a witness", func(c *site) { c.s.Hosts["b"].Role = haven.RoleWitness }, client.ReadinessReady, "yy", "nn", []string{manual}},
		{"one of four hosts lost its store", allOf(func(c *site) { *c = *newSite(1, "a", "b", "c", "d") }, storeLost("b")), client.ReadinessReady, "yyyy", "nnnn", []string{"warning no-store", manual}},
		{"no store is configured", noStore, client.ReadinessReady, "yyy", "nnn", []string{"warning no-store", manual}},
		{"little disk space", onB(func(h *failover.Host) { h.DataDisk = failover.DiskLow }), client.ReadinessReady, "yyy", "nnn", []string{"warning data-disk-low", manual}},
		{"a new VM", onB(func(h *failover.Host) { h.Unchecked = 1 }), client.ReadinessReady, "yyy", "nnn", []string{manual, "warning vms-unchecked"}},
		{"a broken lock release", onB(func(h *failover.Host) {
			h.Locks = []client.LockWait{{ReleaseProblem: true, Sentence: "locks stay", Advice: "Repair it."}, {}}
		}), client.ReadinessReady, "yyy", "nnn", []string{manual, "warning lock-release"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := assess(tt.set)
			var problems []string
			for _, p := range r.Problems {
				problems = append(problems, string(p.Level)+" "+string(p.Cause))
			}
			if r.State != tt.state || outcomeLetters(r, hangs) != tt.hang || outcomeLetters(r, losesPower) != tt.powerLoss || !slices.Equal(problems, tt.problems) {
				t.Errorf("got %+v", r)
			}
		})
	}
}

func TestReadinessWithoutAMasterUsesLocalFacts(t *testing.T) {
	self := failover.Host{ID: "a", CertificateEnds: noon()}
	if r := failover.WithoutMaster(noon().Add(-time.Hour), self); r.State != client.ReadinessUnknown || r.Problems[0].Cause != client.CauseNoMaster {
		t.Errorf("got %+v", r)
	}
	if r := failover.WithoutMaster(noon(), self); r.State != client.ReadinessNotReady || !strings.Contains(r.Summary, "a: the certificate expired") {
		t.Errorf("with an expired certificate: %+v", r)
	}
}

// That includes the VMs that the capacity check leaves out.
func TestStrandedVMsAgreeWithTheCapacityCheck(t *testing.T) {
	o := recovery.PlanningInput{
		Hosts: []vmrestart.PlanHost{{ID: "a", FreeMiB: 1024, CPUs: 8}, {ID: "b", FreeMiB: 1024, CPUs: 8}},
		VMs: []vmrestart.PlanVM{
			{ID: "1", Name: "small", Last: "a", MemoryMiB: 512},
			{ID: "2", Name: "pinned", Last: "a", MemoryMiB: 512, Allowed: []haven.HostID{"a"}},
			{ID: "3", Name: "off", Last: "a", MemoryMiB: 4096, Priority: haven.PriorityOff},
		},
	}
	if got := failover.Stranded(o, o.Unplaced(), noLocks); len(got) > 0 || o.Survives(1).Holds() != haven.Yes {
		t.Errorf("stranded: %v; capacity: %v", got, o.Survives(1).Holds())
	}
	o.VMs = append(o.VMs,
		vmrestart.PlanVM{ID: "4", Name: "large", Last: "b", MemoryMiB: 4096},
		vmrestart.PlanVM{ID: "5", Name: "gpu", Last: "b", MemoryMiB: 64, Allowed: []haven.HostID{"b"}, AllowedWhy: "a host device"})
	want := []failover.VM{{Name: "large", Hold: haven.HoldCapacity}, {Name: "gpu", Hold: haven.HoldNoHost}}
	if got := failover.Stranded(o, o.Unplaced(), noLocks); len(got) != 1 || !slices.Equal(got["b"], want) || o.Survives(1).Holds() != haven.No {
		t.Errorf("stranded: %v; capacity: %v", got, o.Survives(1).Holds())
	}
}

func TestReadinessAlarmReportsEachLastingProblemOnce(t *testing.T) {
	ready, starting, disarmed := assess(allOf()), assess(withSafetyLimit(haven.HoldGrace)), assess(disarm)
	worse := assess(disarm, atLimit)
	const long, short = 10 * failover.AlarmDelay, failover.AlarmDelay / 2
	var alarm failover.Alarm
	now, notified := noon(), map[string]bool{}
	for i, step := range []struct {
		answer client.Readiness
		lasts  time.Duration
		want   string
	}{
		{starting, long, ""},
		{ready, long, ""},
		{disarmed, short, ""},
		{ready, short, ""},
		{disarmed, long, notify.KindNotReady},
		{ready, short, ""},
		{disarmed, long, ""},
		{worse, long, notify.KindNotReady},
		{disarmed, long, ""},
		{starting, long, ""},
		{ready, long, notify.KindReady},
		{disarmed, short, ""},
		{worse, long, notify.KindNotReady},
	} {
		got := ""
		for end := now.Add(step.lasts); now.Before(end); now = now.Add(2 * time.Second) {
			n, due := alarm.Step(now, step.answer)
			if !due {
				continue
			}
			got += n.Kind
			if notified[n.Kind+n.DedupKey] || n.Alarm && !strings.Contains(n.Text, "recovery is disarmed. Fix: Run: haven arm.") {
				t.Errorf("step %d: a repeat, or no fix: %+v", i, n)
			}
			notified[n.Kind+n.DedupKey] = true
		}
		if got != step.want {
			t.Errorf("step %d: notified %q, want %q", i, got, step.want)
		}
	}
}

func noLocks(haven.HostID) []client.LockWait { return nil }

func TestStorageCutRecoversOnlyCoveredVMs(t *testing.T) {
	for _, tt := range []struct {
		name            string
		set             change
		hang, powerLoss string
		shown           client.Cause // empty for no problem at all
	}{
		{"with a BMC", allOf(), "yyy", "yyy", ""},
		{"alone", noBMC, "yyy", "yyy", ""},
		{"the BMC fails", wrongPassword("abc"), "yyy", "yyy", client.CauseFenceDevice},
		{"a VM is not covered", uncovered, "yyy", "yny", client.CauseNotCovered},
		{"alone, and a VM is not covered", allOf(noBMC, uncovered), "yny", "yny", client.CauseNotCovered},
		{"the device fails", withHostFacts("b", func(h *recovery.HostFacts) { h.Storage[0].Failure = fencing.FailureAuth }), "yyy", "yny", client.CauseFenceDevice},
		{"alone and not tested yet", allOf(noBMC, withHostFacts("b", func(h *recovery.HostFacts) { h.Storage[0].Tested = false })), "yuy", "yuy", client.CauseFenceUntested},
		{"alone at the limit", allOf(noBMC, atLimit), "nnn", "nnn", client.CausePowerDownLimit},
	} {
		r := assess(storageCut, tt.set)
		shown := slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == tt.shown }) || tt.shown == "" && len(r.Problems) == 0
		if hang, powerLoss := outcomeLetters(r, hangs), outcomeLetters(r, losesPower); hang != tt.hang || powerLoss != tt.powerLoss || !shown {
			t.Errorf("%s: hang %s, power loss %s, problems %+v", tt.name, hang, powerLoss, r.Problems)
		}
	}
}

func TestFlappingHostLeavesOtherAnswersAlone(t *testing.T) {
	c := newSite(1, "a", "b", "c", "d", "e")
	withHostFacts("e", func(h *recovery.HostFacts) { h.Flaps = true })(c)
	if r := c.assess(); r.State != client.ReadinessReady {
		t.Errorf("no failover needs e, but got %+v", r)
	}
	withHostFacts("c", func(h *recovery.HostFacts) { h.Votes = false })(c)
	if r := c.assess(); outcomeLetters(r, hangs) != "nnyyy" {
		t.Errorf("e could not save the quorum, but got %+v", r)
	}
	if r := assess(disarm, withHostFacts("b", func(h *recovery.HostFacts) { h.Flaps = true })); outcomeLetters(r, hangs) != "nnn" {
		t.Errorf("recovery is disarmed, but got %+v", r)
	}
}

func TestHostWithADifferentStoreIsNamed(t *testing.T) {
	var named []haven.HostID
	for _, p := range assess(differentStoreOnB).Problems {
		if p.Cause == client.CauseStoreUnusable && strings.Contains(p.Detail, "store nfs1 has another ID") {
			named = append(named, p.Hosts...)
		}
	}
	if len(named) != 1 || named[0] != "b" {
		t.Errorf("got %v, want b", named)
	}
}
