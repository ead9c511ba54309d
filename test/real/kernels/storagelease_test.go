//go:build kernels

package kernels

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestStorageLease runs the packages with a storage lease (decision 0044). Every case has one VM on Linux nfsd
// and one on Ganesha, and can run alone. In this order, each finds the VMs where the previous one has left them.
func TestStorageLease(t *testing.T) {
	s := newSite(t)
	for _, c := range []struct {
		name   string
		kernel string // of the victim
		master bool   // the victim is the master
		run    func(*testing.T)
	}{
		{"ShortCut", "6.1", false, s.cutShortly},
		{"Upgrade", "6.1", false, s.upgrade},
		{"DeadAgentAndNASReboot", "6.1", true, s.killAgentAndRebootNAS},
		{"KilledQEMU", "6.1", false, s.killDuringCut},
		{"SwitchReboot", "6.12", false, s.rebootSwitch},
		{"BusyHost", "6.12", false, s.starve},
		{"DeadAgentAndNASReboot", "6.12", false, s.killAgentAndRebootNAS},
		{"Upgrade", "6.12", true, s.upgrade},
		{"FirewallFlush", "6.12", true, s.flushDuringCut},
		{"FenceOpen", "6.1", false, s.openGate},
		{"PulledPlug", "6.1", false, s.pullPlug},
		{"KilledQEMU", "6.12", false, s.killDuringCut},
		{"OpenedAfterProof", "6.1", false, s.openAfterProof},
		{"PulledPlug", "6.12", true, s.pullPlug},
		{"Removal", "6.1", false, s.removePackages},
	} {
		passed := t.Run(c.name+"-"+c.kernel, func(t *testing.T) {
			s.begin(t, c.kernel, c.master)
			c.run(t)
		})
		if !passed {
			t.FailNow() // The site is in an unknown state.
		}
	}
	if s.victim == nil {
		t.Error("no case ran")
	}
}

// beyondProof is longer than the lease and its margin. After that time, a wrong revocation would have happened.
func (s *site) beyondProof() time.Duration { return s.term + 20*time.Second }

// cutShortly returns the cables as soon as the lease has expired, which leaves the master's margin.
func (s *site) cutShortly(t *testing.T) {
	boot := s.victim.bootID(t)
	cut := s.cutVictim(t)
	s.awaitClosedGate(t, cut)
	s.victim.setCables(t, "up", "mgmt", "storage")
	s.awaitResumption(t, boot)
	for _, vm := range s.vms {
		if vm.droppedAfter(cut) == 0 {
			t.Errorf("no frame of %s was dropped, so the lease has not expired", vm.name)
		}
	}
}

// rebootSwitch cuts every machine off, for longer than a proof would take.
func (s *site) rebootSwitch(t *testing.T) {
	boot, survivorBoot := s.victim.bootID(t), s.survivor.bootID(t)
	cut := s.setSwitch(t, "down", "mgmt", "storage")
	s.awaitClosedGate(t, cut)
	s.keepState(t, time.Until(cut.Add(s.beyondProof())))
	s.setSwitch(t, "up", "mgmt", "storage")
	s.awaitResumption(t, boot)
	s.checkNotProved(t, s.survivor, survivorBoot)
}

// starve takes the victim's CPU away for less than the lease's term. The lease must still be in force at the switch
// reboot that follows at once.
func (s *site) starve(t *testing.T) {
	const states = "journalctl -b -u havend -o cat | grep 'storage lease'"
	before := s.victim.run(t, states)
	s.victim.stall(t, 6*time.Second)
	s.awaitWrites(t)
	s.rebootSwitch(t)
	untilCut, _, _ := strings.Cut(strings.TrimPrefix(s.victim.run(t, states), before), "expired")
	if strings.Contains(untilCut, "none") {
		t.Errorf("%s has given its lease up:%s", s.victim.name, untilCut)
	}
}

