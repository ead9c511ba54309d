// Package world is an in-memory model of the agents' environment: machines, their power
// state, their VM managers and their VMs. The simulator and the demo run real agents in it.
//
// The model tracks where each VM really runs, independently of the agents' view. A VM that
// runs on two powered machines at once is immediately recorded as a violation of safety rule P1.
package world

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// World holds all machines.
type World struct {
	mu         sync.Mutex
	machines   map[haven.HostID]*Machine
	violations []string
	starts     map[haven.VMID]int
	observe    func(Event)
	boots      int
	silent     []haven.VMID  // see Silence
	answered   []haven.VMID  // see Answered
	busy       []haven.VMID  // see Busy
	lease      time.Duration // see Leases
	locked     map[haven.VMID]staleLock
	users      map[string][]*Machine // by disk: the machines that ever had a VM using it
	images     map[string]image      // by path
	newest     map[haven.VMID]string // the image with the newest data of each VM that has changed its disk
	writes     int64                 // the storage's clock
	lastRun    map[haven.VMID]Event  // each VM's latest VMRuns

	guests    map[haven.VMID]Guest // see SetGuest
	hasGuests bool                 // a VM has had an interface or a Guest, so that runGuests has work
	second    int64                // the Unix time up to which the guests have executed
	// storageUsed is how full the VMs' storage is, in percent.
	storageUsed uint64
}

// Kind says what an event is about.
type Kind string

// The kinds of events.
const (
	PowerOn   Kind = "power-on"
	PowerOff  Kind = "power-off"
	VMRuns    Kind = "vm-runs"   // it executes on the machine from now on
	VMEnds    Kind = "vm-ends"   // the VM stops while the machine stays on
	VMMoves   Kind = "vm-moves"  // a migration begins, switches over or fails
	VMLeaves  Kind = "vm-leaves" // the source of a migration has handed it over
	SetAside  Kind = "set-aside" // a definition was taken off the machine
	Broken    Kind = "P1-broken" // a VM executes on two machines
	Autostart Kind = "autostart" // a VM's flag was changed by its VM manager
)

// How is the cause of a VM start.
type How string

// The ways in which a VM comes to run.
const (
	ByUser      How = "by its user"
	ByOrder     How = "by order"
	ByAutostart How = "by its own autostart"
	ByMigration How = "by migration"
)

// Event is something that really happened.
type Event struct {
	Kind    Kind
	Machine haven.HostID
	Boot    haven.BootID
	VM      haven.VMID
	How     How
	Text    string // for people
}

// New returns an empty world. onEvent receives the text of each event, and may be nil.
func New(onEvent func(string)) *World {
	return Observed(func(e Event) {
		if onEvent != nil {
			onEvent(e.Text)
		}
	})
}

// Observed returns an empty world that passes every VM and power event to observe.
// observe is called with the world locked and must not call back into it.
func Observed(observe func(Event)) *World {
	return &World{
		machines: map[haven.HostID]*Machine{}, starts: map[haven.VMID]int{}, locked: map[haven.VMID]staleLock{}, users: map[string][]*Machine{}, observe: observe,
		images: map[string]image{}, newest: map[haven.VMID]string{}, lastRun: map[haven.VMID]Event{},
		guests: map[haven.VMID]Guest{},
	}
}

func (m *Machine) tell(kind Kind, v *vm, how How, format string, args ...any) {
	e := Event{Kind: kind, Machine: m.id, Boot: m.boot, How: how, Text: fmt.Sprintf(format, args...)}
	if v != nil {
		e.VM = v.info.ID
	}
	if kind == VMRuns {
		m.w.lastRun[e.VM] = e
	}
	m.w.observe(e)
}

// Machine is one hypervisor.
type Machine struct {
	w    *World
	id   haven.HostID
	on   bool
	boot haven.BootID
	vms  map[haven.VMID]*vm
	load haven.HostLoad
	// hung holds calls to the VM manager until it is closed; nil while it answers.
	hung chan struct{}
	// starting is closed at the end of the HookedStart in progress; nil if there is none.
	starting chan struct{}
	// startingVM is the VM of that start. It is valid while starting is not nil.
	startingVM haven.VMID
	// startTakes is how long the VM manager needs for a start.
	startTakes, moveTakes time.Duration
	hookTakes             time.Duration // see SlowHook
	// refuses makes starts fail; see Deaf and Stuck for the others.
	refuses      error
	deaf, stuck  bool
	down         bool                         // see Down
	mistaken     map[haven.VMID]haven.VMState // see Mistake
	lacks        []string                     // see Lack
	noFilters    bool                         // see LackFilters
	capabilities haven.HostCapabilities       // see Offer
	aside        []haven.VMID
	hints        chan struct{}
	strands      bool // see Strand
	quirks       MigrationQuirks
	cut          []string     // see CutOff
	kept         []haven.VMID // see KeepDefinition
	runs         int          // counts the starts of VMs

	shutdownErr error                  // see RefuseShutdowns
	gate        func(disk string) bool // see SetGate

	frozen      bool        // see FreezeGuests
	bridgeFault BridgeFault // see BreakBridge
	uplinkCut   bool        // see CutUplink
}

