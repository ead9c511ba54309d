package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

const (
	nasServer = "10.0.1.5:2049"
	nfsFile   = "f1:nfs4:1:::"
)

// leaseWorld is three hosts without fence devices. Host a holds a storage lease, and runs the VM db on NFS.
type leaseWorld struct {
	*world
	t      *testing.T
	a      *host
	lease  LeaseView // of a, apart from the probe's time
	alarms []string
}

func newLeaseWorld(t *testing.T) *leaseWorld {
	w := newWorld()
	sc := &leaseWorld{world: w, t: t}
	w.cfg.Lease, w.cfg.ReleasesNFSLocks = true, true
	w.cfg.WriteTargets = func(vm *ledger.VM) []haven.WriteTarget {
		return []haven.WriteTarget{{Path: vm.Facts.Needs.Host[0].Name}}
	}
	for _, id := range []haven.HostID{"a", "b", "c"} {
		w.addHost(id, haven.RoleHypervisor)
		w.cfg.editHost(id, func(hc *HostConfig) { hc.HasFenceDevice = false })
	}
	sc.commitAll(ledger.RaiseLevel{Level: ledger.Newest, At: w.now})
	for _, h := range w.sortedHosts() {
		owner := string(h.id)
		sc.commitAll(ledger.SetLockTests{Host: h.id, Tests: ledger.LockTests{
			Boot: h.boot, Owners: []string{owner}, Mounts: []ledger.NFSMount{{Point: "/srv", Server: nasServer, Owner: owner}},
		}})
	}
	for _, voter := range w.sortedHosts() {
		for _, h := range w.sortedHosts() {
			found := ledger.NFSLookupResult{Host: h.id, Boot: h.boot, Server: nasServer, Owner: string(h.id), Found: true}
			sc.commitAll(ledger.RecordNFSLookups{By: voter.id, Results: []ledger.NFSLookupResult{found}})
		}
	}
	sc.a, w.needs = w.hosts["a"], map[haven.VMID]haven.VMNeeds{}
	sc.addVMOn("db", sc.a, "/srv/db.img", nfsFile)
	w.newMaster()
	w.run(2 * time.Second)
	sc.commitAll(ledger.DeclareLease{Host: "a", Boot: sc.a.boot, Lease: haven.Lease{Serial: 1, Term: 10 * time.Second, Stores: []string{"s1"}}})
	w.log = func(format string, args ...any) {
		if strings.HasPrefix(format, "alarm") {
			sc.alarms = append(sc.alarms, args[0].(string))
		}
	}
	w.editView = func(id haven.HostID, v HostView) HostView {
		if id == "a" {
			if v.Lease = sc.lease; v.Lease.AnswersAt == "" {
				v.Lease.SilentAt = w.now
			}
		}
		return v
	}
	return sc
}

func (sc *leaseWorld) commitAll(commands ...ledger.Command) {
	sc.t.Helper()
	for _, c := range commands {
		if err := sc.apply(c); err != nil {
			sc.t.Fatal(err)
		}
	}
}

func (sc *leaseWorld) addVMOn(name string, h *host, disk, identity string) {
	id := sc.addVM(name, h, 512)
	sc.needs[id] = haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: disk, Value: identity}}}
}

func (sc *leaseWorld) record() *ledger.Host { return sc.state.Hosts["a"] }

func (sc *leaseWorld) db() *ledger.VM { return sc.state.VMs[vmID("db")] }

// fail pulls the plug of host a, and sets the state of its lease's countdown.
func (sc *leaseWorld) fail(state fencing.TimeState) {
	sc.off(sc.a)
	sc.a.verdict = haven.VerdictFailed
	sc.lease = LeaseView{Serial: 1, Count: fencing.TimeCount{State: state, Boot: sc.a.boot, Why: "its storage lease is " + string(state)}}
}

func (sc *leaseWorld) endSessions() {
	sc.commitAll(ledger.NoteIncident{ID: sc.record().Incident, ReleasedNFSClient: ledger.ReleasedClient{Server: nasServer, Owner: "a"}})
}

func (sc *leaseWorld) input() Input {
	in := Input{Now: sc.now, Hosts: map[haven.HostID]HostView{}}
	for _, h := range sc.sortedHosts() {
		in.Hosts[h.id] = sc.editView(h.id, sc.view(h))
	}
	return in
}