// stall stops a machine's CPU for a while. Its clock goes on.
func (m *machine) stall(t *testing.T, length time.Duration) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	must.NoError(t, m.qemu.Process.Signal(syscall.SIGSTOP))
	time.Sleep(length)
	must.NoError(t, m.qemu.Process.Signal(syscall.SIGCONT))
}

// openGate returns only the storage after an outage, so that the VMs wait for a master until root opens the gate.
func (s *site) openGate(t *testing.T) {
	boot := s.victim.bootID(t)
	s.awaitClosedGate(t, s.setSwitch(t, "down", "mgmt", "storage"))
	back := s.setSwitch(t, "up", "storage")
	s.checkStatusShowsGate(t)
	for _, command := range []string{"haven fence open", "haven fence opne", "haven fence open h2"} {
		out, _, err := s.victim.exec(t.Context(), command+" </dev/null")
		t.Logf("%s: %v\n%s", command, err, out)
		if err == nil {
			t.Errorf("%s succeeded", command)
		}
	}
	s.checkSilentSince(t, back, 0)
	t.Logf("haven fence open:\n%s", s.victim.run(t, "haven fence open --yes"))
	s.awaitWrites(t)
	s.setSwitch(t, "up", "mgmt")
	s.awaitResumption(t, boot)
}

// upgrade checks that the lease does not expire for a moment: the taps share the gate's deadline, and drop no frame.
func (s *site) upgrade(t *testing.T) {
	boot, begun := s.victim.bootID(t), time.Now()
	const processes = "systemctl show -p MainPID --value havend haven-helper"
	old := strings.Fields(s.victim.run(t, processes))
	t.Log(s.victim.run(t, "dpkg -i /lab/newer/*.deb"))
	if now := strings.Fields(s.victim.run(t, processes)); now[0] == old[0] || now[1] == old[1] {
		t.Fatalf("the agent and the helper were not both restarted: processes %s, and before %s", now, old)
	}
	s.awaitResumption(t, boot)
	for _, vm := range s.vms {
		if n := vm.droppedAfter(begun); n > 0 {
			t.Errorf("%d frames of %s were dropped", n, vm.name)
		}
	}
}

// killAgentAndRebootNAS leaves the helper with neither an agent nor a store.
func (s *site) killAgentAndRebootNAS(t *testing.T) {
	boot, begun := s.victim.bootID(t), time.Now()
	const dropIn = "/run/systemd/system/havend.service.d"
	s.victim.run(t, `mkdir %s; printf '[Service]\nRestart=no\n' >%[1]s/down.conf; systemctl daemon-reload
		systemctl kill --signal=KILL havend`, dropIn)
	s.ganesha.kill()
	must.NoError(t, s.server.switchPower(false))
	s.keepState(t, s.beyondProof())
	s.ganesha.start(t)
	must.NoError(t, s.server.switchPower(true))
	s.server.await(t, "systemctl is-active nfs-server")
	s.awaitWrites(t)
	for _, vm := range s.vms {
		t.Logf("%d frames of %s were dropped", vm.droppedAfter(begun), vm.name)
	}
	s.victim.run(t, "test $(systemctl show -p MainPID --value havend) = 0; rm -r %s; systemctl daemon-reload; systemctl start havend", dropIn)
	s.awaitResumption(t, boot)
}

func (s *site) pullPlug(t *testing.T) {
	boot := s.victim.bootID(t)
	must.NoError(t, s.victim.switchPower(false))
	s.awaitFailover(t, boot, time.Now())
	s.checkRejoin(t, boot)
}

// killDuringCut plays the killed write of decision 0034, which lands on a host without the gate.
func (s *site) killDuringCut(t *testing.T) {
	boot := s.victim.bootID(t)
	cut := s.cutVictim(t)
	proved := s.awaitFailover(t, boot, cut)
	writes := s.oldWrites(t)
	s.killOldCopies(t)
	s.returnAfterProof(t, proved, writes)
	s.checkRejoin(t, boot)
}

