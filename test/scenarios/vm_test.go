//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestVMsInTrouble: VMs fail, one after the other, and their hosts do not. What is
// done to each is what its policy says; no host is fenced, and a VM beside them runs
// on (P1, P4, P7).
func TestVMsInTrouble(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{detection: "flap_count: 16", more: "response: {guest_hung: {silence: 10s}}"})
	home := s.slave()
	bystander := s.guest(home, lab.GuestConfig{Name: "bystander", Slow: true, Thick: true})
	s.protectedAnywhere(bystander)
	for _, trouble := range []struct {
		name string
		run  func(*site, *lab.Host)
	}{
		{"killed", (*site).killedVM},
		{"killed again and again", (*site).crashLoop},
		{"paused", (*site).pausedVMs},
		{"hung", (*site).hungGuests},
	} {
		t.Run(trouble.name, func(t *testing.T) {
			here := *s
			here.t = t
			trouble.run(&here, home)
		})
	}
	s.noPowerCommands()
	s.once(1, bystander)
}

// kill ends a guest's QEMU, as a crash would.
func (s *site) kill(g *lab.Guest) time.Time {
	s.t.Helper()
	pids := processes(g)
	if len(pids) != 1 {
		s.t.Fatalf("%s has the processes %v", g.Name, pids)
	}
	s.ok(syscall.Kill(pids[0], syscall.SIGKILL))
	return time.Now()
}

// fell says whether a host was not healthy for a moment: then a VM goes elsewhere at once.
func (s *site) fell(h *lab.Host, since time.Time) bool {
	s.t.Helper()
	all := ask(s, 10*time.Second, "/v1/hosts/"+h.Name+"/decisions", "the decisions", func([]client.Decision) bool { return true })
	i := slices.IndexFunc(all, func(d client.Decision) bool { return d.At.After(since) && d.To != haven.VerdictHealthy })
	if i >= 0 {
		s.t.Logf("%s was %s meanwhile: %s", h.Name, all[i].To, all[i].Why)
	}
	return i >= 0
}

// killedVM: a QEMU that is killed is started again where it was.
func (s *site) killedVM(home *lab.Host) {
	begun := time.Now()
	g := s.guest(home, lab.GuestConfig{Name: "killed", Thick: true})
	s.t.Logf("made and started by hand, it wrote after %s", time.Since(begun).Round(time.Millisecond))
	s.neverTwice(g)
	s.protectedAnywhere(g)
	before := s.nonce(g)
	s.whole() // a host that is suspected at that moment is not started on
	killed := s.kill(g)
	w := s.elsewhere(time.Minute, g, before)
	s.t.Logf("killed, and wrote again after %s", w.At.Sub(killed).Round(time.Millisecond))
	v := s.vm(10*time.Second, g, "owned", func(v client.VM) bool { return v.Phase == "owned" })
	if string(v.Owner) != home.Name && !s.fell(home, killed) {
		s.t.Errorf("it ran on %s, and was started on %s", home.Name, v.Owner)
	}
	s.once(2, g)
}

// crashLoop: a VM whose QEMU dies after each start is started in place as often as
// its policy says, then elsewhere, and then after pauses of which the cluster tells.
func (s *site) crashLoop(home *lab.Host) {
	g := s.guest(home, lab.GuestConfig{Name: "crashes", Slow: true, Thick: true, Metadata: policy(`restarts-in-place="2"`)})
	s.neverTwice(g)
	s.protectedAnywhere(g)
	var on []string
	begun, epoch := time.Now(), haven.Epoch(0)
	for range 5 {
		v := s.vm(2*time.Minute, g, "started once more", func(v client.VM) bool {
			return v.Phase == "owned" && v.State == haven.VMRunning && v.Epoch > epoch
		})
		on, epoch = append(on, string(v.Owner)), v.Epoch
		if len(on) < 5 {
			s.whole()
			s.kill(g)
		}
		if len(on) == 4 {
			v = s.vm(30*time.Second, g, "waiting for its next start", func(v client.VM) bool { return v.Hold.Reason == haven.HoldCrashes })
			s.t.Logf("after %d ends: %s", len(on), v.Hold.Detail)
		}
	}
	s.t.Logf("it ran on %v", on)
	inPlace := slices.Equal(on[:3], []string{home.Name, home.Name, home.Name}) && on[3] != home.Name
	if !inPlace && !s.fell(home, begun) {
		s.t.Errorf("it ran on %v, want three times %s, and then another", on, home.Name)
	}
}

