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
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

func noon() time.Time { return time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC) }

func bmc() failover.Device {
	return failover.Device{Name: "bmc", BMC: true, Tested: true, Trusted: true}
}

// sound is a cluster of three hosts, a, b and c, each with a BMC and one VM.
func sound() failover.Facts {
	f := failover.Facts{Now: noon(), Master: "a", Stores: 1, Planned: true}
	for _, id := range []haven.HostID{"a", "b", "c"} {
		f.Hosts = append(f.Hosts, failover.Host{
			ID: id, InService: true, VMs: 1, StoreWorks: haven.Yes, CertificateEnds: noon().Add(time.Hour), Levels: [][]failover.Device{{bmc()}},
		})
	}
	return f
}

type change = func(*failover.Facts)

func onB(set func(*failover.Host)) change { return func(f *failover.Facts) { set(&f.Hosts[1]) } }

func onAll(set func(*failover.Host)) change {
	return func(f *failover.Facts) {
		for i := range f.Hosts {
			set(&f.Hosts[i])
		}
	}
}

func held(reason string) change {
	return func(f *failover.Facts) { f.Holds = []haven.Hold{{Reason: reason, Detail: "the detail"}} }
}

func fenceHold(reason string) change {
	return onB(func(h *failover.Host) { h.FenceHold.Reason = reason })
}

func stranded(hold string) change {
	return onB(func(h *failover.Host) { h.Stranded = []failover.VM{{Name: "db", Hold: hold}} })
}

func assess(set change) client.Readiness {
	f := sound()
	set(&f)
	return failover.Assess(f)
}

// letters has one letter for each host: y, n or u.
func letters(r client.Readiness, of func(client.HostReadiness) client.FailureOutcome) (all string) {
	for _, h := range r.Hosts {
		all += of(h).Recovers.String()[:1]
	}
	return all
}

func hangs(h client.HostReadiness) client.FailureOutcome      { return h.Hang }
func losesPower(h client.HostReadiness) client.FailureOutcome { return h.PowerLoss }

func TestBlockingCauses(t *testing.T) {
	tests := []struct {
		set     change
		cause   client.Cause
		hang    string
		summary string
	}{
		{onAll(func(h *failover.Host) { h.Levels[0][0].Failure = fencing.FailureAuth }), client.CauseFenceDevice, "nnn", "a, b, c: fence device bmc refuses the user name or password."},
		{onB(func(h *failover.Host) { h.Levels[0][0].Trusted, h.Levels[0][0].Why = false, "it lied" }), client.CauseFenceUntrusted, "yny", "b: fence device bmc is not trusted: it lied"},
		{onB(func(h *failover.Host) { h.Levels = nil }), client.CauseNoFenceDevice, "yny", "the watchdog is not armed"},
		{fenceHold(haven.HoldActionNone), client.CauseFencingOff, "yny", "b: fencing.action is none"},
		{fenceHold(haven.HoldNoDevice), client.CauseNoFenceDevice, "yny", "b: no fence device"},
		{fenceHold(haven.HoldIdentity), client.CauseFenceUntrusted, "yny", "belong to another host"},
		{fenceHold(haven.HoldCap), client.CausePowerDownLimit, "yny", "limit on power-offs"},
		{fenceHold(haven.HoldMaintenance), client.CauseMaintenance, "yny", "b: in maintenance"},
		{fenceHold("a-new-hold"), client.CauseSafetyLimit, "yny", "a-new-hold"},
		{onB(func(h *failover.Host) { h.ConfigDiffers = true }), client.CauseConfigDiffers, "nnn", "b: the configuration differs from that of the master, a"},
		{func(f *failover.Facts) { f.Unconfigured = []haven.HostID{"old"} }, client.CauseHostNotConfigured, "nnn", "old: in the ledger but not"},
		{onB(func(h *failover.Host) { h.DataDisk = failover.DiskFull }), client.CauseDataDiskFull, "nnn", "b: the data disk is full"},
		{onAll(func(h *failover.Host) { h.CertificateEnds = noon() }), client.CauseCertificateExpired, "nnn", "a, b, c: the certificate expired on 2027-03-01"},
		{onB(func(h *failover.Host) { h.Impostor = "it is a clone" }), client.CauseImpostor, "nnn", "b: another machine uses this name"},
		{onB(func(h *failover.Host) { h.OtherMaster, h.Silent = "c", true }), client.CauseSecondMaster, "nnn", "b: following a second master, c (and 1 more problem)"},
		{onB(func(h *failover.Host) { h.Silent = true }), client.CauseHostSilent, "nyn", "b: not reporting"},
		{onB(func(h *failover.Host) { h.Libvirt = "timeout" }), client.CauseLibvirtDown, "nyn", "b: libvirt cannot list the VMs"},
		{onB(func(h *failover.Host) { h.Libvirt, h.LibvirtDormant = "refused", true }), client.CauseLibvirtDown, "yny", "b: libvirt is not running"},
		{onAll(func(h *failover.Host) { h.StoreWorks, h.StoreWhy = haven.No, "nfs1: gone" }), client.CauseNoStore, "nnn", "no heartbeat store is usable: nfs1: gone"},
		{held(haven.HoldStorageOutage), client.CauseNoStore, "nnn", "shared storage is down"},
		{held(haven.HoldDisarmed), client.CauseDisarmed, "nnn", "recovery is disarmed"},
		{held(haven.HoldMassFailure), client.CauseSafetyLimit, "nnn", "too many hosts failed at once (the detail)"},
		{held(haven.HoldGeneration), client.CauseSafetyLimit, "nnn", "since the ledger was restored"},
		{func(f *failover.Facts) { f.AtFailureLimit, f.Hosts[1].Down = true, true }, client.CauseSafetyLimit, "nyn", "a, c: one more failed host"},
		{onB(func(h *failover.Host) { h.NoMajority = "1 of 2" }), client.CauseQuorum, "yny", "b: its failure would end the quorum"},
		{stranded(haven.HoldCapacity), client.CauseNoCapacity, "yny", "b: no other host has room for db"},
		{stranded(haven.HoldNoHost), client.CauseNoSuitableHost, "yny", "b: no other host can start db"},
		{stranded(haven.HoldLocked), client.CauseDisksStayLocked, "yny", "b: its locks would keep db"},
	}
	for _, tt := range tests {
		t.Run(tt.summary, func(t *testing.T) {
			r := assess(tt.set)
			if r.State != client.ReadinessNotReady || r.Problems[0].Cause != tt.cause || !strings.Contains(r.Summary, tt.summary) || letters(r, hangs) != tt.hang {
				t.Errorf("want %s and %s, got %+v", tt.cause, tt.hang, r)
			}
			if text := fmt.Sprint(r); strings.Contains(text, "{host}") {
				t.Errorf("a placeholder is left in %s", text)
			}
		})
	}
}