// openAfterProof ignores the warning of "haven fence open". The killed writes then land, which shows
// that the gate is what stops them in the other cases, and that those would notice them.
func (s *site) openAfterProof(t *testing.T) {
	boot := s.victim.bootID(t)
	s.awaitFailover(t, boot, s.cutVictim(t))
	writes := s.oldWrites(t)
	s.killOldCopies(t)
	s.victim.setCables(t, "up", "storage")
	s.victim.run(t, "haven fence open --yes")
	for i, vm := range s.vms {
		must.Retry(t, patience, retryEvery, "the killed write of "+vm.name, func() error {
			if vm.writesOf(t, vm.boot-1) == writes[i] {
				return errors.New("the image is unchanged")
			}
			return nil
		})
	}
	s.returnManagement(t)
	// The old libvirt also takes the images from QEMU's user, so the new copies get I/O errors.
	t.Log("the image belongs to", s.server.run(t, "stat -c %%U /srv/%s", s.vms[1].disk))
	s.rejoin(t, boot)
	s.replaceVMs(t)
}

func (s *site) killOldCopies(t *testing.T) {
	t.Helper()
	for _, vm := range s.vms {
		s.victim.run(t, "kill -KILL $(</run/libvirt/qemu/%s.pid)", vm.name)
	}
}

func (s *site) checkStatusShowsGate(t *testing.T) {
	t.Helper()
	status := s.victim.run(t, "haven status || true")
	t.Logf("haven status on %s:\n%s", s.victim.name, status)
	if !strings.Contains(status, "haven fence open") {
		t.Error("the status does not say how to open the gate")
	}
}

// flushDuringCut leaves the old copies running, so that they go on sending frames. An unprotected VM on a
// local disk must not notice the lease, and must be shut down before the reset.
func (s *site) flushDuringCut(t *testing.T) {
	boot, unprotected := s.victim.bootID(t), s.startLocalVM(t)
	s.victim.run(t, "nft add table inet lab")
	cut := s.cutVictim(t)
	s.awaitClosedGate(t, cut)
	s.victim.run(t, `nft flush ruleset; rules=$(nft list ruleset); test -z "$rules"`)
	proved := s.awaitFailover(t, boot, cut)
	writes := s.oldWrites(t)
	s.checkStatusShowsGate(t)
	for _, vm := range s.vms {
		sent := vm.framesAtTap(t, s.victim)
		must.Retry(t, patience, retryEvery, "a frame of the old copy of "+vm.name, func() error {
			if vm.framesAtTap(t, s.victim) == sent {
				return errors.New("its tap has received none")
			}
			return nil
		})
	}
	unprotected.awaitWrite(t, time.Now())
	s.returnAfterProof(t, proved, writes)
	if n := unprotected.droppedAfter(cut); n > 0 {
		t.Errorf("%d frames of the unprotected VM were dropped", n)
	}
	if !unprotected.lastFrame(t).stopping {
		t.Error("the unprotected VM was not shut down")
	}
	s.checkRejoin(t, boot)
}

// removePackages removes Haven from all hosts as the guide says, with one running VM on each.
func (s *site) removePackages(t *testing.T) {
	t.Log(s.victim.run(t, "haven vm migrate %s %s --when-possible --wait", s.vms[0].name, s.survivor.name))
	s.awaitWrites(t)
	s.awaitLease(t, s.survivor)
	for _, h := range s.hosts {
		if filters := h.filters(t); !strings.Contains(filters, "cgroup_skb") || !strings.Contains(filters, "sched_cls") {
			t.Fatalf("%s should have the gate and a tap's filter, but has:\n%s", h.name, filters)
		}
	}
	s.victim.run(t, "haven disarm --reason 'removing Haven'")
	runOnAll(t, s.hosts, "systemctl stop havend")
	s.stopWitness()
	for _, h := range s.hosts {
		t.Log(h.run(t, "haven reset --force --yes; dpkg --purge haven haven-cli"))
	}
	for _, h := range s.hosts {
		if filters := h.filters(t); filters != "" {
			t.Errorf("%s still has:\n%s", h.name, filters)
		}
		if pins := h.run(t, "find /sys/fs/bpf -ipath '*haven*'"); pins != "" {
			t.Errorf("%s still has %s", h.name, pins)
		}
	}
	s.awaitWrites(t)
}

