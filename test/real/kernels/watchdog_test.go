//go:build kernels

package kernels

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestServers runs the packages on emulated servers with KVM and Linux's own watchdog drivers.
// Each scenario can run alone. In this order, those that end without a reset share a boot with the next.
func TestServers(t *testing.T) {
	r := newRack(t)
	tco, strapped, ipmi := board{driver: driverTCO}, board{driver: driverTCO, strap: true}, board{driver: driverIPMI}
	for _, scenario := range []struct {
		name  string
		board board
		run   func(*testing.T)
	}{
		{"Migration", tco, r.migrateAndReturn},
		{"AgentRestartTCO", tco, r.restartAgent},
		{"RebootTCO", tco, r.reboot},
		{"CutTCO", tco, r.cutCables},
		{"CutStrap", strapped, r.cutCables},
		{"AgentHangStrap", strapped, r.hangAgent},
		{"AgentRestartIPMI", ipmi, r.restartAgent},
		{"AgentHangIPMI", ipmi, r.hangAgent},
		{"CutAndRebootTCO", tco, r.cutAndReboot},
		{"PulledPlugIPMI", ipmi, r.pullPlug},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			r.begin(t, scenario.board)
			scenario.run(t)
		})
	}
	if r.guests == 0 {
		t.Error("no scenario ran")
	}
}

func (r *rack) migrateAndReturn(t *testing.T) {
	for _, to := range []*machine{r.survivor, r.victim} {
		t.Log(r.survivor.run(t, "haven vm migrate %s %s --when-possible --wait", r.vm.name, to.name))
		r.awaitVMOn(t, to)
	}
}

func (r *rack) restartAgent(t *testing.T) {
	armed := r.awaitArmed(t)
	r.victim.run(t, "systemctl restart havend")
	r.awaitArmed(t)
	r.victim.run(t, "systemctl kill --signal=KILL havend")
	r.outliveDeadline(t, armed)
	r.awaitArmed(t)
}

// hangAgent checks that the helper keeps the host alive, but only while its heartbeats complete.
func (r *rack) hangAgent(t *testing.T) {
	armed := r.awaitArmed(t)
	r.victim.run(t, "systemctl kill --signal=STOP havend")
	r.outliveDeadline(t, armed)
	r.victim.run(t, "grep 'State:.T' /proc/$(systemctl show -p MainPID --value havend)/status")
	r.victim.setCables(t, "down", networks()...)
	r.awaitResetAndFailover(t, armed, time.Now(), r.expectedCause())
}

func (r *rack) cutCables(t *testing.T) {
	armed := r.awaitArmed(t)
	r.victim.setCables(t, "down", networks()...)
	r.awaitResetAndFailover(t, armed, time.Now(), r.expectedCause())
}

// rebootCommand returns before the shutdown ends the test's shell.
const rebootCommand = "systemd-run -q --no-block systemctl reboot"

// reboot checks that the watchdog does not interrupt a shutdown, and that the VM returns with its host.
func (r *rack) reboot(t *testing.T) {
	armed, begun := r.awaitArmed(t), time.Now()
	r.victim.run(t, rebootCommand)
	reset, cause := r.victim.awaitReset(t)
	t.Logf("reset by %s after %.1f s", cause, reset.Sub(begun).Seconds())
	if cause != byReboot {
		t.Errorf("reset by %s, want %s", cause, byReboot)
	}
	r.bootVictim(t)
	r.awaitArmed(t)
	r.boots++
	r.awaitVMOn(t, r.victim)
	if proof := r.proofOf(t, armed); proof != nil && (proof.Kind == haven.ProofWatchdog || r.timeOf(t, proof).Before(reset)) {
		t.Errorf("the host withdrew its deadline and ran until %s, but has the proof %+v", reset, proof)
	}
}

// cutAndReboot shuts down a host that cannot withdraw its deadline. The shutdown waits for NFS, and
// neither that nor systemd's own use of the device may keep the host alive.
func (r *rack) cutAndReboot(t *testing.T) {
	armed := r.awaitArmed(t)
	r.victim.setCables(t, "down", "mgmt", "storage")
	cut := time.Now()
	r.victim.run(t, rebootCommand)
	r.victim.setCables(t, "down", "bmc")
	r.awaitResetAndFailover(t, armed, cut, byDevice, byReboot)
}