func TestLesserProblems(t *testing.T) {
	outlet := failover.Device{Name: "psu", Tested: true, Trusted: true}
	broken := failover.Device{Name: "psu-2", Tested: true, Failure: fencing.FailureUnreachable}
	levels := func(l ...[]failover.Device) change { return onAll(func(h *failover.Host) { h.Levels = l }) }
	const manual = "warning power-loss-needs-operator"
	tests := []struct {
		name            string
		set             change
		state           client.ReadinessState
		hang, powerLoss string
		problems        []string
	}{
		{"BMCs only", func(*failover.Facts) {}, client.ReadinessReady, "yyy", "nnn", []string{manual}},
		{"a dark host", onB(func(h *failover.Host) { h.Silent, h.Dark = true, true }), client.ReadinessReady, "yyy", "nnn", []string{"warning host-silent", manual}},
		{"watchdogs", onAll(func(h *failover.Host) { h.Watchdog = true }), client.ReadinessReady, "yyy", "yyy", nil},
		{"a watchdog stands in for the BMC", onB(func(h *failover.Host) { h.Watchdog, h.Levels[0][0].Failure = true, fencing.FailureAuth }), client.ReadinessReady, "yyy", "nyn", []string{manual, "warning fence-device-fails"}},
		{"outlets", levels([]failover.Device{bmc()}, []failover.Device{outlet, outlet}), client.ReadinessReady, "yyy", "yyy", nil},
		{"one of two outlets fails", levels([]failover.Device{outlet, broken}, []failover.Device{bmc()}), client.ReadinessReady, "yyy", "nnn", []string{"warning fence-device-fails", manual}},
		{"and there is no BMC", levels([]failover.Device{outlet, broken}), client.ReadinessNotReady, "nnn", "nnn", []string{"blocking fence-device-fails", manual}},
		{"an untested BMC", onB(func(h *failover.Host) { h.Levels[0][0].Tested = false }), client.ReadinessUnknown, "yuy", "nnn", []string{"pending fence-device-untested", manual}},
		{"start-up", held(haven.HoldGrace), client.ReadinessUnknown, "uuu", "nnn", []string{"pending starting", manual}},
		{"a new master", func(f *failover.Facts) { f.Planned = false }, client.ReadinessUnknown, "uuu", "nnn", []string{"pending starting", manual}},
		{"no host yet", onAll(func(h *failover.Host) { h.InService = false }), client.ReadinessUnknown, "", "", []string{"pending starting"}},
		{"empty in maintenance", onB(func(h *failover.Host) { h.VMs, h.FenceHold.Reason = 0, haven.HoldMaintenance }), client.ReadinessReady, "yyy", "nyn", []string{manual}},
		{"a witness", onB(func(h *failover.Host) { *h = failover.Host{ID: "b", Witness: true} }), client.ReadinessReady, "yy", "nn", []string{manual}},
		{"one host lost its store", onB(func(h *failover.Host) { h.StoreWorks = haven.No }), client.ReadinessReady, "yyy", "nnn", []string{"warning no-store", manual}},
		{"no store is configured", func(f *failover.Facts) { f.Stores = 0 }, client.ReadinessReady, "yyy", "nnn", []string{"warning no-store", manual}},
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
			if r.State != tt.state || letters(r, hangs) != tt.hang || letters(r, losesPower) != tt.powerLoss || !slices.Equal(problems, tt.problems) {
				t.Errorf("got %+v", r)
			}
		})
	}
}