// wantIntervention checks why an operator is needed. An empty reason means that none is.
func (sc *leaseWorld) wantIntervention(reason, why string) {
	sc.t.Helper()
	all := append(Interventions(sc.state, sc.input(), sc.cfg), Intervention{})
	if got := all[0]; got.Reason != reason || !strings.Contains(got.Why, why) {
		sc.t.Errorf("an operator is needed for %q (%s), want %q (%s)", got.Reason, got.Why, reason, why)
	}
}

func TestLeaseProofNeedsExpiryAndTheEndOfTheSessions(t *testing.T) {
	sc := newLeaseWorld(t)
	sc.fail(fencing.TimeWaiting)
	if sc.run(10 * time.Second); sc.record().Lease.Revoked() {
		t.Fatal("revoked before the lease has expired")
	}
	sc.fail(fencing.TimeProved)
	if sc.run(5 * time.Second); !sc.record().Lease.Revoked() || sc.record().HasProof() {
		t.Fatalf("before the end of the sessions: lease %+v, proof %v", sc.record().Lease, sc.record().Proof)
	}
	sc.endSessions()
	sc.run(5 * time.Second)
	if proof := sc.record().Proof; proof == nil || proof.Kind != haven.ProofLease || sc.db().Owner == "a" {
		t.Fatalf("proof %v, and db is on %s", proof, sc.db().Owner)
	}
	if slices.Contains(sc.alarms, KindActionRequired) || slices.Contains(sc.alarms, "held") || len(sc.violations) > 0 {
		t.Errorf("alarms %v, violations %v", sc.alarms, sc.violations)
	}
}

func TestExpiredLeaseIsNotRevoked(t *testing.T) {
	for _, tt := range []struct {
		name        string
		change      func(*leaseWorld)
		reason, why string // of the intervention
	}{
		{name: "after an outage", change: func(sc *leaseWorld) { sc.a.hold = haven.Hold{Reason: haven.HoldAfterOutage} }},
		{name: "if the count is for an earlier lease", change: func(sc *leaseWorld) {
			next := sc.record().Lease.Held
			next.Serial++
			sc.commitAll(ledger.EndLease{Host: "a", Boot: sc.a.boot, Serial: 1}, ledger.DeclareLease{Host: "a", Boot: sc.a.boot, Lease: next})
		}},
		{
			name: "in a mass failure", reason: haven.HoldMassFailure, why: "too many hosts",
			change: func(sc *leaseWorld) { sc.safetyLimits = []haven.Hold{{Reason: haven.HoldMassFailure}} },
		},
		{
			name: "at the power-off limit", reason: haven.HoldCap, why: "power-off limit",
			change: func(sc *leaseWorld) {
				sc.state.Fences = []ledger.Fence{{Incident: "1", At: sc.now}, {Incident: "2", At: sc.now}, {Incident: "3", At: sc.now}}
			},
		},
		{
			name: "with the action none", reason: haven.HoldActionNone, why: "fencing.action is none",
			change: func(sc *leaseWorld) { sc.cfg.editHost("a", func(hc *HostConfig) { hc.Action = haven.ActionNone }) },
		},
		{
			name: "while the host answers on the storage network", reason: haven.HoldLeaseExpired, why: "it answers only at 10.0.1.1",
			change: func(sc *leaseWorld) { sc.lease.AnswersAt = "10.0.1.1" },
		},
		{
			name: "while its kernel answers", reason: haven.HoldLeaseExpired, why: "neither its agent nor its helper",
			change: func(sc *leaseWorld) { sc.a.verdict = haven.VerdictAgentDown },
		},
		{
			name: "if a disk has just moved to other storage", reason: haven.HoldNoDevice, why: "db writes to /srv/db.img, which is not known to be on NFS",
			change: func(sc *leaseWorld) { sc.db().Facts.Needs.Host[0].Value = "f1:ceph:1:::" },
		},
		{
			name: "if a VM has just become protected", reason: haven.HoldNoDevice, why: "may not have learned that its VM db is protected",
			change: func(sc *leaseWorld) { sc.lease.Unfiltered = []haven.VMID{sc.db().ID} },
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sc := newLeaseWorld(t)
			sc.fail(fencing.TimeProved)
			tt.change(sc)
			if sc.run(20 * time.Second); sc.record().Lease.Revoked() || len(sc.rejected) > 0 {
				t.Errorf("lease %+v, rejected commands %v", sc.record().Lease, sc.rejected)
			}
			sc.wantIntervention(tt.reason, tt.why)
		})
	}
}