type vm struct {
	info      haven.VMInfo
	xml       []byte
	disks     []string
	copyTo    string // the target of the block copy that was begun in this run, until its pivot
	guestDisk guestDisk
	activity  uint64 // see Hypervisor.Activity
	overtaken bool   // the VM has run elsewhere since this copy was started
	stranded  bool   // left paused by a migration that has ended
	// savedInRun is how often the VM had been started when its memory was saved.
	savedInRun int
	savedAt    time.Time
	// resumed is set if its latest run began from saved memory.
	resumed bool

	nics []nic
	boot guestBoot
	qemu *qemu // of its latest run on this machine; never nil once it is defined
}

// define puts a VM on a machine. The world is locked.
func (m *Machine) define(v *vm) {
	m.vms[v.info.ID] = v
	v.qemu = &qemu{}
	m.w.hasGuests = m.w.hasGuests || len(v.nics) > 0
	for _, disk := range v.disks {
		if !slices.Contains(m.w.users[disk], m) {
			m.w.users[disk] = append(m.w.users[disk], m)
		}
	}
}

// Add adds a machine, powered off.
func (w *World) Add(id haven.HostID, memoryMiB uint64) *Machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := &Machine{
		w: w, id: id, vms: map[haven.VMID]*vm{}, mistaken: map[haven.VMID]haven.VMState{}, load: haven.HostLoad{MemoryMiB: memoryMiB, CPUs: 16},
		startTakes: 300 * time.Millisecond, moveTakes: 400 * time.Millisecond, hints: make(chan struct{}, 1),
	}
	w.machines[id] = m
	return m
}

// PowerOn boots a machine. Its definitions survived, nothing runs; VMs with
// autostart start by themselves, as a VM manager would do it.
func (m *Machine) PowerOn() haven.BootID {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.on {
		return m.boot
	}
	m.w.boots++
	m.on, m.hung = true, nil
	m.boot = haven.BootID(fmt.Sprintf("boot-%s-%d", m.id, m.w.boots))
	m.tell(PowerOn, nil, "", "%s powers on, %s", m.id, m.boot)
	for _, id := range slices.Sorted(maps.Keys(m.vms)) {
		if v := m.vms[id]; v.info.Autostart {
			m.run(v, ByAutostart)
		}
	}
	return m.boot
}

// PowerOff cuts a machine's power: everything on it ends.
func (m *Machine) PowerOff() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.on {
		return
	}
	m.tell(PowerOff, nil, "", "%s loses its power", m.id)
	m.on = false
	m.boot = ""
	m.endStart()
	if m.hung != nil {
		close(m.hung)
		m.hung = nil
	}
	for id, v := range m.vms {
		if v.info.State.Present() && m.w.lease > 0 {
			m.w.locked[id] = staleLock{m, time.Now().Add(m.w.lease), v.disks}
		}
		if !v.info.Persistent {
			delete(m.vms, id)
			continue
		}
		if v.info.State == haven.VMShutOff && v.info.Reason == "saved" {
			continue // The VM's log keeps that reason.
		}
		v.info.State, v.info.Reason = haven.VMShutOff, "unknown"
	}
}

// On says whether the machine has power, and in which boot it is.
func (m *Machine) On() (bool, haven.BootID) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.on, m.boot
}

// Hang blocks or unblocks calls to the VM manager.
func (m *Machine) Hang(hung bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	switch {
	case hung && m.hung == nil:
		m.hung = make(chan struct{})
	case !hung && m.hung != nil:
		close(m.hung)
		m.hung = nil
	}
}

// Leases sets how long the storage keeps a machine's disk locks after it loses power.
// No other machine can start the affected VMs during that time.
func (w *World) Leases(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lease = d
}

// staleLock is the lock that a machine without power still has on a VM's disks.
type staleLock struct {
	holder *Machine
	until  time.Time
	disks  []string
}

