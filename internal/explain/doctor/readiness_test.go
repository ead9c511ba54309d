package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestBlockingReadinessFailsTheExamination(t *testing.T) {
	for level, fails := range map[client.ProblemLevel]bool{client.LevelBlocking: true, client.LevelPending: false, client.LevelWarning: false} {
		r := Examine(Collected{Cluster: Cluster{Readiness: &client.Readiness{Problems: []client.ReadinessProblem{{Level: level, Detail: "fencing is off"}}}}})
		if got := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Check == "failover" && f.Weight == Fail }); got != fails {
			t.Errorf("%s: fails is %v, want %v: %+v", level, got, fails, r.Findings)
		}
	}
}

func TestGuestThatDoesNotWorkFailsTheExamination(t *testing.T) {
	s := healthy()
	guest := &client.GuestStatus{State: client.GuestNotWorking, Detail: "it keeps resetting"}
	s.Cluster.FailingGuests = []client.VM{{Name: "my db", Owner: s.Facts[0].Host, Guest: guest}}
	findings := Examine(*s).Findings
	if !slices.ContainsFunc(findings, func(f Finding) bool {
		named := f.Found == "VM my db does not work: it keeps resetting" && strings.HasSuffix(f.Advice, "haven explain 'my db'")
		return named && f.Weight == Fail && slices.Contains(f.Hosts, s.Facts[0].Host)
	}) {
		t.Errorf("got %+v", findings)
	}
}

func TestDoctorFailsLikeTheCheckAndNamesTheFix(t *testing.T) {
	for level, want := range map[client.ProblemLevel]Weight{client.LevelBlocking: Fail, client.LevelWarning: Warn} {
		s := healthy()
		loaded, empty := &s.Facts[0], &s.Facts[1]
		loaded.VMs.Writes, empty.VMs.Writes = []WritePlace{{Kind: StorageNFS, Name: "/srv"}}, nil
		loaded.Watchdog.Configured, empty.Watchdog.Configured = "", ""
		loaded.Guard = Guard{Tested: true, Problem: "no hook"}
		waits := client.FailureOutcome{Recovers: haven.No, Causes: []client.Cause{client.CausePowerLoss}}
		s.Cluster.Readiness = &client.Readiness{
			Hosts: []client.HostReadiness{{Host: loaded.Host, PowerLoss: waits}, {Host: empty.Host, PowerLoss: waits}},
			Problems: []client.ReadinessProblem{
				{Cause: client.CausePowerLoss, Level: level, Hosts: []haven.HostID{loaded.Host, empty.Host}},
				{Cause: client.CauseStartGuard, Level: level, Hosts: []haven.HostID{loaded.Host}},
			},
		}
		r := Examine(*s)
		advises := func(check string, host haven.HostID, advice string) bool {
			return slices.ContainsFunc(r.Findings, func(f Finding) bool {
				return f.Check == check && f.Weight == want && slices.Contains(f.Hosts, host) && strings.Contains(f.Advice, advice)
			})
		}
		if r.Worst() != want || !advises("power-loss", loaded.Host, "device: auto") || !advises("libvirt", loaded.Host, "reload libvirtd") {
			t.Errorf("%s: %+v", level, r.Findings)
		}
		fails := want == Fail
		if advises("power-loss", empty.Host, "device: auto") != fails || advises("failover", empty.Host, "pulled_plug") != fails {
			t.Errorf("%s, for the host without VMs: %+v", level, r.Findings)
		}
	}
}
