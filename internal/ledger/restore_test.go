package ledger

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
	"github.com/haven-ha/haven/internal/testkit/race"
)

func snapshotBytes(t interface {
	Helper()
	Fatal(args ...any)
}, s *State,
) []byte {
	t.Helper()
	data, err := writeSnapshot(s, Position{Index: 40, Term: 7})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// P7: a copy of a longer log takes its place in this one. A master waits for a judgement at the index
// that its ledger had, and would wait for ever if the next entry took that back.
func TestRenewAtThisLog(t *testing.T) {
	data, _, err := Renew(snapshotBytes(t, build(t, three()...)), Renewal{By: "ann", At: stamp, Index: 9})
	if err != nil {
		t.Fatal(err)
	}
	if _, at, err := readSnapshot(data); err != nil || at.Index != 9 {
		t.Errorf("%v, at %v", err, at)
	}
}

// TestRenew: an old copy that becomes the ledger again waits for everybody, keeps what is
// known of the hosts now, and goes on with nothing that was under way then.
func TestRenew(t *testing.T) {
	old := build(t, with(three(), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), beginFence("i1", 1))...)
	present := build(t, with(three(),
		register("d", "d1", "sd", 1), // joined since
		register("b", "b2", "sb", 2), // booted since
		SetArmed{By: "ann", At: stamp})...)
	present.Generation = 4
	old.Tokens = map[string]*Token{"ci": {Name: "ci"}} // revoked since
	for _, s := range []*State{old, present} {
		s.VMs[vm1].Migration = &Migration{N: 3, From: "b", FromBoot: "b1", To: "c", ToBoot: "c1", BegunAt: stamp}
		s.VMs[vm1].MoveRequest = &MoveRequest{By: "ann", At: stamp}
	}
	data, s, err := Renew(snapshotBytes(t, old), Renewal{
		By: "ann", At: stamp, HighestGeneration: 6, Index: 99, CurrentLedger: present,
		Configured: map[haven.HostID]haven.Role{"a": haven.RoleHypervisor, "e": haven.RoleHypervisor},
	})
	if err != nil {
		t.Fatal(err)
	}
	if again, at, err := readSnapshot(data); err != nil || text(t, again) != text(t, s) || at.Index != 99 {
		t.Errorf("%v, at %v", err, at)
	}
	if s.Generation != 7 || s.VMs[vm1].Epoch != 6e9 || s.MaxRemovedEpoch != 6e9 {
		t.Errorf("generation %d, epoch %d, forgotten %d", s.Generation, s.VMs[vm1].Epoch, s.MaxRemovedEpoch)
	}
	if got := s.AwaitedHosts(); !slices.Equal(got, []haven.HostID{"a", "b", "c", "d", "e"}) {
		t.Errorf("awaited %v", got)
	}
	if len(s.OpenIncidents()) != 0 || s.Hosts["a"].HasProof() || s.Disarm == nil {
		t.Errorf("%v, %+v, %+v", s.OpenIncidents(), s.Hosts["a"], s.Disarm)
	}
	if vm := s.VMs[vm1]; vm.OpenMigration() != nil || vm.Migration.Result != MoveLost || vm.MoveRequest != nil {
		t.Errorf("P1: a migration of long ago goes on: %+v, wish %+v", vm.Migration, vm.MoveRequest)
	}
	if len(s.Tokens) != 0 {
		t.Errorf("tokens %v", s.TokenNames())
	}
	if h := s.Hosts["b"]; h.Boot != "b2" || !slices.Contains(h.PastBoots, "b1") {
		t.Errorf("%+v", h)
	}
	remove := RemoveHost{Host: "e", By: "op", At: stamp}
	if err := s.Apply(remove, Position{}); err == nil || !strings.Contains(err.Error(), "may run VMs") {
		t.Errorf("P1: a host that only the configuration tells of was removed: %v", err)
	}
	for _, c := range []Command{ReleaseHost{Host: "e", By: "op"}, remove} {
		if err := s.Apply(c, Position{}); err != nil {
			t.Errorf("%T: %v", c, err)
		}
	}
	for _, bad := range []struct {
		data []byte
		r    Renewal
		want string
	}{
		{snapshotBytes(t, old), Renewal{}, "no operator"},
		{snapshotBytes(t, old), Renewal{By: "ann", CurrentLedger: New("other")}, "is of cluster"},
		{[]byte("x"), Renewal{By: "ann"}, "read ledger snapshot"},
	} {
		if _, _, err := Renew(bad.data, bad.r); err == nil || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%v, want %q", err, bad.want)
		}
	}
}

