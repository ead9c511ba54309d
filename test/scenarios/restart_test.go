//go:build lab

package scenarios

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// policy is a haven element for a VM's metadata.
func policy(attributes string, children ...string) string {
	return fmt.Sprintf(`<haven:haven xmlns:haven="https://github.com/haven-ha/haven/xmlns/policy/1" %s>%s</haven:haven>`, attributes, strings.Join(children, ""))
}

// vm is what the cluster tells of a guest.
func (s *site) vm(limit time.Duration, g *lab.Guest, what string, ok func(client.VM) bool, but ...*lab.Host) client.VM {
	s.t.Helper()
	var found client.VM
	ask(s, limit, "/v1/vms", g.Name+" "+what, func(vms []client.VM) bool {
		i := slices.IndexFunc(vms, func(v client.VM) bool { return string(v.VM) == g.UUID })
		if i < 0 {
			return false
		}
		found = vms[i]
		return ok(found)
	}, but...)
	return found
}

// gate lets a test hold starts of VMs half-way: their emulator waits on a host for
// as long as its gate is shut.
type gate struct{ s *site }

const gateEmulator = lab.HostConfigDir + "/gated-qemu"

func (s *site) gate() gate {
	s.t.Helper()
	for _, h := range s.lab.Hosts() {
		s.ok(os.WriteFile(filepath.Join(h.ConfigDir, "gated-qemu"), []byte(`#!/bin/sh
case "$*" in *"-uuid "*) while [ -e `+lab.HostConfigDir+`/gate ]; do sleep 0.05; done ;; esac
exec /usr/bin/qemu-system-x86_64 "$@"
`), 0o755))
	}
	return gate{s}
}

func (g gate) shut(hosts ...*lab.Host) {
	g.s.t.Helper()
	for _, h := range hosts {
		g.s.ok(os.WriteFile(filepath.Join(h.ConfigDir, "gate"), nil, 0o600))
	}
}

func (g gate) open(hosts ...*lab.Host) {
	g.s.t.Helper()
	for _, h := range hosts {
		g.s.ok(os.Remove(filepath.Join(h.ConfigDir, "gate")))
	}
}

const brokenEmulator = lab.HostConfigDir + "/broken-qemu"

// breakEmulator makes an emulator that begins no VM on one host, and does on the others.
func (s *site) breakEmulator(on *lab.Host) {
	s.t.Helper()
	for _, h := range s.lab.Hosts() {
		script := "#!/bin/sh\n"
		if h == on {
			script += `case "$*" in *"-uuid "*) echo "it is broken here" >&2; exit 1 ;; esac` + "\n"
		}
		s.ok(os.WriteFile(filepath.Join(h.ConfigDir, "broken-qemu"), []byte(script+`exec /usr/bin/qemu-system-x86_64 "$@"`+"\n"), 0o755))
	}
}

// but are all hosts except some.
func (s *site) but(some ...*lab.Host) []*lab.Host {
	return slices.DeleteFunc(slices.Clone(s.lab.Hosts()), func(h *lab.Host) bool { return slices.Contains(some, h) })
}

