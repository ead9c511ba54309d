package sim

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

// errGone is returned for every operation that a killed process attempts.
var errGone = errors.New("this process is gone")

// processRun is one run of an agent or helper. Every access to the simulated world goes through it, so
// that goroutines that outlive their process have no effect.
type processRun struct {
	h    *Host
	boot haven.BootID
	gone chan struct{} // closed when the process is killed or the power goes

	began     time.Time
	ioTimeout func() time.Duration // of an agent

	sending sync.Mutex // see send
}

func (l *processRun) dead() bool {
	select {
	case <-l.gone:
		return true
	default:
		return false
	}
}

// send emits a command to a fence device, unless the process is gone. Commands leave one
// at a time: a fault may kill the process at the first of two that it sends in parallel.
func (l *processRun) send(e Event) error {
	l.sending.Lock()
	defer l.sending.Unlock()
	if l.dead() {
		return errGone
	}
	l.h.c.emit(e)
	return nil
}

// gate blocks while the machine is frozen. It returns errGone if the process is dead.
func (l *processRun) gate(ctx context.Context) error {
	for {
		if l.dead() {
			return errGone
		}
		thawed := l.h.thawed.Load()
		if thawed == nil {
			return nil
		}
		select {
		case <-*thawed:
		case <-l.gone:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// pass sleeps for d, and fails early if the process dies or ctx ends.
func (l *processRun) pass(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-l.gone:
			return errGone
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return l.gate(ctx)
}

// hypervisor is one process's connection to the simulated libvirt.
type hypervisor struct {
	l *processRun
	v *world.Hypervisor
}

var _ vms.Hypervisor = hypervisor{}

func (h hypervisor) Inventory(ctx context.Context) (haven.Inventory, error) {
	if err := h.l.pass(ctx, 2*time.Millisecond); err != nil {
		return haven.Inventory{}, err
	}
	return h.v.Inventory(ctx)
}

func (h hypervisor) LookUp(ctx context.Context, id haven.VMID) (haven.Inventory, error) {
	if err := h.l.pass(ctx, 2*time.Millisecond); err != nil {
		return haven.Inventory{}, err
	}
	return h.v.LookUp(ctx, id)
}

func (h hypervisor) Start(ctx context.Context, id haven.VMID, xml []byte) (vmrestart.Outcome, error) {
	if err := h.l.gate(ctx); err != nil {
		return vmrestart.Unclear, err
	}
	ctx = h.l.askForStart(ctx, id)
	h.l.h.c.emit(Event{What: StartCall, Host: h.l.h.ID, Boot: h.l.boot, VM: id, Text: "start of " + shortVM(id) + " is asked for"})
	// libvirt completes the start even if the caller is killed, but a killed caller must stop waiting.
	type answer struct {
		outcome vmrestart.Outcome
		err     error
	}
	answers := make(chan answer, 1)
	h.l.h.c.wg.Go(func() {
		outcome, err := h.v.Start(ctx, id, xml)
		if errors.Is(err, errRefused) {
			h.l.h.c.latent("libvirt refuses a start")
		}
		answers <- answer{outcome, err}
	})
	select {
	case a := <-answers:
		return a.outcome, a.err
	case <-h.l.gone:
		return vmrestart.Unclear, errGone
	}
}

// change makes a call with an event before and after it, at which its agent can be killed.
func (h hypervisor) change(ctx context.Context, what string, id haven.VMID, call func() error) error {
	tell := func(how string) {
		if !h.l.dead() {
			h.l.h.c.emit(Event{What: Call, Host: h.l.h.ID, VM: id, Text: what + " " + shortVM(id) + ": " + how})
		}
	}
	tell("to be asked")
	if err := h.l.gate(ctx); err != nil {
		return err
	}
	defer tell("answered")
	return call()
}

func (h hypervisor) Stop(ctx context.Context, id haven.VMID, graceful bool) error {
	return h.change(ctx, "stop", id, func() error { return h.v.Stop(ctx, id, graceful) })
}

func (h hypervisor) Resume(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "resume", id, func() error { return h.v.Resume(ctx, id) })
}

func (h hypervisor) Migrate(ctx context.Context, job transfer.Job) error {
	return h.change(ctx, "migrate", job.VM, func() error { return h.v.Migrate(ctx, job) })
}

func (h hypervisor) ReceiveMemory(ctx context.Context, socket string) (transfer.Dial, func(), error) {
	if err := h.l.gate(ctx); err != nil {
		return nil, nil, err
	}
	return h.v.ReceiveMemory(ctx, socket)
}

func (h hypervisor) Receive(ctx context.Context) (net.Conn, error) {
	if err := h.l.gate(ctx); err != nil {
		return nil, err
	}
	return h.v.Receive(ctx)
}

func (h hypervisor) Discard(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "discard", id, func() error { return h.v.Discard(ctx, id) })
}

func (h hypervisor) Reboot(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "reboot", id, func() error { return h.v.Reboot(ctx, id) })
}

func (h hypervisor) Reset(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "reset", id, func() error { return h.v.Reset(ctx, id) })
}

func (h hypervisor) Definition(ctx context.Context, id haven.VMID) ([]byte, error) {
	if err := h.l.gate(ctx); err != nil {
		return nil, err
	}
	return h.v.Definition(ctx, id)
}

func (h hypervisor) Facts(ctx context.Context, xml []byte) (haven.VMFacts, error) {
	return h.v.Facts(ctx, xml)
}