// ReleaseLocks ends the locks that a machine left behind when it lost its power.
func (w *World) ReleaseLocks(host haven.HostID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.locked, func(_ haven.VMID, l staleLock) bool { return l.holder == w.machines[host] })
}

var errLocked = errors.New("failed to get \"write\" lock")

// UserStop shuts a VM down, as its user would; crashed says that it died.
func (m *Machine) UserStop(id haven.VMID, crashed bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	if !m.on || v == nil || !v.info.State.Present() {
		return
	}
	v.info.State, v.info.Reason, v.info.FullDisk = haven.VMShutOff, "shutdown", ""
	if crashed {
		v.info.State, v.info.Reason = haven.VMCrashed, "crashed"
	}
	m.tell(VMEnds, v, "", "%s ends on %s (%s)", v.info.Name, m.id, v.info.Reason)
	if !v.info.Persistent {
		delete(m.vms, id)
	}
	m.hint()
}

// Autostart sets a VM's autostart flag, as its user would.
func (m *Machine) Autostart(id haven.VMID, on bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v := m.vms[id]; v != nil {
		v.info.Autostart = on
	}
}

// Autostarts reports whether a VM has the autostart flag.
func (m *Machine) Autostarts(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.vms[id] != nil && m.vms[id].info.Autostart
}

// run starts a VM and checks for safety violations. The caller holds the world's lock.
func (m *Machine) run(v *vm, how How) {
	m.w.runGuests()
	m.checkMemory(v, how)
	v.qemu = &qemu{}
	v.boot = m.w.guests[v.info.ID].boot()
	if v.resumed {
		v.boot.age = v.boot.servicesUp + firstFramesTake
	}
	m.runs++
	v.guestDisk, v.copyTo = guestDisk{run: m.runs}, ""
	v.info.State, v.info.Reason, v.info.ManagedSave, v.overtaken = haven.VMRunning, "booted", false, false
	delete(m.w.locked, v.info.ID) // A VM that runs has taken over the locks on its disks.
	m.w.starts[v.info.ID]++
	m.tell(VMRuns, v, how, "%s runs on %s, %s", v.info.Name, m.id, how)
	m.checkDisk(v, how)
	m.checkTwice(v)
	m.hint()
}

// checkTwice records it when a VM executes on two machines. A copy that is cut off from all its
// disks does not count, and must never get them back.
func (m *Machine) checkTwice(v *vm) {
	if v.overtaken && !m.writes(v) {
		return // a stale copy that was paused, and goes on
	}
	at := slices.DeleteFunc(m.w.where(v.info.ID, executes), func(id haven.HostID) bool {
		other := m.w.machines[id]
		old := other.vms[v.info.ID]
		old.overtaken = other != m
		return other != m && !other.writes(old)
	})
	if len(at) > 1 {
		m.broken(v, fmt.Sprintf("P1 broken: %s runs on %v", v.info.Name, at))
	}
}

func (m *Machine) broken(v *vm, text string) {
	m.w.violations = append(m.w.violations, text)
	m.tell(Broken, v, "", "%s", text)
}

// executes reports whether a VM can write to its disks. A migration's target cannot until
// it resumes, and its source cannot after the switchover.
func executes(info haven.VMInfo) bool {
	handed := info.State == haven.VMPaused && (info.Reason == handedOver || info.Reason == arrived)
	return info.State.Present() && info.State != haven.VMIncoming && !handed
}

// handedOver is the reason of a VM that waits, paused, for the end of its own
// migration.
const handedOver = "migration"

func (m *Machine) hint() {
	select {
	case m.hints <- struct{}{}:
	default:
	}
}

// where returns the powered machines on which the VM satisfies the predicate.
func (w *World) where(id haven.VMID, is func(haven.VMInfo) bool) []haven.HostID {
	var at []haven.HostID
	for host, m := range w.machines {
		if v := m.vms[id]; m.on && v != nil && is(v.info) {
			at = append(at, host)
		}
	}
	slices.Sort(at)
	return at
}

// Present lists the VMs that really are on a machine, sorted.
func (m *Machine) Present() (ids []haven.VMID) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for id, v := range m.vms {
		if m.on && v.info.State.Present() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// RunsOn returns the machines on which a VM is running, paused or migrating.
func (w *World) RunsOn(id haven.VMID) []haven.HostID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.where(id, func(info haven.VMInfo) bool { return info.State.Present() })
}