// TestWholeHost: a host with 20 guests loses its power. They start by priority, and
// nobody before the one that it waits for; each runs once (P1).
func TestWholeHost(t *testing.T) {
	s := newSite(t, options{})
	victim := s.slave()
	var guests []*lab.Guest
	rank := map[string]int{}
	for i, p := range haven.Priorities()[:5] {
		for n := range 3 {
			name := fmt.Sprintf("%s-%d", p, n)
			rank[name] = i
			guests = append(guests, s.guest(victim, lab.GuestConfig{Name: name, Slow: true, Metadata: policy(fmt.Sprintf(`priority="%s"`, p))}))
		}
	}
	// A chain, the last of which is wanted most: it lifts those that it waits for.
	chain := []string{"chain-1", "chain-2", "chain-3", "chain-4", "chain-5"}
	for i, name := range chain {
		element := policy(`priority="medium"`)
		if i > 0 {
			element = policy(`priority="medium"`, fmt.Sprintf(`<haven:start-after vm="%s" ready="running" timeout="60"/>`, chain[i-1]))
		}
		guests = append(guests, s.guest(victim, lab.GuestConfig{Name: name, Slow: true, Metadata: element}))
	}
	s.protected(victim, guests...)
	before := map[*lab.Guest]uint32{}
	for _, g := range guests {
		before[g] = s.nonce(g)
	}
	cut := time.Now()
	s.ok(victim.CutPower(t.Context()))
	var last time.Time
	for _, g := range guests {
		if w := s.elsewhere(3*time.Minute, g, before[g]); w.At.After(last) {
			last = w.At
		}
	}
	s.settled(time.Minute, victim)
	s.once(2, guests...)
	in := s.incident(victim, victim)
	vms := map[string]client.IncidentVM{}
	for _, vm := range in.VMs {
		vms[vm.Name] = vm
	}
	slices.SortFunc(in.VMs, func(x, y client.IncidentVM) int { return x.OrderedAt.Compare(y.OrderedAt) })
	for _, vm := range in.VMs {
		t.Logf("%-12s ordered %6s, running %6s after the cut", vm.Name, vm.OrderedAt.Sub(cut).Round(time.Millisecond), vm.ReportedAt.Sub(cut).Round(time.Millisecond))
	}
	t.Logf("the last of %d guests was seen writing %s after the cut", len(guests), last.Sub(cut).Round(time.Millisecond))
	if len(vms) != len(guests) {
		t.Errorf("the incident tells of %d VMs, want %d", len(vms), len(guests))
	}
	for x, rx := range rank {
		for y, ry := range rank {
			if rx < ry && vms[x].OrderedAt.After(vms[y].OrderedAt) {
				t.Errorf("%s was ordered after %s", x, y)
			}
		}
	}
	for i := range chain[1:] {
		if first, next := vms[chain[i]], vms[chain[i+1]]; next.OrderedAt.Before(first.ReportedAt) {
			t.Errorf("%s was ordered %s before %s ran", next.Name, first.ReportedAt.Sub(next.OrderedAt), first.Name)
		}
	}
}

// voters waits until these hosts vote, and nobody else.
func (s *site) voters(hosts ...*lab.Host) {
	s.t.Helper()
	s.votes(2*time.Minute, "the votes of the living hosts", func(voters []string) bool {
		return len(voters) == len(hosts) && !slices.ContainsFunc(hosts, func(h *lab.Host) bool { return !slices.Contains(voters, h.Name) })
	})
}

// hostMemory is what a host has, in MiB.
func (s *site) hostMemory(h *lab.Host) int {
	s.t.Helper()
	var mib int
	out, err := h.Exec(s.t.Context(), "sh", "-c", "awk '/^MemTotal/ {print int($2/1024)}' /proc/meminfo")
	s.ok(err)
	_, err = fmt.Sscan(out, &mib)
	s.ok(err)
	return mib
}

// TestMemoryQueue: there is room for some of the guests only. The others wait, and
// start as soon as another host is there (P7).
func TestMemoryQueue(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{hosts: 4})
	victim := s.slave()
	spare := s.but(victim, s.master())[0]
	s.ok(spare.CutPower(t.Context()))
	s.verdict(time.Minute, spare, haven.VerdictDead, spare)
	// Two fit on a host, and there is room for one more than run.
	others := s.but(victim, spare)
	size := s.hostMemory(victim) * 2 / 5
	large := func(h *lab.Host, name string) *lab.Guest {
		return s.guest(h, lab.GuestConfig{Name: name, Slow: true, MemoryMiB: size})
	}
	lost := []*lab.Guest{large(victim, "a"), large(victim, "b")}
	s.protectedAnywhere(append(slices.Clone(lost), large(others[0], "c"), large(others[0], "d"), large(others[1], "e"))...)
	before := map[*lab.Guest]uint32{lost[0]: s.nonce(lost[0]), lost[1]: s.nonce(lost[1])}
	s.voters(append(others, victim)...) // with the spare among four of them the second cut would cost the quorum
	s.ok(victim.CutPower(t.Context()))
	held := ask(s, time.Minute, "/v1/vms", "one guest that runs and one without room", func(vms []client.VM) bool {
		waits, runs := 0, 0
		for _, v := range vms {
			if v.Name != "a" && v.Name != "b" {
				continue
			}
			if v.Hold.Reason == haven.HoldCapacity {
				waits++
			}
			if v.Phase == "owned" && v.State == haven.VMRunning {
				runs++
			}
		}
		return waits == 1 && runs == 1
	}, victim, spare)
	for _, v := range held {
		if v.Hold.Reason != "" {
			t.Logf("%s: %s: %s", v.Name, v.Hold.Reason, v.Hold.Detail)
		}
	}
	on := time.Now()
	s.ok(spare.PowerOn(t.Context()))
	for g, nonce := range before {
		s.elsewhere(2*time.Minute, g, nonce)
	}
	t.Logf("all run %s after the power-on of another host", time.Since(on).Round(time.Millisecond))
	s.settled(time.Minute, victim)
	s.once(2, lost...)
}