// TestRenewUnclaimed (P1): a VM that only the copy knows may be started by the host where the
// copy has it, as soon as that boots. So it is nobody's to start until that host was told, or
// an operator speaks. What operators said of protection since stays said.
func TestRenewUnclaimed(t *testing.T) {
	old, present := build(t, three()...), build(t, three()...)
	old.Overrides = map[haven.VMID]*Override{vm2: {Protect: new(bool), By: "ann"}}
	delete(present.VMs, vm1)
	yes := true
	present.Overrides = map[haven.VMID]*Override{vm1: {Protect: new(bool), By: "bob"}, vm2: {Protect: &yes, By: "bob"}}
	_, s, err := Renew(snapshotBytes(t, old), Renewal{By: "ann", At: stamp, CurrentLedger: present})
	if err != nil {
		t.Fatal(err)
	}
	if !s.OptedOut(vm1) || !s.OptedIn(vm2) {
		t.Errorf("what was said since the copy was made is lost: %+v, %+v", s.Overrides[vm1], s.Overrides[vm2])
	}
	vm := s.VMs[vm1]
	register := func(h haven.HostID) {
		mustApply(t, s, RegisterHost{Host: h, Role: haven.RoleHypervisor, Boot: haven.BootID(h + "1"), State: haven.StateID("s" + h), Incarnation: 1, Level: Newest, At: stamp})
	}
	register("b")
	register("c")
	mustApply(t, s, opened("i9", "a", "a1"))
	mustApply(t, s, proved("i9", "a", "a1"))
	mustApply(t, s, MoveVM{VM: vm1, Epoch: vm.Epoch, Host: "b", Boot: "b1", Absent: []Absence{not("c", "c1")}})
	mustApply(t, s, protect(vm1, "b", "b1"))
	if !vm.MayRunUnseen() || s.CanProtectAgain(vm) {
		t.Errorf("it was claimed, and host a may start it at its next boot: %+v", vm.GaveUp)
	}
	mustApply(t, s, RegisterHost{Host: "a", Role: haven.RoleHypervisor, Boot: "a2", State: "sa", Incarnation: 2, Level: Newest, At: stamp})
	mustApply(t, s, protect(vm1, "b", "b1"))
	if vm.MayRunUnseen() {
		t.Errorf("all hosts know that it is protected, and it is not claimed: %+v", vm.GaveUp)
	}
}

// TestRenewKeepsTheLevel: a restored ledger has no level that a host of today does not
// understand, and none below the one that was in force, or below MinLevel.
func TestRenewKeepsTheLevel(t *testing.T) {
	for _, tt := range []struct {
		name                string
		copy, present, host int
		want                int // 0 when it is refused
	}{
		{"as it was", Newest, Newest, Newest, Newest},
		{"an old copy in an old ledger", 1, 1, 1, MinLevel},
		{"a dead host has an old version", MinLevel, MinLevel, 1, MinLevel},
		{"an old copy", 0, 1, 1, 0},
		{"a copy from before the level was raised", Newest, Newest + 1, Newest + 1, Newest + 1},
		{"a copy of a newer program", Newest + 1, Newest, Newest, 0},
		{"a copy that a host does not understand", Newest, 0, Newest - 1, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			old, present := build(t, three()...), build(t, three()...)
			old.Level, present.Level = tt.copy, tt.present
			for _, h := range present.Hosts {
				h.Level = tt.host
			}
			_, s, err := Renew(snapshotBytes(t, old), Renewal{By: "ann", At: stamp, CurrentLedger: present})
			if (err == nil) != (tt.want > 0) || err == nil && s.Level != tt.want {
				t.Errorf("%v, %+v", err, s)
			}
		})
	}
}