// Writers returns the machines that run a VM with the disk at path.
func (w *World) Writers(path string) (hosts []haven.HostID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.users[path] {
		for _, v := range m.vms {
			if v.info.State != haven.VMRunning && v.info.State != haven.VMMigrating {
				continue
			}
			if slices.Contains(v.disks, path) && m.reaches(path) {
				hosts = append(hosts, m.id)
			}
		}
	}
	slices.Sort(hosts)
	return hosts
}

// Starts returns how often a VM was started.
func (w *World) Starts(id haven.VMID) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.starts[id]
}

// Violations lists every time that P1 was broken.
func (w *World) Violations() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.violations)
}

// Migrate live-migrates a running VM and returns when the migration ends. The switchover
// happens after transfer; the source then keeps a paused copy for the duration of handover.
func (w *World) Migrate(id haven.VMID, from, to *Machine, transfer, handover time.Duration) error {
	return w.migrate(id, from, to, transfer, handover, false)
}

// MigrateBare is Migrate without the definition, as virsh migrate is without --persistent.
func (w *World) MigrateBare(id haven.VMID, from, to *Machine, transfer, handover time.Duration) error {
	return w.migrate(id, from, to, transfer, handover, true)
}

func (w *World) migrate(id haven.VMID, from, to *Machine, transfer, handover time.Duration, bare bool) error {
	src, dst, err := w.beginMove(id, from, to, bare)
	if err != nil {
		return err
	}
	time.Sleep(transfer) //nolint:forbidigo // the machines do this by themselves
	if err := w.switchOver(src, dst, from, to); err != nil {
		return err
	}
	time.Sleep(handover) //nolint:forbidigo // likewise
	w.mu.Lock()
	defer w.mu.Unlock()
	if from.vms[id] == src && src.info.State == haven.VMPaused && src.info.Reason == handedOver {
		src.info.State, src.info.Reason = haven.VMShutOff, "migrated"
		from.hint()
	}
	return nil
}

func (w *World) beginMove(id haven.VMID, from, to *Machine, bare bool) (src, dst *vm, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	src = from.vms[id]
	old := to.vms[id]
	switch {
	case !from.on || !to.on || from.hung != nil || to.hung != nil || from.down || to.down || to.starting != nil:
		return nil, nil, errors.New("a machine does not answer")
	case src == nil || src.info.State != haven.VMRunning:
		return nil, nil, errors.New("it does not run there")
	case src.qemu.hangs():
		return nil, nil, errQEMUHangs
	case from.denied(src.disks...) != nil || to.denied(src.disks...) != nil:
		return nil, nil, errors.New("a machine is cut off from its disks")
	case old != nil && old.info.State.Present():
		return nil, nil, errors.New("it is at the target already")
	}
	copied := *src
	dst = &copied
	src.info.State, src.info.Reason = haven.VMMigrating, ""
	dst.info.State, dst.info.Reason, dst.info.Autostart = haven.VMIncoming, "", false
	dst.info.Persistent = !bare || old != nil && old.info.Persistent
	to.define(dst)
	from.tell(VMMoves, src, "", "%s begins to move from %s to %s", src.info.Name, from.id, to.id)
	from.hint()
	to.hint()
	return src, dst, nil
}

// switchOver resumes the VM on the target, or on the source if only that copy survives.
func (w *World) switchOver(src, dst *vm, from, to *Machine) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := src.info.ID
	// A machine that lost its power lost the process with it.
	leaves := from.on && from.vms[id] == src && src.info.State == haven.VMMigrating
	arrives := to.on && to.vms[id] == dst && dst.info.State == haven.VMIncoming
	defer from.hint()
	defer to.hint()
	switch {
	case leaves && arrives && from.hung == nil && to.hung == nil && !from.down && !to.down:
		dst.boot = src.boot
		src.info.State, src.info.Reason = haven.VMPaused, handedOver
		dst.info.State, dst.info.Reason = haven.VMRunning, "migrated"
		from.tell(VMLeaves, src, "", "%s is handed over by %s", src.info.Name, from.id)
		to.tell(VMRuns, dst, ByMigration, "%s runs on %s, %s", dst.info.Name, to.id, ByMigration)
		to.checkTwice(dst)
		return nil
	case arrives:
		delete(to.vms, id)
	}
	if leaves {
		src.info.State, src.info.Reason = haven.VMRunning, "migration-failed"
	}
	from.tell(VMMoves, src, "", "%s does not move from %s to %s", src.info.Name, from.id, to.id)
	return errors.New("migration failed")
}