func TestVMThatMayHaveArrivedBlocksTheRevocation(t *testing.T) {
	for name, arrive := range map[string]func(*leaseWorld, *ledger.VM){
		"migrated by hand":  func(_ *leaseWorld, vm *ledger.VM) { vm.Migrating = true },
		"migrated by Haven": func(_ *leaseWorld, vm *ledger.VM) { vm.Migration = &ledger.Migration{From: "b", To: "a"} },
		"listed in a heartbeat": func(sc *leaseWorld, vm *ledger.VM) {
			sc.a.heartbeat = &knowledge.Heartbeat{Boot: sc.a.boot, VMs: []haven.VMID{vm.ID}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newLeaseWorld(t)
			sc.addVMOn("lun", sc.hosts["b"], "/dev/mapper/lun", "")
			sc.run(2 * time.Second)
			why := func() string {
				step := newStepContext(sc.cfg)
				step.in = sc.input()
				return step.whyLeaseFallsShort(sc.state, sc.record())
			}
			if why() != "" {
				t.Fatalf("while the VM is on another host: %s", why())
			}
			if arrive(sc, sc.state.VMs[vmID("lun")]); !strings.Contains(why(), "lun writes to /dev/mapper/lun") {
				t.Errorf("the reason is %q", why())
			}
		})
	}
}