// room is the machine room as it really is, beside whatever the ledger believes.
type room struct {
	t        *rapid.T
	s        *State
	boots    int
	boot     map[haven.HostID]haven.BootID // of hosts that are on
	last     map[haven.HostID]haven.BootID // the latest, also of those that are off
	joined   map[haven.HostID]haven.BootID // that registered once, whatever a copy knows of it
	runs     map[haven.VMID]haven.HostID   // the one host that runs a VM
	auto     map[haven.VMID]haven.HostID   // whose VM manager starts it at boot, as it is not protected
	orders   []haven.Order                 // that were sent, and may arrive at any time and again
	seen     uint64                        // generation
	moved    int                           // since the copy was made
	troubles int
	starts   map[string]int
}

func (r *room) chance(percent int, what string) bool {
	return rapid.IntRange(1, 100).Draw(r.t, what) <= percent
}

func (r *room) try(c Command) error {
	err := r.s.Apply(c, pos)
	if err != nil && !errors.Is(err, ErrRejected) {
		r.t.Fatal(err)
	}
	return err
}

func (r *room) turnOn(h haven.HostID) {
	r.boots++
	r.boot[h] = haven.BootID(fmt.Sprintf("%s-%d", h, r.boots))
	r.last[h] = r.boot[h]
	for vm, at := range r.auto {
		if at != h {
			continue
		}
		if other := r.runs[vm]; other != "" {
			r.t.Fatalf("P1: VM %s was given back to the VM manager of %s, which starts it at boot, and it runs on %s", vm, h, other)
		}
		r.runs[vm] = h
	}
}

// unprotect gives a VM back to the VM manager of the host that runs it.
func (r *room) unprotect(vm haven.VMID) {
	v, at := r.s.VMs[vm], r.runs[vm]
	if v == nil || at == "" || v.Owner != at || r.try(UnprotectVM{VM: vm, Epoch: v.Epoch, Host: at, Boot: r.boot[at]}) != nil {
		return
	}
	r.auto[vm] = at
	r.starts["unprotected"]++
}

// protect has the host that runs a VM take its start over from the VM manager.
func (r *room) protect(vm haven.VMID) {
	if at := r.runs[vm]; at != "" && r.s.VMs[vm] == nil && r.joined[at] == r.boot[at] {
		delete(r.auto, vm)
		_ = r.try(protect(vm, at, r.boot[at]))
	}
}

func (r *room) turnOff(h haven.HostID) {
	delete(r.boot, h)
	for vm, at := range r.runs {
		if at == h {
			delete(r.runs, vm)
		}
	}
}

func (r *room) register(h haven.HostID) {
	if r.boot[h] != "" && r.try(RegisterHost{Host: h, Role: haven.RoleHypervisor, Boot: r.boot[h], State: haven.StateID("s" + h), Incarnation: haven.Incarnation(r.boots), At: stamp}) == nil {
		r.joined[h] = r.boot[h]
		for vm, at := range r.auto { // it is told what is protected
			if at == h && r.s.VMs[vm] != nil {
				delete(r.auto, vm)
			}
		}
	}
}

// words is what the hosts say that are on and can be reached. They say the truth.
func (r *room) words(vm haven.VMID) (all []Absence) {
	for _, h := range r.hosts() {
		if r.boot[h] != "" && r.runs[vm] != h && r.chance(90, "answers") {
			all = append(all, not(h, r.boot[h]))
		}
	}
	return all
}

func (r *room) hosts() []haven.HostID { return []haven.HostID{"a", "b", "c", "d"} }

