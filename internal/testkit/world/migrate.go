package world

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// arrived is the state reason of a migrated VM that is paused on the target until it is resumed.
const arrived = "arrived"

// MoveTakes sets how long a machine's VM manager needs to send a VM's memory.
func (m *Machine) MoveTakes(d time.Duration) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.moveTakes = d
}

// Strand has the migrations that an agent asks for break off at the switch-over, as when the VM
// manager restarts then: the VM is paused at both ends.
func (m *Machine) Strand(on bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.strands = on
}

// resumeFailed is the reason of a VM that libvirt could not resume after a failed migration.
const resumeFailed = "api-error"

// MigrationQuirks change the migrations that a machine's agent asks for.
type MigrationQuirks struct {
	// AnswerLost loses the target's last answer. As with libvirt 11, the source cannot resume while
	// the target's paused copy holds the image locks.
	AnswerLost bool
	// BusyGuest changes all its memory in each pass.
	BusyGuest bool
	// UserPauses pauses the VM on its way, which libvirt's states do not show.
	UserPauses bool
	// CleanUp is how long the source's hooks take after its QEMU has ended.
	CleanUp time.Duration
}

// SetMigrationQuirks also affects the migrations in progress.
func (m *Machine) SetMigrationQuirks(q MigrationQuirks) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.quirks = q
}

func (h *Hypervisor) quirks() MigrationQuirks {
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	return h.m.quirks
}

// Transient says whether a machine has a VM without its definition.
func (m *Machine) Transient(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.vms[id] != nil && !m.vms[id].info.Persistent
}

// Receive connects to the VM manager for an incoming migration. The protocol is one line,
// "migrate VM HOST", answered with "ok" or an error. Closing the connection ends the migration.
func (h *Hypervisor) Receive(ctx context.Context) (net.Conn, error) {
	if err := h.enter(ctx); err != nil {
		return nil, err
	}
	h.m.w.mu.Unlock()
	outside, inside := net.Pipe()
	go h.receive(inside)
	return outside, nil
}

func (h *Hypervisor) receive(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	in := bufio.NewReader(conn)
	line, err := in.ReadString('\n')
	if err != nil {
		return
	}
	var id haven.VMID
	var from haven.HostID
	answer := "ok"
	if _, err := fmt.Sscanf(line, "migrate %s %s", &id, &from); err != nil {
		answer = err.Error()
	} else if err := h.incoming(id, from); err != nil {
		answer = err.Error()
	}
	if _, err := fmt.Fprintln(conn, answer); err != nil || answer != "ok" {
		h.lost(id)
		return
	}
	_, _ = in.ReadString('\n') // Blocks until the connection closes.
	h.lost(id)
}

// Receives reports whether the machine's copy of a VM only waits for the memory of a migration.
func (m *Machine) Receives(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.vms[id] != nil && m.vms[id].info.State == haven.VMIncoming
}

// incoming makes room for a VM.
func (h *Hypervisor) incoming(id haven.VMID, from haven.HostID) error {
	if err := h.enter(context.Background()); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	source := h.m.w.machines[from]
	if source == nil || source.vms[id] == nil {
		return errors.New("the source does not have it")
	}
	if old := h.m.vms[id]; old != nil && old.info.State.Present() {
		return errors.New("it is here already")
	}
	v := *source.vms[id]
	v.info.State, v.info.Reason, v.info.Autostart = haven.VMIncoming, "", false
	h.m.define(&v)
	h.m.hint()
	return nil
}

// lost removes an incomplete incoming copy after the connection closes.
func (h *Hypervisor) lost(id haven.VMID) {
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	if v := h.m.vms[id]; v != nil && h.m.boot == h.boot && v.info.State == haven.VMIncoming {
		delete(h.m.vms, id)
		h.m.hint()
	}
}

// ReceiveMemory offers the socket of an incoming QEMU.
func (h *Hypervisor) ReceiveMemory(ctx context.Context, _ string) (dial transfer.Dial, release func(), err error) {
	if err := h.enter(ctx); err != nil {
		return nil, nil, err
	}
	h.m.w.mu.Unlock()
	outside, inside := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, inside) }()
	return func(context.Context) (net.Conn, error) { return outside, nil }, func() { _ = outside.Close() }, nil
}