func TestLeaseDoesNotCoverAVMThatHasChanged(t *testing.T) {
	for name, change := range map[string]func(*leaseWorld, *Input){
		"in the last report": func(_ *leaseWorld, in *Input) { in.Hosts["a"].RawInventory.VMs[0].DefinitionSHA = "other" },
		"in the ledger":      func(sc *leaseWorld, _ *Input) { sc.db().Revision.Outdated = true },
		"in a heartbeat": func(sc *leaseWorld, in *Input) {
			sc.db().Facts.Source.DiskSum, sc.db().Revision.Seen = 1, ledger.SeenDisks{Host: "a", Boot: sc.a.boot, Sum: 1}
			in.DiskSums = map[HostBoot]haven.DiskSums{{"a", sc.a.boot}: {Uptime: time.Hour, VMs: map[haven.VMID]haven.DiskSum{sc.db().ID: 2}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newLeaseWorld(t)
			step := newStepContext(sc.cfg)
			step.in = sc.input()
			change(sc, &step.in)
			if why := step.whyLeaseFallsShort(sc.state, sc.record()); !strings.Contains(why, "db has changed") {
				t.Errorf("the reason is %q", why)
			}
		})
	}
}

func TestLeaseProofStopsOnlyWritersOnNFS(t *testing.T) {
	sc := newLeaseWorld(t)
	writers := &writerTracker{stepContext: newStepContext(sc.cfg)}
	writers.in = sc.input()
	sc.record().Proof = &haven.Proof{Kind: haven.ProofLease, Boot: sc.a.boot}
	for id, want := range map[string]haven.Tri{nfsFile: haven.No, diskid.Remote("rbd:vms/db"): haven.Unknown} {
		w := &diskid.Writer{Host: "a", VM: vmID("other"), Disk: haven.WritableDisk{ID: id}}
		if got := writers.writes(sc.state, w); got != want {
			t.Errorf("writes to %s: %v, want %v", id, got, want)
		}
	}
}

func TestRevocationIsRepeatedUntilTheSessionsEnd(t *testing.T) {
	sc := newLeaseWorld(t)
	sc.fail(fencing.TimeProved)
	sc.run(20 * time.Second)
	sc.wantIntervention("", "")
	sc.run(25 * time.Second)
	sc.wantIntervention(haven.HoldNoDevice, "its NFS sessions could not be ended")
	if n := sc.record().Lease.Revocations; n != 2 {
		t.Errorf("%d revocations", n)
	}
	sc.endSessions()
	if sc.run(time.Second); !sc.record().HasProof() {
		t.Error("no proof")
	}
}

func TestLeaseObstaclesNameTheirCause(t *testing.T) {
	tests := func(sc *leaseWorld, id haven.HostID) *ledger.LockTests { return &sc.state.Hosts[id].LockTests }
	moveDisk := func(sc *leaseWorld) { sc.db().Facts.Needs.Host[0].Name = "/var/lib/libvirt/images/db.img" }
	router := func(to Destination) func(*leaseWorld, *LeaseFacts) {
		return func(sc *leaseWorld, f *LeaseFacts) {
			info := sc.a.vms[vmID("db")]
			info.MACs = "52:54:00:00:00:01"
			sc.a.vms[info.ID], f.NextHops = info, map[haven.HostID]NextHops{"b": {to: {info.MACs}}}
		}
	}
	for _, tt := range []struct {
		name, why string
		change    func(*leaseWorld, *LeaseFacts)
	}{
		{"nothing", "", func(*leaseWorld, *LeaseFacts) {}},
		{"two voters", "fewer than three", func(_ *leaseWorld, f *LeaseFacts) { f.Voters = f.Voters[:2] }},
		{"a router between voters", "through the VM db", router(Destination{Host: "c"})},
		{"a router to a BMC", "", router(Destination{Host: "c", Device: "bmc"})},
		{"no built-in release", "release_nfs_locks is off", func(sc *leaseWorld, _ *LeaseFacts) { sc.cfg.ReleasesNFSLocks = false }},
		{"an empty host of a cloud manager", "a cloud manager runs guests", func(sc *leaseWorld, _ *LeaseFacts) {
			sc.editView = func(_ haven.HostID, v HostView) HostView { v.Managed = true; return v }
		}},
		{"only a host that does not vote reaches the server", "no other voter reaches", func(_ *leaseWorld, f *LeaseFacts) { f.Voters = []haven.HostID{"a", "w1", "w2"} }},
		{"a cloud manager", "a cloud manager runs guests", func(sc *leaseWorld, _ *LeaseFacts) { sc.record().Guests = []ledger.Guest{{VM: "guest"}} }},
		{"macvtap", "cannot be filtered", func(sc *leaseWorld, _ *LeaseFacts) { sc.cfg.LacksTap = func(*ledger.VM) bool { return true } }},
		{"a link from NFS to a local file", "not known to be on NFS", func(sc *leaseWorld, _ *LeaseFacts) { sc.db().Facts.Needs.Host[0].Value = "f1:local:1:::" }},
		{"a volume of a storage pool", "", func(sc *leaseWorld, _ *LeaseFacts) { sc.db().Facts.Needs.Host[0].Value += "?pool=default" }},
		{"a link to NFS that was not followed yet", "has not tested yet", func(sc *leaseWorld, _ *LeaseFacts) { moveDisk(sc) }},
		{"a link to NFS", "", func(sc *leaseWorld, _ *LeaseFacts) {
			moveDisk(sc)
			tests(sc, "a").OtherDirs = []string{"/var/lib/libvirt/images"}
		}},
		{"NFSv3", "for /srv: the mount uses NFSv3", func(sc *leaseWorld, _ *LeaseFacts) {
			tests(sc, "a").Mounts[0] = ledger.NFSMount{Point: "/srv", Problem: "the mount uses NFSv3"}
		}},
		{"NFSv3 for the VMs of other hosts", "", func(sc *leaseWorld, _ *LeaseFacts) {
			tests(sc, "a").Mounts = append(tests(sc, "a").Mounts, ledger.NFSMount{Point: "/old", Problem: "the mount uses NFSv3"})
		}},
		{"an unsafe server", "it failed the test", func(sc *leaseWorld, _ *LeaseFacts) {
			tests(sc, "b").Unsafe = []ledger.UnsafeServer{{Server: nasServer, Why: "it failed the test"}}
		}},
		{"a shared identity", "b has the same NFS client identity", func(sc *leaseWorld, _ *LeaseFacts) { tests(sc, "b").Owners = []string{"a"} }},
		{"no sender", "no other voter reaches", func(sc *leaseWorld, _ *LeaseFacts) { tests(sc, "b").Mounts, tests(sc, "c").Mounts = nil, nil }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sc, facts := newLeaseWorld(t), LeaseFacts{Voters: []haven.HostID{"a", "b", "c"}}
			tt.change(sc, &facts)
			if got := LeaseObstacles(sc.state, sc.input(), sc.cfg, facts)["a"]; !strings.Contains(got, tt.why) || (got == "") != (tt.why == "") {
				t.Errorf("the obstacle is %q, want %q", got, tt.why)
			}
		})
	}
}