func TestWithoutMaster(t *testing.T) {
	self := failover.Host{ID: "a", CertificateEnds: noon()}
	if r := failover.WithoutMaster(noon().Add(-time.Hour), self); r.State != client.ReadinessUnknown || r.Problems[0].Cause != client.CauseNoMaster {
		t.Errorf("got %+v", r)
	}
	if r := failover.WithoutMaster(noon(), self); r.State != client.ReadinessNotReady || !strings.Contains(r.Summary, "a: the certificate expired") {
		t.Errorf("with an expired certificate: %+v", r)
	}
}

// Stranded agrees with the capacity check, also about the VMs that it leaves out.
func TestStranded(t *testing.T) {
	o := recovery.Outlook{
		Hosts: []vmrestart.PlanHost{{ID: "a", FreeMiB: 1024, CPUs: 8}, {ID: "b", FreeMiB: 1024, CPUs: 8}},
		VMs: []vmrestart.PlanVM{
			{ID: "1", Name: "small", Last: "a", MemoryMiB: 512},
			{ID: "2", Name: "pinned", Last: "a", MemoryMiB: 512, Allowed: []haven.HostID{"a"}},
			{ID: "3", Name: "off", Last: "a", MemoryMiB: 4096, Priority: haven.PriorityOff},
		},
	}
	if got := failover.Stranded(o); len(got) > 0 || o.Survives(1).Holds() != haven.Yes {
		t.Errorf("stranded: %v; capacity: %v", got, o.Survives(1).Holds())
	}
	o.VMs = append(o.VMs,
		vmrestart.PlanVM{ID: "4", Name: "large", Last: "b", MemoryMiB: 4096},
		vmrestart.PlanVM{ID: "5", Name: "gpu", Last: "b", MemoryMiB: 64, Allowed: []haven.HostID{"b"}, AllowedWhy: "a host device"})
	want := []failover.VM{{Name: "large", Hold: haven.HoldCapacity}, {Name: "gpu", Hold: haven.HoldNoHost}}
	if got := failover.Stranded(o); len(got) != 1 || !slices.Equal(got["b"], want) || o.Survives(1).Holds() != haven.No {
		t.Errorf("stranded: %v; capacity: %v", got, o.Survives(1).Holds())
	}
}

func TestAlarm(t *testing.T) {
	ready, starting, disarmed := assess(func(*failover.Facts) {}), assess(held(haven.HoldGrace)), assess(held(haven.HoldDisarmed))
	worse := assess(func(f *failover.Facts) { held(haven.HoldDisarmed)(f); fenceHold(haven.HoldCap)(f) })
	const long, short = 10 * failover.Settle, failover.Settle / 2
	var alarm failover.Alarm
	now, about := noon(), map[string]bool{}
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
			if about[n.Kind+n.About] || n.Alarm && !strings.Contains(n.Text, "recovery is disarmed. Fix: Run: haven arm.") {
				t.Errorf("step %d: a repeat, or no fix: %+v", i, n)
			}
			about[n.Kind+n.About] = true
		}
		if got != step.want {
			t.Errorf("step %d: notified %q, want %q", i, got, step.want)
		}
	}
}