// filters lists the eBPF programs for packets that the kernel has loaded, except those of systemd.
func (m *machine) filters(t *testing.T) string {
	t.Helper()
	var found []string
	for line := range strings.Lines(m.run(t, "bpftool prog show")) {
		forPackets := strings.Contains(line, " cgroup_skb ") || strings.Contains(line, " sched_cls ")
		if forPackets && !strings.Contains(line, " name sd_") {
			found = append(found, line)
		}
	}
	return strings.Join(found, "")
}

func (s *site) cutVictim(t *testing.T) time.Time {
	t.Helper()
	s.victim.setCables(t, "down", "mgmt", "storage")
	return time.Now()
}

// setSwitch sets the ports of all hosts "up" or "down".
func (s *site) setSwitch(t *testing.T, state string, networks ...string) time.Time {
	t.Helper()
	for _, h := range s.hosts {
		h.setCables(t, state, networks...)
	}
	if slices.Contains(networks, "mgmt") {
		s.witness.setCables(t, state, "mgmt")
	}
	return time.Now()
}

// awaitClosedGate waits until the guests' frames have stopped. It looks often, because a case may have to act within the margin.
func (s *site) awaitClosedGate(t *testing.T, cut time.Time) {
	t.Helper()
	// No deadline is that far away, and the watchdog would reset the host before the test's usual patience ends.
	const silence, limit = time.Second, time.Minute
	for range time.Tick(silence / 10) {
		sends := func(vm *sender) bool { return time.Since(vm.lastFrame(t).at) < silence }
		if !slices.ContainsFunc(s.vms, sends) {
			break
		}
		if time.Since(cut) > limit {
			t.Fatalf("the guests still send frames %s after the cut", limit)
		}
	}
	t.Logf("last frame %.1f s after the cut", s.vms[0].lastFrame(t).at.Sub(cut).Seconds())
}

// keepState lets a fault last. The victim must not be reset meanwhile.
func (s *site) keepState(t *testing.T, d time.Duration) {
	t.Helper()
	select {
	case <-s.victim.ended:
		t.Fatalf("%s was reset", s.victim.name)
	case <-time.After(d):
	}
}

// awaitResumption checks that the victim's boot and its VMs go on after a fault, and that it has a lease again.
func (s *site) awaitResumption(t *testing.T, boot haven.BootID) {
	t.Helper()
	ended := time.Now()
	for _, vm := range s.vms {
		t.Logf("%s writes %.1f s after the end of the fault", vm.name, vm.awaitWrite(t, ended).Sub(ended).Seconds())
	}
	s.awaitVoters(t)
	s.awaitLease(t, s.victim)
	s.awaitVMsOn(t, s.victim)
	s.awaitWrites(t)
	s.checkNotProved(t, s.victim, boot)
}

func (s *site) checkNotProved(t *testing.T, h *machine, boot haven.BootID) {
	t.Helper()
	if h.bootID(t) != boot {
		t.Fatalf("%s has rebooted", h.name)
	}
	for _, in := range await(t, s.cluster, "the incidents", func([]client.Incident) bool { return true }, "incidents") {
		if in.Boot == boot && in.Proof != nil {
			t.Fatalf("%s runs, but has the proof %+v", h.name, in.Proof)
		}
	}
}