// start is what an agent does with an order: it asks the master whether it stands, as
// agent.Confirm answers, and calls the VM manager.
func (r *room) start(o haven.Order) {
	vm := r.s.VMs[o.VM]
	if r.boot[o.Target] != o.TargetBoot || vm == nil || vm.Phase != PhaseOrdered || vm.Order.ID != o.ID || vm.Epoch != o.Epoch ||
		vm.Owner != o.Target || vm.OwnerBoot != o.TargetBoot || r.s.Hosts[o.Target].HasProof() {
		return
	}
	if at := r.runs[o.VM]; at != "" && at != o.Target {
		r.t.Fatalf("P1: VM %s runs on %s and was started on %s by order %s", o.VM, at, o.Target, o.ID)
	}
	r.runs[o.VM] = o.Target
	r.starts["all"]++
	if r.s.Generation > 1 {
		r.starts["after a restore"]++
	}
	_ = r.try(report(o.VM, o.Epoch, o.Target, o.TargetBoot, haven.OrderStarted))
}

func (r *room) step() {
	h := rapid.SampledFrom(r.hosts()).Draw(r.t, "host")
	vm := rapid.SampledFrom([]haven.VMID{vm1, vm2}).Draw(r.t, "VM")
	switch rapid.IntRange(0, 14).Draw(r.t, "happens") {
	case 0:
		if r.chance(50, "power") {
			r.turnOff(h)
		} else if r.boot[h] == "" {
			r.turnOn(h)
		}
	case 1, 2, 3:
		for _, h := range r.hosts() {
			if r.chance(80, "reports") {
				r.register(h)
			}
		}
	case 4: // a live migration by hand
		if at := r.runs[vm]; at != "" && r.boot[h] != "" && r.joined[h] == r.boot[h] && at != h {
			if r.runs[vm] = h; r.auto[vm] == at {
				r.auto[vm] = h // Haven has no part in this one: whoever moves it sees to that
			}
			r.moved++
		}
	case 5: // the BMCs, which say the truth
		for _, h := range r.hosts() {
			r.proveDead(h)
		}
	case 6: // the master follows a VM
		if at := r.runs[vm]; at != "" && r.s.VMs[vm] != nil {
			_ = r.try(MoveVM{VM: vm, Epoch: r.s.VMs[vm].Epoch, Host: at, Boot: r.boot[at], Absent: r.words(vm)})
		}
	case 7: // its owner says that it is gone
		if v := r.s.VMs[vm]; v != nil && v.Phase == PhaseOwned && r.boot[v.Owner] == v.OwnerBoot && r.runs[vm] != v.Owner {
			_ = r.try(FreeVM{VM: vm, Epoch: v.Epoch, Host: v.Owner, Boot: v.OwnerBoot, At: stamp})
		}
	case 8:
		for _, h := range r.hosts() {
			r.order(h, vm)
		}
	case 9, 10, 11:
		r.settle()
	case 12:
		for _, o := range r.orders {
			if r.chance(30, "arrives") {
				r.start(o)
			}
		}
	case 13:
		r.unprotect(vm)
	case 14:
		r.protect(vm)
	}
}

// settle is what a cluster does that is left alone for a while.
func (r *room) settle() {
	for _, h := range r.hosts() {
		r.register(h)
		r.proveDead(h)
	}
	for _, vm := range []haven.VMID{vm1, vm2} {
		if v, at := r.s.VMs[vm], r.runs[vm]; v == nil {
			continue
		} else if at != "" && at != v.Owner {
			_ = r.try(MoveVM{VM: vm, Epoch: v.Epoch, Host: at, Boot: r.boot[at], Absent: r.words(vm)})
		} else if at == "" && v.Phase == PhaseOwned && r.boot[v.Owner] == v.OwnerBoot {
			_ = r.try(FreeVM{VM: vm, Epoch: v.Epoch, Host: v.Owner, Boot: v.OwnerBoot, At: stamp})
		} else if v.GaveUp != nil && r.auto[vm] == "" { // an operator looked whether its old host would start it
			_ = r.try(RetryVM{VM: vm, Epoch: v.Epoch, By: "op", At: stamp})
		}
		for _, h := range r.hosts() {
			r.order(h, vm)
		}
	}
	for _, o := range r.orders {
		if r.chance(70, "arrives") {
			r.start(o)
		}
	}
}