// protectedAnywhere waits until guests are protected and run.
func (s *site) protectedAnywhere(guests ...*lab.Guest) {
	s.t.Helper()
	for _, g := range guests {
		s.vm(30*time.Second, g, "protected", func(v client.VM) bool { return v.Protected && v.Phase == "owned" && v.Desired == "running" })
	}
}

// TestStartTroubles: what keeps a guest from starting, one after the other, each on
// the death of the same host.
func TestStartTroubles(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim := s.slave()
	others := s.but(victim)
	gate := s.gate()

	// Kept apart, and only two hosts are left for three.
	var apart []*lab.Guest
	for i, h := range s.lab.Hosts() {
		apart = append(apart, s.guest(h, lab.GuestConfig{
			Name: fmt.Sprintf("apart-%d", i), Slow: true, Metadata: policy("", `<haven:group name="web" rule="keep-apart" strength="strict"/>`),
		}))
	}
	// A bridge that one of the two candidates lacks, and it is the preferred one.
	lacks, has := others[0], others[1]
	for _, h := range []*lab.Host{victim, has} {
		_, err := h.Exec(t.Context(), "ip", "link", "add", "br-guest", "type", "bridge")
		s.ok(err)
	}
	bridged := s.guest(victim, lab.GuestConfig{
		Name: "bridged", Slow: true, Metadata: policy("", fmt.Sprintf(`<haven:prefer host="%s"/>`, lacks.Name)),
		Devices: `<interface type='bridge'><source bridge='br-guest'/><model type='virtio'/></interface>`,
	})
	// An emulator that does not work on the preferred one, which nobody knows beforehand.
	s.breakEmulator(lacks)
	broken := s.guest(victim, lab.GuestConfig{
		Name: "broken", Slow: true, Emulator: brokenEmulator, Metadata: policy("", fmt.Sprintf(`<haven:prefer host="%s"/>`, lacks.Name)),
	})
	// A disk that somebody else holds locked when it is to start.
	locked := s.guest(victim, lab.GuestConfig{Name: "locked", Slow: true, Emulator: gateEmulator})
	s.protectedAnywhere(append(slices.Clone(apart), bridged, broken, locked)...)
	before := map[*lab.Guest]uint32{bridged: s.nonce(bridged), broken: s.nonce(broken), locked: s.nonce(locked)}

	gate.shut(others...)
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, bridged, before[bridged])
	v := s.vm(10*time.Second, bridged, "running where its network is", func(v client.VM) bool { return v.Phase == "owned" }, victim)
	if string(v.Owner) != has.Name {
		t.Errorf("bridged runs on %s, want %s", v.Owner, has.Name)
	}
	s.elsewhere(time.Minute, broken, before[broken])
	v = s.vm(10*time.Second, broken, "running after a start that failed", func(v client.VM) bool { return v.Phase == "owned" && v.Epoch > 2 }, victim)
	if string(v.Owner) != has.Name {
		t.Errorf("broken runs on %s, want %s", v.Owner, has.Name)
	}

	// The start of the other one waits half-way. Its disk is locked, then it goes on.
	holder := s.vm(30*time.Second, locked, "under orders", func(v client.VM) bool { return v.Phase == "ordered" }, victim)
	target, err := s.lab.HostNamed(string(holder.Owner))
	s.ok(err)
	other := s.but(victim, target)[0]
	ctx, release := context.WithCancel(t.Context())
	defer release()
	released := make(chan struct{})
	go func() {
		defer close(released)
		_, _ = other.Exec(ctx, "qemu-system-x86_64", "-S", "-nodefaults", "-display", "none", "-machine", "accel=tcg",
			"-drive", "if=none,id=d,format=raw,file="+locked.DiskPath(), "-device", "virtio-blk-pci,drive=d")
	}()
	s.lockHeld(target, locked)
	gate.open(others...)
	refused := s.vm(time.Minute, locked, "refused for its lock", func(v client.VM) bool {
		return strings.Contains(strings.ToLower(v.Hold.Detail+v.Why), "lock")
	}, victim)
	t.Logf("locked: %s %s", refused.Hold.Reason, cmp.Or(refused.Hold.Detail, refused.Why))
	release()
	<-released
	s.elsewhere(30*time.Second, locked, before[locked])

	// The one that must be kept apart from the others still waits.
	gone := apart[slices.Index(s.lab.Hosts(), victim)]
	last := s.nonce(gone)
	waits := s.vm(30*time.Second, gone, "without a host", func(v client.VM) bool { return v.Hold.Reason == haven.HoldNoHost }, victim)
	t.Logf("apart: %s", waits.Hold.Detail)
	s.ok(victim.PowerOn(t.Context()))
	s.elsewhere(2*time.Minute, gone, last)
	s.settled(time.Minute)
	s.once(2, gone, bridged, broken, locked)
}

