package lockrelease_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

const server = "10.0.1.5:2049"

var builtIn = lockrelease.Settings{NFS: true}

// newNFSFixture has the hosts h1 and h2, each with a verified client behind two mounts.
func newNFSFixture(t *testing.T) *fixture {
	b := newFixture(t)
	b.apply(ledger.RegisterHost{Host: "h1", Role: haven.RoleHypervisor, Boot: "b1", State: "s", Incarnation: 1, Level: ledger.Newest})
	b.m = lockrelease.New(builtIn)
	b.job.Step, b.job.Owner = server, "h2"
	for _, name := range []string{"h1", "h2"} {
		b.apply(ledger.SetLockTests{Host: haven.HostID(name), Tests: ledger.LockTests{
			Boot: "b1", Owners: []string{name}, Steps: []ledger.StepTest{{Name: "nfs1", Passed: true}},
			Mounts: []ledger.NFSMount{{Point: "/a", Server: server, Owner: name}, {Point: "/b", Server: server, Owner: name}},
		}})
	}
	return b
}

func TestOnlyVerifiedUnsharedClientsAreReleased(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(own, other *ledger.LockTests)
		why      string
		released bool
	}{
		"verified":              {func(_, _ *ledger.LockTests) {}, "", true},
		"the last test failed":  {func(own, _ *ledger.LockTests) { own.Mounts[0].Problem = "no answer" }, "no answer", true},
		"only this host passed": {func(_, other *ledger.LockTests) { other.Mounts = nil }, "no other host", true},
		"another host found the server unsafe": {func(_, other *ledger.LockTests) {
			other.Boot, other.Unsafe = "b0", []ledger.UnsafeServer{{Server: server, Why: "it failed"}}
		}, "it failed", false},
		"never verified": {func(own, _ *ledger.LockTests) {
			own.Mounts = []ledger.NFSMount{{Point: "/a", Server: server, Problem: "unknown"}}
		}, "unknown", false},
		"verified in an earlier boot": {func(own, _ *ledger.LockTests) { own.Boot = "b0" }, "not been tested", false},
		"shared":                      {func(_, other *ledger.LockTests) { other.Owners[0] = "h2" }, "h1 and h2 have the same", false},
		"shared with a host that has just rebooted": {func(_, other *ledger.LockTests) { other.Boot, other.Owners[0] = "b0", "h2" }, "have the same", false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newNFSFixture(t)
			tt.change(&b.s.Hosts["h2"].LockTests, &b.s.Hosts["h1"].LockTests)
			if o := builtIn.PredictNFS(b.s, b.s.HostIDs(), "h2", "/a"); o.Verified != (tt.why == "") || !strings.Contains(o.Why, tt.why) {
				t.Errorf("outlook %+v, want %q", o, tt.why)
			}
			b.expect(b.step(0))
			b.prove(haven.ProofPowerOff)
			if got := b.step(0).Start; tt.released && !slices.Equal(got, []lockrelease.Job{b.job}) || !tt.released && len(got) > 0 {
				t.Errorf("started %v", got)
			}
		})
	}
}

func TestBuiltInReleaseEndsOnReconnectOrTimeout(t *testing.T) {
	b := newNFSFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), "start")
	b.expect(b.step(0, b.result(lockrelease.ErrReconnected)), ":was abandoned")
	b.expect(b.step(10 * time.Second))

	b.m = lockrelease.New(builtIn) // a new master
	b.expect(b.step(0), "start")
	b.expect(b.step(lockrelease.BootWindow), "cancel")
	b.expect(b.step(0, b.result(haven.ErrUnavailable)), "gave-up:the locks end with")
}

func TestNoBuiltInReleaseLongAfterAShutdown(t *testing.T) {
	b := newNFSFixture(t)
	b.apply(ledger.ProveOff{Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: "h2", Boot: "b1", By: "h1", At: b.now}})
	b.expect(b.step(10 * time.Minute))
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0))
}

