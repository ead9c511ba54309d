package failover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// withLeases puts all disks on NFS, and gives each host a storage lease.
func withLeases(c *site) {
	c.cfg.Lease, c.cfg.ReleasesNFSLocks, c.f.LeaseTerm = true, true, 10*time.Second
	for id, h := range c.s.Hosts {
		h.Lease.Held = haven.Lease{Serial: 1, Term: c.f.LeaseTerm, Stores: []string{"1"}}
		h.LockTests = ledger.LockTests{Boot: h.Boot, Owners: []string{string(id)}, Mounts: []ledger.NFSMount{{Point: "/srv", Server: "nas:2049", Owner: string(id)}}}
		h.NFSLookups = []ledger.NFSLookup{{Boot: h.Boot, Server: "nas:2049", Owner: string(id), Found: c.f.Voters}}
		withHostFacts(string(id), func(h *recovery.HostFacts) { h.StoreIDs = map[string]string{"nfs1": "1"} })(c)
	}
	for _, vm := range c.s.VMs {
		vm.Facts.Needs.Host = []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/" + vm.Name, Value: "f1:nfs4:1:::"}}
	}
}

// withoutLease removes the leases of the hosts whose one-letter names are given.
func withoutLease(hosts, why string) change {
	return func(c *site) {
		for _, name := range hosts {
			id := haven.HostID(name)
			view := c.in.Hosts[id]
			view.Lease.WhyNot = why
			c.in.Hosts[id], c.s.Hosts[id].Lease = view, ledger.HostLease{Ended: 1}
		}
	}
}

func leaseStandby(hosts, why string) change {
	return allOf(withoutLease(hosts, why), withHostFacts(hosts, func(h *recovery.HostFacts) { h.LeaseStandby = why }))
}

func leaseAwaited(hosts string) change {
	return allOf(withoutLease(hosts, "its NFS gate has not been checked yet"), withHostFacts(hosts, func(h *recovery.HostFacts) { h.LeaseAwaited = true }))
}

// storeOnlyOnB adds a store that no other host can read.
func storeOnlyOnB(c *site) {
	c.f.Hosts["b"].Stores["own"], c.f.Hosts["b"].StoreIDs["own"] = haven.Yes, "2"
}

func levelsAndCauses(r client.Readiness) string {
	var all []string
	for _, p := range r.Problems {
		all = append(all, fmt.Sprint(p.Level, " ", p.Cause))
	}
	return strings.Join(all, ", ")
}

func TestReadinessCountsOnlyUsableLeases(t *testing.T) {
	declaresOwnStore := func(c *site) { c.s.Hosts["b"].Lease.Held.Stores = []string{"1", "2"} }
	localDisk := func(c *site) { c.s.VMs["b-1"].Facts.Needs.Host = nil }
	arrivesByHand := func(c *site) { c.s.VMs["b-1"].Migrating = true }
	onlyBReachesNAS := func(c *site) {
		c.s.Hosts["a"].LockTests.Mounts[0].Problem, c.s.Hosts["c"].LockTests.Mounts[0].Problem = "refused", "refused"
	}
	const noDevice, noLease = "blocking no-fence-device", "blocking no-storage-lease"
	const manual = "warning power-loss-needs-operator"
	for name, tt := range map[string]struct {
		set                  change
		hang, plug, problems string
		text                 string
	}{
		"BMCs":             {allOf(), "yyy", "yyy", "", ""},
		"no BMC":           {noBMC, "yyy", "yyy", "", ""},
		"watchdog too":     {allOf(noBMC, watchdogs), "yyy", "yyy", "", ""},
		"broken BMC":       {wrongPassword("b"), "yyy", "yyy", "warning fence-device-fails", "; recovery relies on the storage lease"},
		"power-off limit":  {allOf(noBMC, atLimit), "nnn", "nnn", "blocking power-down-limit", ""},
		"mass failure":     {allOf(noBMC, withSafetyLimit(haven.HoldMassFailure)), "nnn", "nnn", "blocking safety-limit", ""},
		"fencing off":      {allOf(noBMC, func(c *site) { c.cfg.Action = haven.ActionNone }), "nnn", "nnn", "blocking fencing-off", ""},
		"undeclared store": {allOf(noBMC, storeOnlyOnB), "yyy", "yyy", "", ""},
		"unreadable store": {
			allOf(storeOnlyOnB, declaresOwnStore), "yyy", "yny", "warning no-store, " + manual,
			"its storage lease would prove nothing, because no other host can use store own",
		},
		"local disk": {
			allOf(noBMC, localDisk), "yny", "yny", noDevice + ", " + noLease + ", " + manual,
			"its storage lease would prove nothing, because its VM b-1 writes to /srv/b-1, which is not known to be on NFS",
		},
		"such a VM migrates by hand": {allOf(noBMC, localDisk, arrivesByHand), "nnn", "nnn", noDevice + ", " + noLease + ", " + manual, ""},
		"nobody ends the sessions": {
			allOf(noBMC, onlyBReachesNAS), "yny", "yny", noDevice + ", " + noLease + ", " + manual, "no remaining host reaches its NFS server at nas:2049",
		},
		"disarmed":    {allOf(noBMC, disarm, leaseStandby("abc", "recovery is disarmed")), "nnn", "nnn", "blocking disarmed", ""},
		"maintenance": {allOf(noBMC, maintenance, leaseStandby("b", "the host is in maintenance")), "yny", "yny", "blocking maintenance", ""},
		"no successor": {
			leaseStandby("b", "no other host could take over"), "yyy", "yny", manual,
			"The storage lease is on standby because no other host could take over, and begins again when that changes",
		},
		"no successor, no BMC": {
			allOf(noBMC, leaseStandby("b", "no other host could take over")), "yny", "yny", noDevice + ", " + manual,
			"its storage lease is on standby because no other host could take over",
		},
		"agent restarted":         {leaseAwaited("b"), "yyy", "yuy", "", ""},
		"agent restarted, no BMC": {allOf(noBMC, leaseAwaited("b")), "yuy", "yuy", "pending starting", "no storage lease is declared yet"},
	} {
		t.Run(name, func(t *testing.T) {
			r := assess(withLeases, tt.set)
			if outcomeLetters(r, hangs) != tt.hang || outcomeLetters(r, losesPower) != tt.plug || levelsAndCauses(r) != tt.problems {
				t.Errorf("want %s, %s and %q, got %+v", tt.hang, tt.plug, tt.problems, r)
			}
			if !strings.Contains(fmt.Sprint(r.Problems), tt.text) {
				t.Errorf("%v lacks %q", r.Problems, tt.text)
			}
		})
	}
}