// pullPlug also checks that the host returns without starting its old VM.
func (r *rack) pullPlug(t *testing.T) {
	armed := r.awaitArmed(t)
	must.NoError(t, r.victim.switchPower(false))
	pulled := time.Now()
	proved := r.awaitFailover(t, armed).Sub(pulled)
	t.Logf("deadline %.0f s, proof after %.1f s", deadlineOf(armed).Seconds(), proved.Seconds())
	const heartbeatInterval = 2 * time.Second // The deadline counts from the last heartbeat.
	if proved < deadlineOf(armed)-heartbeatInterval {
		t.Error("the proof came before the deadline")
	}
	r.bootVictim(t)
	r.awaitArmed(t)
	r.awaitVMOn(t, r.survivor)
	r.victim.run(t, `running=$(virsh -q list --name); test -z "$running"`)
}

// expectedCause returns what must reset the victim. Haven's own reset must not hide a device that does not work.
func (r *rack) expectedCause() resetCause {
	if r.victim.board.strap {
		return bySysRq
	}
	return byDevice
}

func deadlineOf(h client.Host) time.Duration { return h.Watchdog.Bound.Duration() }

// outliveDeadline checks that nothing happens to the victim or its VM for a whole deadline.
func (r *rack) outliveDeadline(t *testing.T, armed client.Host) {
	t.Helper()
	begun := time.Now()
	select {
	case <-r.victim.ended:
		t.Fatalf("%s was reset after %.1f s", r.victim.name, time.Since(begun).Seconds())
	case <-time.After(deadlineOf(armed)):
	}
	r.awaitVMOn(t, r.victim)
	if proof := r.proofOf(t, armed); proof != nil {
		t.Fatalf("the running host was proved dead: %+v", proof)
	}
	t.Logf("deadline %.0f s, no reset and no proof after %.1f s", deadlineOf(armed).Seconds(), time.Since(begun).Seconds())
}

// awaitResetAndFailover checks that the victim is reset within its deadline, and before the proof.
func (r *rack) awaitResetAndFailover(t *testing.T, armed client.Host, cut time.Time, causes ...resetCause) {
	t.Helper()
	proved := r.awaitFailover(t, armed)
	if r.victim.isOn() {
		t.Fatalf("the proof came after %.1f s and the VM was restarted, but %s still runs", proved.Sub(cut).Seconds(), r.victim.name)
	}
	reset, cause := r.victim.awaitReset(t)
	t.Logf("reset by %s after %.1f s, deadline %.0f s, proof after %.1f s",
		cause, reset.Sub(cut).Seconds(), deadlineOf(armed).Seconds(), proved.Sub(cut).Seconds())
	if reset.Before(cut) || !reset.Before(proved) || reset.Sub(cut) > deadlineOf(armed) {
		t.Error("the reset must come after the cut, and before both the deadline and the proof")
	}
	if !slices.Contains(causes, cause) {
		t.Errorf("reset by %s, want one of %q", cause, causes)
	}
}

// awaitFailover waits until the VM runs on the survivor, and returns the time of the watchdog's proof.
func (r *rack) awaitFailover(t *testing.T, armed client.Host) time.Time {
	t.Helper()
	proof := r.provedIncident(t, r.victim, string(armed.Boot)).Proof
	if proof.Kind != haven.ProofWatchdog {
		t.Fatalf("want a proof by the watchdog, got %+v", proof)
	}
	proved := r.timeOf(t, proof)
	r.victim.setCables(t, "up", "storage") // A copy that has survived can now reach its disk.
	r.boots++
	r.awaitVMOn(t, r.survivor)
	return proved
}

// proofOf returns the proof that this boot of the host is dead, or nil.
func (r *rack) proofOf(t *testing.T, h client.Host) *haven.Proof {
	t.Helper()
	var incidents []client.Incident
	must.NoError(t, r.ask(t.Context(), &incidents, "incidents"))
	for _, in := range incidents {
		if in.Boot == h.Boot && in.Proof != nil {
			return in.Proof
		}
	}
	return nil
}

// timeOf converts a proof's time from the master's clock to the test's.
func (r *rack) timeOf(t *testing.T, proof *haven.Proof) time.Time {
	t.Helper()
	return proof.At.Add(-r.survivor.clockLead(t))
}