// awaitFailover waits until the VMs write on the survivor, and returns the time of the lease's proof.
func (s *site) awaitFailover(t *testing.T, boot haven.BootID, fault time.Time) time.Time {
	t.Helper()
	proof := s.askSurvivor().provedIncident(t, s.victim, string(boot)).Proof
	if proof.Kind != haven.ProofLease {
		t.Fatalf("want a proof by the lease, got %+v", proof)
	}
	for _, vm := range s.vms {
		vm.boot++
		vm.awaitWrite(t, fault)
		s.survivor.run(t, "test -e /run/libvirt/qemu/%s.pid", vm.name)
	}
	proved := proof.At // The witness has the test's clock.
	if proof.By != s.witness.name {
		proved = proved.Add(-s.survivor.clockLead(t))
	}
	t.Logf("proof by %s after %.1f s", proof.By, proved.Sub(fault).Seconds())
	for _, vm := range s.vms {
		t.Logf("first write of %s after %.1f s", vm.name, vm.firstWrite().Sub(fault).Seconds())
		if vm.framesAfter(fault)[0].at.Before(proved) {
			t.Errorf("%s was started before the proof", vm.name)
		}
	}
	return proved
}

// oldWrites returns, for each VM, the latest write of its previous boot that the image has.
func (s *site) oldWrites(t *testing.T) []uint32 {
	t.Helper()
	var writes []uint32
	for _, vm := range s.vms {
		writes = append(writes, vm.writesOf(t, vm.boot-1))
	}
	return writes
}

// returnAfterProof returns the victim's cables, and checks that nothing of the old copies gets out before it resets itself.
// The storage comes first. The host cannot learn of the proof there, so only its kernel holds the old writes back.
func (s *site) returnAfterProof(t *testing.T, proved time.Time, writes []uint32) {
	t.Helper()
	s.victim.setCables(t, "up", "storage")
	s.victim.await(t, "busybox ping -c 1 10.79.0.1 && busybox ping -c 1 "+s.server.storageAddress())
	s.keepState(t, s.beyondProof())
	s.returnManagement(t)
	s.checkSilentSince(t, proved, 1)
	if now := s.oldWrites(t); !slices.Equal(now, writes) {
		t.Errorf("an old write has reached an image: the last writes were %d at the proof, and are now %d", writes, now)
	}
}

// returnManagement lets the victim learn of the proof, and waits until it has reset itself.
func (s *site) returnManagement(t *testing.T) {
	t.Helper()
	s.victim.setCables(t, "up", "mgmt")
	back := time.Now()
	reset, cause := s.victim.awaitReset(t)
	t.Logf("reset %.1f s after the management network returned", reset.Sub(back).Seconds())
	if cause != bySysRq {
		t.Errorf("reset by %s, want %s", cause, bySysRq)
	}
}

// checkSilentSince checks that the victim has sent no NFS call after a time, and that no frame
// has come from the VMs' boot that was this many boots ago.
func (s *site) checkSilentSince(t *testing.T, since time.Time, bootsAgo uint32) {
	t.Helper()
	switch last := s.wire.lastNFSCall(s.victim); {
	case last.IsZero():
		t.Errorf("the capture has never seen an NFS call of %s", s.victim.name)
	case last.After(since):
		t.Errorf("%s called an NFS server %s after its gate had to be closed", s.victim.name, last.Sub(since))
	}
	for _, vm := range s.vms {
		if frames := s.wire.framesOf(vm.mac, vm.boot-bootsAgo, since); len(frames) > 0 {
			t.Errorf("%d frames of %s have passed its tap, the first at %s", len(frames), vm.name, frames[0].at)
		}
	}
}

func (s *site) checkRejoin(t *testing.T, boot haven.BootID) {
	t.Helper()
	s.rejoin(t, boot)
	s.awaitWrites(t)
}

// rejoin boots the victim after a failover. It must leave the VMs to the survivor, which becomes the next victim.
func (s *site) rejoin(t *testing.T, boot haven.BootID) {
	t.Helper()
	must.NoError(t, os.Truncate(s.victim.file(".console"), 0)) // awaitReset must see only the next boot.
	s.victim.ensureOn(t)
	if s.victim.bootID(t) == boot {
		t.Fatalf("%s has its old boot ID", s.victim.name)
	}
	s.awaitVoters(t)
	s.awaitVMsOn(t, s.survivor)
	s.victim.run(t, `running=$(virsh -q list --name); test -z "$running"`)
	s.victim, s.survivor = s.survivor, s.victim
}
