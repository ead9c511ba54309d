//go:build lab

package libvirt

import (
	"errors"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// beginAndSleep begins a migration, and suspends the guest to memory while the relay holds that memory back.
func (m *migration) beginAndSleep(meanwhile func()) <-chan migrationResult {
	m.t.Helper()
	m.relay.stopAt(memoryMoves)
	connected, done := make(chan struct{}), make(chan migrationResult, 1)
	close(connected)
	go func() {
		o := MigrateOptions{To: "qemu+unix:///system?socket=" + relaySocket, Tunnel: true}
		err := m.c1.MigrateAndHandOver(m.t.Context(), m.id, o, connected, func(bool) { m.t.Error("the VM was handed over") })
		done <- migrationResult{err: err}
	}()
	m.awaitPacket(done)
	meanwhile()
	m.virsh("qemu-monitor-command", "--hmp", "vm1", "o /h 0x604 0x2400") // S3, through ACPI's control register
	m.awaitReason("pm-suspended")
	return done
}

func (m *migration) virsh(args ...string) {
	m.t.Helper()
	if out, err := m.from.Virsh(m.t.Context(), args...); err != nil {
		m.t.Fatalf("virsh %v: %s, %v", args, out, err)
	}
}

// awaitReason waits until the source gives a reason for the VM's state.
func (m *migration) awaitReason(want string) {
	m.t.Helper()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		vm := m.state(m.c1)
		if vm.Reason == want {
			return
		}
		if time.Now().After(end) {
			m.t.Fatalf("the source says %s (%s), never %s", vm.State, vm.Reason, want)
		}
	}
}

// expectCancelled checks that only the source has the VM, in the given state, and can power it off.
func (m *migration) expectCancelled(done <-chan migrationResult, state haven.VMState) {
	m.t.Helper()
	if e := <-done; !errors.Is(e.err, ErrGuestSlept) {
		m.t.Fatalf("MigrateAndHandOver() = %v", e.err)
	}
	if vm := m.state(m.c1); vm.State != state {
		m.t.Fatalf("the source says %s (%s), want %s", vm.State, vm.Reason, state)
	}
	if gone, err := m.c2.Gone(m.t.Context(), m.id); gone != haven.Yes {
		m.t.Errorf("at the target Gone() = %v, %v", gone, err)
	}
	m.virsh("destroy", "vm1")
}

func TestSleepCancelsTheMigration(t *testing.T) {
	m := newMigration(t)
	done := m.beginAndSleep(func() {})
	if err := m.c1.AbortMigration(t.Context(), m.id); err != nil { // The switch-over must not win the race.
		t.Log(err)
	}
	m.relay.proceed <- true
	m.expectCancelled(done, haven.VMPaused)
}

// The switch-over begins before the abort arrives, and libvirt waits for a stop that it has missed.
func TestSleepJustBeforeTheSwitchOverEndsTheJob(t *testing.T) {
	m := newMigration(t)
	l := connectTo(t, m.c1)
	const qemu9 = 9_000_000
	if version, err := l.ConnectGetVersion(); err != nil || version >= qemu9 {
		t.Skipf("QEMU %d does not wake a guest for the switch-over: %v", version, err)
	}
	done := m.beginAndSleep(func() {
		m.c1.mu.Lock()
		defer m.c1.mu.Unlock()
		m.c1.pendingVMCalls[m.id] = struct{}{} // This holds the abort back.
	})
	m.relay.proceed <- true
	m.awaitReason("wakeup")
	m.c1.mu.Lock()
	delete(m.c1.pendingVMCalls, m.id)
	m.c1.mu.Unlock()
	m.expectCancelled(done, haven.VMRunning)
}

func connectTo(t *testing.T, c *Client) *lv.Libvirt {
	t.Helper()
	s, err := c.opts.connect(t.Context(), c.opts.ConnectLimit, func(uint32, []byte) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.logout)
	return s.l
}