// lockHeld waits until a guest's disk cannot be opened for writing on a host.
func (s *site) lockHeld(h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	s.eventually(30*time.Second, "a lock on the disk of "+g.Name, func() bool {
		// QEMU marks what others may not do by locks on single bytes from 200 on.
		_, err := h.Exec(s.t.Context(), "python3", "-c", `
import fcntl, struct, sys
f = open(sys.argv[1], 'r+b')
held = fcntl.fcntl(f, fcntl.F_GETLK, struct.pack('hhqqi', fcntl.F_WRLCK, 0, 200, 10, 0))
sys.exit(struct.unpack('hhqqi', held)[0] == fcntl.F_UNLCK)`, g.DiskPath())
		return err == nil
	})
}

// TestUsersStop: what its user stopped stays stopped, however it was done and
// whatever becomes of its host (P4).
func TestUsersStop(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim := s.slave()
	guests := s.guests(victim, "destroyed", "shut-down", "running")
	s.ok(guests[0].Destroy(t.Context(), victim))
	_, err := victim.Virsh(t.Context(), "shutdown", guests[1].Name) // the guest itself obeys, or not
	s.ok(err)
	for _, g := range guests[:2] {
		s.vm(time.Minute, g, "stopped by its user", func(v client.VM) bool { return v.Desired == "stopped" })
	}
	before := s.nonce(guests[2])
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, guests[2], before)
	s.settled(time.Minute, victim)
	s.ok(victim.PowerOn(t.Context()))
	s.whole()
	s.settled(time.Minute)
	s.once(2, guests[2])
	for _, g := range guests[:2] {
		j, err := g.Journal()
		s.ok(err)
		if j.Boots != 1 || len(processes(g)) > 0 {
			t.Errorf("P4: %s was stopped by its user, and was booted %d times, processes %v", g.Name, j.Boots, processes(g))
		}
	}
}

// TestColdStart: all hosts lose their power, and come back. Each guest is started
// once, by the host that ran it last (P1, P7).
func TestColdStart(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	var guests []*lab.Guest
	home := map[*lab.Guest]string{}
	for _, h := range s.lab.Hosts() {
		g := s.guest(h, lab.GuestConfig{Name: "on-" + h.Name, Slow: true})
		_, err := h.Virsh(t.Context(), "autostart", g.Name)
		s.ok(err)
		home[g], guests = h.Name, append(guests, g)
	}
	s.protectedAnywhere(guests...)
	for _, h := range s.lab.Hosts() {
		s.eventually(30*time.Second, "autostart taken over on "+h.Name, func() bool {
			out, err := h.Virsh(t.Context(), "dominfo", "on-"+h.Name)
			return err == nil && autostartOff.MatchString(out)
		})
	}
	before := map[*lab.Guest]uint32{}
	for _, g := range guests {
		before[g] = s.nonce(g)
	}
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.CutPower(t.Context()) }))
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.PowerOn(t.Context()) }))
	for _, g := range guests {
		s.elsewhere(3*time.Minute, g, before[g])
	}
	s.settled(time.Minute)
	s.once(2, guests...)
	for _, g := range guests {
		if v := s.vm(10*time.Second, g, "owned", func(v client.VM) bool { return v.Phase == "owned" }); string(v.Owner) != home[g] {
			t.Errorf("%s ran on %s, and was started on %s", g.Name, home[g], v.Owner)
		}
	}
}