// Migrate brings a running VM to the job's target. It arrives paused.
func (h *Hypervisor) Migrate(ctx context.Context, job transfer.Job) error {
	memory, err := job.DialMemory(ctx, "memory")
	if err == nil {
		defer func() { _ = memory.Close() }()
		_, err = io.WriteString(memory, "QEVM")
	}
	if err != nil && !errors.Is(err, transfer.ErrRefused) {
		return err
	}
	v, takes, err := h.leave(ctx, job.VM)
	if err != nil {
		return err
	}
	conn, err := job.DialLibvirt(ctx)
	if err == nil {
		defer func() { _ = conn.Close() }()
		// A target that dies now does not answer, and does not hang up either.
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, err = fmt.Fprintf(conn, "migrate %s %s\n", job.VM, h.m.id)
	}
	in := bufio.NewReader(nil)
	if err == nil {
		in.Reset(conn)
		var answer string
		if answer, err = in.ReadString('\n'); err == nil && answer != "ok\n" {
			err = errors.New(strings.TrimSpace(answer))
		}
	}
	if err == nil {
		err = h.send(ctx, conn, in, takes, job.Report)
	}
	if err := h.handOver(v, job.To, err); err != nil {
		return err
	}
	quirks := h.quirks()
	job.HandOver(!quirks.UserPauses)
	sleep.For(ctx, quirks.CleanUp)
	return nil
}