func TestVMsAwaitOnlyReleasesThatMayCoverTheirDisks(t *testing.T) {
	b := newNFSFixture(t)
	b.prove(haven.ProofPowerOff)
	settings := lockrelease.Settings{NFS: true, Steps: []config.LockRelease{{Name: "slow", Paths: []string{"/a", "/c"}}}}
	b.m = lockrelease.New(settings)
	disks := []haven.VMID{"/a/vm", "/c/vm", "/link/vm", "/dev/vg/vm"}
	b.s.Incidents["i1"].VMs = disks
	for _, disk := range disks {
		b.s.VMs[disk] = &ledger.VM{}
		b.s.VMs[disk].Facts.Needs.Disks = []string{string(disk)}
	}
	expect := func(out lockrelease.Output, want ...haven.VMID) {
		t.Helper()
		got := settings.Awaiting(b.now, b.s, out.Tried)
		if len(got) != len(want) || slices.ContainsFunc(want, func(id haven.VMID) bool { return !got[id] }) {
			t.Errorf("awaiting %v, want %v", got, want)
		}
	}
	expect(lockrelease.Output{}, disks[:3]...)
	out := b.step(0)
	expect(out, disks[:3]...)
	expect(b.step(0, b.result(nil)), disks[1:3]...)
	expect(b.step(0, lockrelease.Result{Job: out.Start[1], Err: haven.ErrUnavailable}))
}

func TestStepPredictionFollowsTheHostsTests(t *testing.T) {
	b := newNFSFixture(t)
	settings := lockrelease.Settings{Steps: []config.LockRelease{{Name: "nfs1", TestCommand: []string{"/bin/true"}}, {Name: "old"}}}
	if o := settings.PredictStep(b.s, "h2", "h1", "nfs1"); !o.Verified {
		t.Errorf("passed everywhere: %+v", o)
	}
	if o := settings.PredictStep(b.s, "h2", "h1", "old"); o.Verified || o.Failed || !strings.Contains(o.Advice, "test_command") {
		t.Errorf("without a test: %+v", o)
	}
	b.s.Hosts["h1"].LockTests.Steps[0] = ledger.StepTest{Name: "nfs1", Problem: "no key"}
	if o := settings.PredictStep(b.s, "h2", "h1", "nfs1"); !o.Failed || !strings.Contains(o.Why, "on h1: no key") {
		t.Errorf("failed on another host: %+v", o)
	}
	b.s.Hosts["h3"] = new(*b.s.Hosts["h2"])
	for master, want := range map[haven.HostID]bool{"": false, "h1": false, "h2": false, "h3": true} {
		if o := settings.PredictStep(b.s, "h2", master, "nfs1"); !o.Failed || o.MayWork != want || o.DependsOnMaster != (master == "h2") {
			t.Errorf("with the master %q: %+v", master, o)
		}
	}
	if o := settings.PredictStep(b.s, "h1", "h1", "nfs1"); !o.MayWork || o.DependsOnMaster {
		t.Errorf("failed only on the master, which is the host that fails: %+v", o)
	}
	b.s.Hosts["h3"].Incident, b.s.Incidents["i3"] = "i3", &ledger.Incident{Verdict: haven.VerdictIsolated}
	if o := settings.PredictStep(b.s, "h2", "h2", "nfs1"); !o.Failed || o.MayWork || o.DependsOnMaster {
		t.Errorf("passed only on an isolated host: %+v", o)
	}
}

// P11: the host may have booted since, and hang.
func TestNewMasterDoesNotRepeatBuiltInRelease(t *testing.T) {
	b := newNFSFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), "start")
	out := b.step(0, lockrelease.Result{Job: b.job, Output: `dropped client "h2"`})
	b.apply(ledger.NoteIncident{ID: b.job.Incident, Entry: ledger.Entry{At: b.now, What: out.Reports[0].Text}})
	b.m = lockrelease.New(builtIn)
	b.expect(b.step(0))
}