func (h hypervisor) AskAgent(ctx context.Context, id haven.VMID) error {
	if err := h.l.gate(ctx); err != nil {
		return err
	}
	return h.v.AskAgent(ctx, id)
}

func (h hypervisor) TryPort(ctx context.Context, id haven.VMID, port int) error {
	if err := h.l.gate(ctx); err != nil {
		return err
	}
	return h.v.TryPort(ctx, id, port)
}

func (h hypervisor) RehearsePort(ctx context.Context, id haven.VMID, port int) (netip.Prefix, error) {
	if err := h.l.gate(ctx); err != nil {
		return netip.Prefix{}, err
	}
	return h.v.RehearsePort(ctx, id, port)
}

func (h hypervisor) Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	if err := h.l.gate(ctx); err != nil {
		return haven.Unknown, err
	}
	return h.v.Heartbeat(ctx, id)
}

func (h hypervisor) Activity(ctx context.Context, id haven.VMID) (uint64, error) {
	if err := h.l.gate(ctx); err != nil {
		return 0, err
	}
	return h.v.Activity(ctx, id)
}

func (h hypervisor) Capabilities(ctx context.Context) (haven.HostCapabilities, error) {
	if err := h.l.gate(ctx); err != nil {
		return haven.HostCapabilities{}, err
	}
	return h.v.Capabilities(ctx)
}

func (h hypervisor) SetAutostart(ctx context.Context, id haven.VMID, on bool) error {
	return h.change(ctx, "set autostart of", id, func() error { return h.v.SetAutostart(ctx, id, on) })
}

func (h hypervisor) Keep(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "define", id, func() error { return h.v.Keep(ctx, id) })
}

func (h hypervisor) Define(ctx context.Context, xml []byte) error {
	if err := h.l.gate(ctx); err != nil {
		return err
	}
	return h.v.Define(ctx, xml)
}

func (h hypervisor) StartDefined(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "start", id, func() error { return h.l.h.Machine.HookedStart(id, nil, h.l.h.hook) })
}

func (h hypervisor) SetAside(ctx context.Context, id haven.VMID) error {
	return h.change(ctx, "set aside", id, func() error { return h.v.SetAside(ctx, id) })
}

func (h hypervisor) Disks(xml []byte) ([]string, error)               { return h.v.Disks(xml) }
func (h hypervisor) Load(inv haven.Inventory) (haven.HostLoad, error) { return h.v.Load(inv) }
func (h hypervisor) Hints() <-chan struct{}                           { return h.v.Hints() }
func (h hypervisor) Run(ctx context.Context)                          { h.v.Run(ctx) }

// journal is an agent's order journal on its machine's disk.
type journal struct{ l *processRun }

// disk is the state of a machine that survives agent restarts and reboots.
type disk struct {
	orders      vmrestart.JournalState
	taken       map[haven.VMID]vms.AutostartRecord
	state       haven.StateID
	incarnation haven.Incarnation
	settings    *config.Cache
	guard       hook.GuardState
	guardLost   bool // both copies of guard were lost once
	unchecked   map[haven.VMID]hook.Record
	removed     bool // the agent has learned that its host was removed
	wiped       int
	departed    haven.Departures
	diskErrors  savedDiskErrors
	stamp       lastalive.Stamp
	sent        messenger.SentMessages
}

// room returns ENOSPC if the machine's disk is full.
func (h *Host) room() error {
	if h.full.Load() {
		return syscall.ENOSPC
	}
	return nil
}

// taken stores on the machine's disk the VMs whose autostart the agent has taken over from libvirt.
type taken struct{ l *processRun }

func (t taken) Load() (map[haven.VMID]vms.AutostartRecord, error) {
	t.l.h.mu.Lock()
	defer t.l.h.mu.Unlock()
	return maps.Clone(t.l.h.disk.taken), nil
}

func (t taken) Save(all map[haven.VMID]vms.AutostartRecord) error {
	if t.l.dead() {
		return errGone
	}
	if err := t.l.h.room(); err != nil {
		return err
	}
	t.l.h.mu.Lock()
	defer t.l.h.mu.Unlock()
	t.l.h.disk.taken = maps.Clone(all)
	return nil
}

func (j journal) Load() (vmrestart.JournalState, error) {
	h := j.l.h
	h.mu.Lock()
	defer h.mu.Unlock()
	return copyJournal(h.disk.orders), nil
}

func (j journal) Save(s vmrestart.JournalState) error {
	h := j.l.h
	if j.l.dead() {
		return errGone
	}
	if err := h.room(); err != nil {
		return err
	}
	h.mu.Lock()
	var fresh []haven.Order
	for id, r := range s.VMs {
		if old, ok := h.disk.orders.VMs[id]; !ok || old.Order.ID != r.Order.ID {
			fresh = append(fresh, r.Order)
		}
	}
	h.disk.orders = copyJournal(s)
	h.mu.Unlock()
	for _, o := range fresh {
		h.c.emit(Event{What: OrderSaved, Host: h.ID, Boot: j.l.boot, VM: o.VM, Order: o, Text: "order " + shortVM(o.VM) + " is on disk, status " + string(s.VMs[o.VM].Status)})
	}
	return nil
}

func copyJournal(s vmrestart.JournalState) vmrestart.JournalState {
	s.VMs = maps.Clone(s.VMs)
	return s
}