// pausedVMs: a storage without space pauses VMs. One is only told of, one goes on when
// there is space, one is started elsewhere; and one that its user paused stays so.
func (s *site) pausedVMs(home *lab.Host) {
	thin := func(name string) *lab.Guest {
		return s.guest(home, lab.GuestConfig{Name: name, Slow: true, Metadata: policy(fmt.Sprintf(`io-error="%s"`, name))})
	}
	report, resume, restart := thin("report"), thin("resume"), thin("restart")
	users := s.guest(home, lab.GuestConfig{Name: "suspended", Slow: true, Metadata: policy(`io-error="restart" heartbeat="restart"`)})
	all := []*lab.Guest{report, resume, restart, users}
	s.neverTwice(all...)
	s.protectedAnywhere(all...)
	before := s.nonce(restart)
	_, err := home.Virsh(s.t.Context(), "suspend", users.Name)
	s.ok(err)

	s.ok(home.Storage(s.t.Context(), lab.StorageNoSpace))
	held := func(v client.VM) bool { return v.Hold.Reason == haven.HoldIOError }
	v := s.vm(time.Minute, report, "held", held)
	s.t.Logf("%s: %s", v.Hold.Reason, v.Hold.Detail)
	s.vm(time.Minute, resume, "held", held)
	s.elsewhere(2*time.Minute, restart, before)
	if v := s.vm(time.Minute, restart, "running", func(v client.VM) bool { return v.Phase == "owned" }); string(v.Owner) == home.Name {
		s.t.Errorf("restart was started on %s, whose storage has no space", v.Owner)
	}
	s.ok(home.Storage(s.t.Context(), lab.StorageOK))
	v = s.vm(3*time.Minute, resume, "going on", func(v client.VM) bool { return v.State == haven.VMRunning && v.Hold.Reason == "" })
	s.t.Logf("resume went on after %d treatments", len(v.Remediations))

	// Nobody touched the others. Their users let them go on.
	for _, g := range []*lab.Guest{report, users} {
		if v := s.vm(30*time.Second, g, "paused", func(v client.VM) bool { return v.State == haven.VMPaused }); len(v.Remediations) > 0 {
			s.t.Errorf("P4: %s is %s, treated %v", g.Name, v.State, v.Remediations)
		}
		_, err := home.Virsh(s.t.Context(), "resume", g.Name)
		s.ok(err)
	}
	s.settled(time.Minute)
	s.once(1, report, resume, users)
	s.once(2, restart)
}

// hungGuests: the kernel of a guest hangs, and it is reset. A guest whose agent alone
// hangs still writes, and is left alone (P4).
func (s *site) hungGuests(home *lab.Host) {
	linux := func(name, address string) *lab.Guest {
		return s.guest(home, lab.GuestConfig{Name: name, Metadata: policy(`heartbeat="reset"`), Linux: &lab.Linux{Address: address}})
	}
	panics, stalls := linux("panics", "10.80.0.11"), linux("stalls", "10.80.0.12")
	s.protectedAnywhere(panics, stalls)
	for _, g := range []*lab.Guest{panics, stalls} {
		s.eventually(2*time.Minute, "a guest agent in "+g.Name+" that its host heard", func() bool {
			log, err := os.ReadFile(filepath.Join(s.lab.Dir(), "hosts", home.Name, "log/havend.log"))
			return err == nil && regexp.MustCompile("the guest agent responds.*"+g.UUID).Match(log)
		})
	}
	before := s.nonce(panics)
	s.inGuest(home, stalls, "kill -STOP $(pidof qemu-ga)")
	s.inGuest(home, panics, "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger")
	hung := time.Now()
	w := s.elsewhere(3*time.Minute, panics, before)
	s.t.Logf("hung, and wrote again after %s", w.At.Sub(hung).Round(time.Millisecond))
	v := s.vm(time.Minute, panics, "reset", func(v client.VM) bool { return len(v.Remediations) == 1 && v.Remediations[0].Result == "done" })
	if v.Remediations[0].Do != "reset" || v.Epoch != 1 {
		s.t.Errorf("it was treated by %+v, epoch %d", v.Remediations, v.Epoch)
	}
	s.once(2, panics)
	s.once(1, stalls)
}

// inGuest has a guest's agent run a command a moment later.
func (s *site) inGuest(h *lab.Host, g *lab.Guest, command string) {
	s.t.Helper()
	_, err := h.Virsh(s.t.Context(), "qemu-agent-command", g.Name,
		fmt.Sprintf(`{"execute": "guest-exec", "arguments": {"path": "/bin/sh", "arg": ["-c", "sleep 1; %s"]}}`, command))
	s.ok(err)
}