// TestNeighbourWithoutLibvirtd: a host dies while libvirtd of another does not run. Its guest
// does not wait for that one, whose own guest runs on (P1, P4, P7).
func TestNeighbourWithoutLibvirtd(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim := s.slave()
	neighbour := s.but(victim)[0]
	lost := s.guest(victim, lab.GuestConfig{Name: "lost", Slow: true})
	stays := s.guest(neighbour, lab.GuestConfig{Name: "stays", Slow: true})
	s.neverTwice(lost, stays)
	s.protectedAnywhere(lost, stays)
	before := s.nonce(lost)
	s.ok(neighbour.Hold(t.Context(), "libvirtd"))
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(2*time.Minute, lost, before)
	s.ok(neighbour.Start(t.Context(), "libvirtd"))
	s.ok(neighbour.WaitReady(t.Context()))
	s.once(2, lost)
	s.once(1, stays)
}

// TestTargetDies: the host that was told to start the guests of a dead one dies
// too, in the middle of it (P1, P7).
func TestTargetDies(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{hosts: 5}) // two dead voters of five leave a quorum
	gate := s.gate()
	master := s.master()
	victim := s.slave()
	var guests []*lab.Guest
	for n := range 4 {
		guests = append(guests, s.guest(victim, lab.GuestConfig{Name: fmt.Sprintf("g%d", n), Slow: true, Emulator: gateEmulator}))
	}
	s.protectedAnywhere(guests...)
	before := map[*lab.Guest]uint32{}
	for _, g := range guests {
		before[g] = s.nonce(g)
	}
	gate.shut(s.but(victim)...)
	s.ok(victim.CutPower(t.Context()))
	var target *lab.Host
	ask(s, time.Minute, "/v1/vms", "an order to another host than the master's", func(vms []client.VM) bool {
		for _, v := range vms {
			if v.Phase == "ordered" && string(v.Owner) != master.Name {
				var err error
				target, err = s.lab.HostNamed(string(v.Owner))
				s.ok(err)
				return true
			}
		}
		return false
	}, victim)
	s.eventually(30*time.Second, "a start that is under way on "+target.Name, func() bool {
		out, err := target.Exec(t.Context(), "pgrep", "-fc", "gated-qemu.*-uuid")
		return err == nil && strings.TrimSpace(out) != "0"
	})
	s.ok(target.CutPower(t.Context()))
	gate.open(s.but(victim, target)...)
	for _, g := range guests {
		s.elsewhere(2*time.Minute, g, before[g])
	}
	s.settled(time.Minute, victim, target)
	s.once(2, guests...)
}

// TestHungStart: the VM manager of the target hangs in the middle of a start, and
// goes on two minutes later. Until then nobody knows what becomes of the guest, so
// nobody else starts it (P1, P8).
func TestHungStart(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	gate := s.gate()
	victim := s.slave()
	guest := s.guest(victim, lab.GuestConfig{Name: "g", Slow: true, Emulator: gateEmulator})
	s.protectedAnywhere(guest)
	before := s.nonce(guest)
	gate.shut(s.but(victim)...)
	s.ok(victim.CutPower(t.Context()))
	ordered := s.vm(time.Minute, guest, "under orders", func(v client.VM) bool { return v.Phase == "ordered" }, victim)
	target, err := s.lab.HostNamed(string(ordered.Owner))
	s.ok(err)
	s.eventually(30*time.Second, "the start of g to be under way", func() bool { return len(processes(guest)) > 0 })
	s.ok(target.Pause(t.Context(), "libvirtd"))
	gate.open(s.but(victim)...)
	hung := time.Now()
	for time.Since(hung) < 2*time.Minute {
		if v := s.vm(30*time.Second, guest, "told of", func(client.VM) bool { return true }, victim); string(v.Owner) != target.Name || v.Phase == "freed" {
			t.Fatalf("P1: while its start hangs on %s, g is %s on %s", target.Name, v.Phase, v.Owner)
		}
		select {
		case <-t.Context().Done():
			t.Fatal("out of time")
		case <-time.After(time.Second):
		}
	}
	s.ok(target.Resume(t.Context(), "libvirtd"))
	s.elsewhere(2*time.Minute, guest, before)
	s.settled(time.Minute, victim)
	s.once(2, guest)
}