func (r *room) proveDead(h haven.HostID) {
	known := r.s.Hosts[h]
	if known == nil || r.boot[h] != "" || known.HasProof() {
		return
	}
	r.troubles++
	id := haven.IncidentID(fmt.Sprintf("i%d", r.troubles))
	_ = r.try(OpenIncident{ID: id, Host: h, Boot: known.Boot, Entry: line("opened")})
	_ = r.try(ProveDead{ID: id, Entry: line("off"), Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: h, Boot: known.Boot, By: "m", At: stamp}})
}

// order has a VM started on a host, if the ledger lets it.
func (r *room) order(h haven.HostID, vm haven.VMID) {
	v := r.s.VMs[vm]
	if v == nil {
		return
	}
	o := order(vm, v.Epoch+1, h, r.last[h], r.words(vm)...)
	o.Order.Term.Generation = r.s.Generation
	if r.try(o) != nil {
		return
	}
	if at := r.runs[vm]; at != "" {
		r.t.Fatalf("P1: order %s was committed while the VM runs on %s", o.Order.ID, at)
	}
	r.orders = append(r.orders, o.Order)
}

// TestRestoreNeverTwice (P1): copies of the ledger are restored at any time, with the
// present ledger at hand or lost, after VMs moved, hosts booted, joined and died, and while
// orders are on their way. Whatever follows, no VM is started while it runs.
func TestRestoreNeverTwice(t *testing.T) {
	race.Skip(t)
	seen := map[string]int{}
	property.Check(t, func(t *rapid.T) {
		r := &room{
			t: t, s: New(""), seen: 1, starts: seen,
			boot: map[haven.HostID]haven.BootID{}, last: map[haven.HostID]haven.BootID{}, joined: map[haven.HostID]haven.BootID{}, runs: map[haven.VMID]haven.HostID{}, auto: map[haven.VMID]haven.HostID{},
		}
		_ = r.try(Found{Cluster: "c", Generation: 1, By: "op", At: stamp})
		for _, h := range r.hosts() {
			r.turnOn(h)
		}
		for _, h := range []haven.HostID{"a", "b", "c"} { // d joins some day
			r.register(h)
		}
		r.runs[vm1], r.runs[vm2] = "a", "b"
		_ = r.try(protect(vm1, "a", r.boot["a"]))
		_ = r.try(protect(vm2, "b", r.boot["b"]))
		copies := [][]byte{snapshotBytes(t, r.s)}
		for range rapid.IntRange(15, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 15).Draw(t, "backup") {
			case 0:
				copies, r.moved = append(copies, snapshotBytes(t, r.s)), 0
			case 1:
				r.restore(rapid.SampledFrom(copies).Draw(t, "copy"))
			default:
				r.step()
			}
		}
	}, func(lacks property.Lacks) {
		if !testing.Short() && (seen["after a restore"] < 20 || seen["restored after VMs moved"] < 20) {
			lacks("too little happened: %v", seen)
		}
	})
	t.Log(seen)
}

func (r *room) restore(old []byte) {
	how := Renewal{By: "ann", At: stamp, HighestGeneration: r.seen, Configured: map[haven.HostID]haven.Role{}}
	for _, h := range r.hosts() {
		how.Configured[h] = haven.RoleHypervisor
	}
	switch rapid.IntRange(0, 2).Draw(r.t, "the present ledger") {
	case 0: // all voters were lost, and a new cluster was begun
		how.CurrentLedger = New("")
	case 1: // it is the copy: the survivor of a quorum that was lost
		old = snapshotBytes(r.t, r.s)
	default:
		how.CurrentLedger = copyOf(r.s)
	}
	_, s, err := Renew(old, how)
	if err != nil {
		r.t.Fatal(err)
	}
	r.s, r.seen = s, s.Generation
	if r.moved > 0 {
		r.starts["restored after VMs moved"]++
	}
}