// leave begins to move a VM.
func (h *Hypervisor) leave(ctx context.Context, id haven.VMID) (*vm, time.Duration, error) {
	if err := h.enter(ctx); err != nil {
		return nil, 0, err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil || v.info.State != haven.VMRunning {
		return nil, 0, errors.New("it does not run here")
	}
	if v.qemu.hangs() {
		return nil, 0, errQEMUHangs
	}
	v.info.State, v.info.Reason = haven.VMMigrating, ""
	h.m.tell(VMMoves, v, "", "%s begins to move from %s", v.info.Name, h.m.id)
	h.m.hint()
	return v, h.m.moveTakes, nil
}

// send simulates the memory transfer. It fails if the connection breaks.
func (h *Hypervisor) send(ctx context.Context, conn net.Conn, in *bufio.Reader, takes time.Duration, report func(transfer.Progress)) error {
	broken := make(chan error, 1)
	go func() {
		_, err := in.ReadByte()
		broken <- err
	}()
	const parts = 4
	for i := 0; i < parts || h.quirks().BusyGuest; i++ {
		t := time.NewTimer(takes / parts)
		select {
		case <-t.C:
			// QEMU raises the throttle every second pass.
			pass := 1 + i/parts
			throttle := []int{0, 30, 50, 70, 90, 99}[min(5, (pass-1)/2)]
			report(transfer.Progress{Sent: uint64(i + 1), Remaining: uint64(parts - 1 - i%parts), Pass: pass, Throttle: throttle})
		case err := <-broken:
			t.Stop()
			return fmt.Errorf("the connection broke: %w", err)
		case <-ctx.Done():
			t.Stop()
			return errors.Join(ctx.Err(), conn.Close())
		}
	}
	return nil
}

// handOver lets the target have the VM, or the source go on with it.
func (h *Hypervisor) handOver(v *vm, to haven.HostID, failed error) error {
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	if !h.m.on || h.m.boot != h.boot || h.m.vms[v.info.ID] != v || v.info.State != haven.VMMigrating {
		return errPowerless
	}
	defer h.m.hint()
	target := h.m.w.machines[to]
	if failed == nil {
		there := target.vms[v.info.ID]
		if target.on && target.hung == nil && !target.down && !h.m.down && there != nil && there.info.State == haven.VMIncoming {
			there.boot = v.boot
			there.info.State, there.info.Reason = haven.VMPaused, arrived
			target.hint()
			return h.m.giveAway(v)
		}
		failed = errors.New("the target lost it")
	}
	v.info.State, v.info.Reason = haven.VMRunning, "migration-failed"
	h.m.tell(VMMoves, v, "", "%s does not move from %s to %s: %s", v.info.Name, h.m.id, to, failed)
	return failed
}

// giveAway is the source's part of the switch-over. The world is locked.
func (m *Machine) giveAway(v *vm) error {
	if m.quirks.AnswerLost {
		v.info.State, v.info.Reason = haven.VMPaused, resumeFailed
		m.tell(VMMoves, v, "", "%s cannot resume on %s", v.info.Name, m.id)
		return errors.New("the target's last answer was lost")
	}
	m.tell(VMLeaves, v, "", "%s is handed over by %s", v.info.Name, m.id)
	if m.strands {
		v.info.State, v.info.Reason, v.stranded = haven.VMPaused, handedOver, true
		m.tell(VMMoves, v, "", "%s is left paused on %s", v.info.Name, m.id)
		return errors.New("the VM manager has restarted")
	}
	v.info.State, v.info.Reason = haven.VMShutOff, "migrated"
	return nil
}

// Resume lets a paused VM run.
func (h *Hypervisor) Resume(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	switch {
	case v == nil:
		return haven.ErrNotFound
	case v.info.State == haven.VMRunning:
		return nil
	case v.info.State != haven.VMPaused:
		return errors.New("it is not paused")
	case v.info.Reason == handedOver && !v.stranded:
		return errors.New("it is in a migration") // libvirt lets nobody in between
	case v.info.Reason == resumeFailed && len(h.m.w.where(id, func(i haven.VMInfo) bool { return i.Reason == arrived })) > 0:
		return errors.New(`failed to get "write" lock`)
	case v.info.FullDisk != "" && h.m.w.storageUsed == 100:
		return nil // QEMU repeats the request, and pauses the VM again.
	}
	v.info.State, v.info.Reason, v.info.FullDisk, v.stranded = haven.VMRunning, "unpaused", "", false
	h.m.tell(VMRuns, v, ByMigration, "%s runs on %s, %s", v.info.Name, h.m.id, ByMigration)
	h.m.checkTwice(v)
	h.m.hint()
	return nil
}

// Discard ends a VM that does not run: a copy that a failed migration left.
func (h *Hypervisor) Discard(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	switch {
	case v == nil || !v.info.State.Present():
		return nil
	case v.info.State == haven.VMRunning || v.info.State == haven.VMMigrating:
		return errors.New("it runs")
	}
	h.m.end(v, "destroyed")
	return nil
}

// MigrateStranded is a migration by hand whose source stays paused at the switch-over, as when its
// VM manager restarts then. The VM goes on at the target, or is lost there.
func (w *World) MigrateStranded(id haven.VMID, from, to *Machine, takes time.Duration, arrives bool) error {
	src, dst, err := w.beginMove(id, from, to, false)
	if err != nil {
		return err
	}
	time.Sleep(takes) //nolint:forbidigo // the machines do this by themselves
	if arrives {
		if err := w.switchOver(src, dst, from, to); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if to.on && to.vms[id] == dst && dst.info.State == haven.VMIncoming {
		delete(to.vms, id)
		to.hint()
	}
	waits := src.info.State == haven.VMMigrating || src.info.State == haven.VMPaused && src.info.Reason == handedOver
	if !from.on || from.vms[id] != src || !waits {
		return errors.New("the source has it no more")
	}
	src.info.State, src.info.Reason, src.stranded = haven.VMPaused, handedOver, true
	from.tell(VMLeaves, src, "", "%s is handed over by %s", src.info.Name, from.id)
	from.tell(VMMoves, src, "", "%s is left paused on %s", src.info.Name, from.id)
	from.hint()
	return nil
}

// UserClearUp simulates a user cleaning up a copy that a migration left paused here. The copy is
// stopped if the VM continued elsewhere, and resumed otherwise. It reports whether the cleanup is done.
func (m *Machine) UserClearUp(id haven.VMID, wentOn bool) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	switch {
	case !m.on || v == nil || !v.stranded || v.info.State != haven.VMPaused || v.info.Reason != handedOver:
		return true
	case m.hung != nil || m.down:
		return false
	case wentOn || len(m.w.where(id, executes)) > 0:
		m.end(v, "destroyed")
	default:
		v.info.State, v.info.Reason = haven.VMRunning, "unpaused"
		m.tell(VMRuns, v, ByMigration, "%s runs on %s, %s", v.info.Name, m.id, ByMigration)
		m.hint()
	}
	v.stranded = false
	return true
}