func TestReleaseIsRememberedWithoutItsLogEntry(t *testing.T) {
	b := newNFSFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), "start")
	note := ledger.NoteIncident{ID: b.job.Incident, ReleasedNFSClient: b.step(0, b.result(nil)).Reports[0].Released}
	b.apply(note)
	b.apply(note)
	if got := b.s.Incidents[note.ID].ReleasedNFSClients; len(got) != 1 {
		t.Errorf("after a repeated command: %v", got)
	}
	b.m = lockrelease.New(builtIn)
	b.expect(b.step(0))
}

// withLookups raises the fixture's level, adds the host h3, and records which voters have found the client of h2.
func withLookups(t *testing.T, answers map[haven.HostID]bool) *fixture {
	b := newNFSFixture(t)
	b.apply(ledger.RegisterHost{Host: "h3", Role: haven.RoleHypervisor, Boot: "b1", State: "s3", Incarnation: 1, Level: ledger.Newest})
	b.apply(ledger.SetLockTests{Host: "h3", Tests: ledger.LockTests{Boot: "b1", Mounts: []ledger.NFSMount{{Point: "/a", Server: server, Owner: "h3"}}}})
	b.s.Level = ledger.NFSLookupLevel
	for by, found := range answers {
		b.apply(ledger.RecordNFSLookups{By: by, Results: []ledger.NFSLookupResult{{Host: "h2", Boot: "b1", Server: server, Owner: "h2", Found: found}}})
	}
	return b
}

func TestOnlyAVoterThatHasFoundTheClientSendsItsRelease(t *testing.T) {
	type answers = map[haven.HostID]bool
	for name, tt := range map[string]struct {
		answers answers
		senders []haven.HostID
		why     string
	}{
		"one server":        {answers{"h1": true, "h3": true}, []haven.HostID{"h1", "h3"}, ""},
		"shared with h3":    {answers{"h1": false, "h3": true}, []haven.HostID{"h3"}, ""},
		"h3 has not asked":  {answers{"h1": false}, nil, "not been tested"},
		"alone at a server": {answers{"h1": false, "h3": false}, nil, "no other voter finds its NFS client"},
	} {
		t.Run(name, func(t *testing.T) {
			b := withLookups(t, tt.answers)
			if got := lockrelease.Senders(b.s, b.s.HostIDs(), b.s.Hosts["h2"], b.job.Client()); !slices.Equal(got, tt.senders) {
				t.Errorf("the senders are %v, want %v", got, tt.senders)
			}
			if o := builtIn.PredictNFS(b.s, b.s.HostIDs(), "h2", "/a"); o.Verified != (tt.why == "") || !strings.Contains(o.Why, tt.why) {
				t.Errorf("outlook %+v, want %q", o, tt.why)
			}
			b.prove(haven.ProofPowerOff)
			if started := b.step(0).Start; len(started) != min(1, len(tt.senders)) {
				t.Errorf("started %v", started)
			}
		})
	}
}

func TestUnknownClientIsEvidenceOnlyAtTheOnlyServer(t *testing.T) {
	for name, tt := range map[string]struct {
		h3Finds, knowsSender bool
		level                int
		why                  string
	}{
		"one server":                 {true, true, ledger.NFSLookupLevel, ""},
		"a server without clients":   {true, false, ledger.NFSLookupLevel, "own client"},
		"a voter misses the client":  {false, true, ledger.NFSLookupLevel, "several servers"},
		"no voter has looked for it": {true, true, ledger.NFSLookupLevel - 1, "upgraded"},
	} {
		b := withLookups(t, map[haven.HostID]bool{"h1": true, "h3": tt.h3Finds})
		b.s.Level = tt.level
		if why := lockrelease.WhyUnknownIsNoEvidence(b.s, b.s.Hosts["h2"], server, tt.knowsSender); (why == "") != (tt.why == "") || !strings.Contains(why, tt.why) {
			t.Errorf("%s: got %q, want %q", name, why, tt.why)
		}
	}
}