func TestMissingLeaseIsOneWarningThatNamesTheOtherCover(t *testing.T) {
	watchdogStandby := func(c *site) {
		for id, view := range c.in.Hosts {
			view.WatchdogStandby = "recovery is disarmed"
			c.in.Hosts[id] = view
		}
	}
	for cover, tt := range map[string]struct {
		set   change
		state client.ReadinessState
	}{
		"its watchdog covers a pulled plug, in about 22 s":              {watchdogs, client.ReadinessReady},
		"its watchdog covers a pulled plug, once its standby has ended": {watchdogStandby, client.ReadinessReady},
		"storage fencing covers a pulled plug":                          {allOf(watchdogs, storageCut), client.ReadinessReady},
		"its fence devices cover a pulled plug":                         {levels([]recovery.Device{workingDevice("psu")}), client.ReadinessReady},
		"only its BMC covers it, so a pulled plug needs an operator":    {allOf(), client.ReadinessReady},
		"nothing else covers it, so any failure needs an operator":      {noBMC, client.ReadinessNotReady},
	} {
		r := assess(withLeases, withoutLease("abc", "it is a virtual machine"), tt.set)
		found := slices.DeleteFunc(slices.Clone(r.Problems), func(p client.ReadinessProblem) bool { return p.Cause != client.CauseNoLease })
		want := "a, b, c: no storage lease, because it is a virtual machine; " + cover
		if len(found) != 1 || found[0].Text() != want || found[0].Level != client.LevelWarning {
			t.Errorf("want the warning %q, got %+v", want, found)
		}
		if r.State != tt.state {
			t.Errorf("%s: the cluster is %s, want %s", cover, r.State, tt.state)
		}
	}
}

func TestNoLeaseIsAwaitedWhileTheClusterAllowsNone(t *testing.T) {
	r := assess(withLeases, leaseAwaited("abc"), withoutLease("abc", ""), func(c *site) { c.f.Voters = c.f.Voters[:2] })
	if outcomeLetters(r, losesPower) != "nnn" || !strings.Contains(fmt.Sprint(r.Problems), "no storage lease, because "+recovery.TooFewVotersForLease) {
		t.Errorf("got %+v", r)
	}
}

func TestPlanByLeaseWaitsForNoLocks(t *testing.T) {
	f := threeHosts(withLeases, noBMC).fail("b")
	f.Locks = []client.LockWait{{Host: "b", VMs: []haven.VMID{"b-0", "b-1"}, End: client.LockEndLease, Wait: 90_000}}
	for _, cause := range recovery.Causes() {
		p := f.Plan(cause)
		if p.Proof != haven.ProofLease || p.Proved.Duration().Round(time.Second) != 16*time.Second {
			t.Errorf("%s: proof %q after %s", cause, p.Proof, p.Proved.Duration())
		}
		if vm := p.VMs[0]; vm.Recovers != haven.Yes || vm.LockWait != 0 || len(p.Locks) > 0 {
			t.Errorf("%s: %+v with the locks %+v", cause, vm, p.Locks)
		}
	}
	const want = "Haven would wait until the storage lease of b has expired, and then end its NFS sessions."
	if got := f.WhatIf(nil, nil, "").Cases[2].ProofText; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLeaseLeavesThePlanWithABMCAsItIs(t *testing.T) {
	for _, cause := range []recovery.Cause{recovery.Hung, recovery.PowerLost} {
		with, without := threeHosts(withLeases).fail("b").Plan(cause), threeHosts().fail("b").Plan(cause)
		if with.Proof != haven.ProofPowerOff || with.Proved != without.Proved {
			t.Errorf("%s: %q after %d ms with a lease, and %d ms without", cause, with.Proof, with.Proved, without.Proved)
		}
	}
}
