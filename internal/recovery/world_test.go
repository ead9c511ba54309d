package recovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

// world is what the Machine works on: a real ledger, and minimal models of hosts with agents, VMs and a BMC. Time passes
// only when nothing is left to do.
type world struct {
	shortages SpaceShortages // of the storage that all hosts share

	missingDisks []string // on every host
	fetchError   error    // of every FetchDefinition
	copyError    error    // of every CopyDefinition

	backup         []byte // a copy of the ledger
	tpms           map[haven.VMID]bool
	needs          map[haven.VMID]haven.VMNeeds
	now            time.Time
	begin          time.Time
	cfg            Config
	state          *ledger.State
	m              *Machine
	self           haven.HostID
	term           uint64
	index          uint64
	hosts          map[haven.HostID]*host
	safetyLimits   []haven.Hold
	commitsPending bool
	events         []event
	done           []Done
	inFlight       map[string]int // the running actions of all masters, by key
	masterNumber   int            // counts masters; the results of an earlier master's actions are dropped

	wantedRunning   map[haven.VMID]bool // whether each VM's user wants it to run
	names           map[haven.VMID]string
	definitionTexts map[haven.VMID]string // the definitions that were changed
	// policies has the policy of each definition that has one. Such a VM also has a disk.
	policies map[haven.VMID]haven.Policy
	// guests is nil until a script gives the guests traffic.
	guests *guestWorld
	// powerOnError is why hosts cannot be powered on, or empty if they can.
	powerOnError string
	// fence decides the result of a power-off, and delay how long an action takes.
	fence func(h *host) (proves bool, after time.Duration, detail string)
	delay func(a Action) time.Duration
	// commit may lose the commands of a step.
	commit func(cmds []ledger.Command) bool
	// editView may replace the Machine's view of a host, for example with an older one.
	editView func(id haven.HostID, fresh HostView) HostView

	log        func(format string, args ...any)
	violations []string
	rejected   map[string]int
	steps      int
	// checkingDisks is how many hosts are checking disks now, and maxCheckingDisks is its maximum.
	checkingDisks, maxCheckingDisks int
}

type event struct {
	at time.Time
	do func()
}

// host is one hypervisor with its agent.
type host struct {
	id              haven.HostID
	role            haven.Role
	boot            haven.BootID
	state           haven.StateID
	inc             haven.Incarnation
	boots           int
	on              bool         // powered, and its kernel works
	agent           bool         // its agent works
	network         bool         // its agent reaches the master
	registered      bool         // in this boot
	ignoresRequests bool         // it still reports
	reportsRejected bool         // the ledger rejects its reports
	partial         bool         // its inventories are incomplete
	dormantVMs      []haven.VMID // the VMs that it has files of while libvirt does not run
	finishError     string       // why migrations to it cannot be finished
	keepsAutostart  bool         // libvirt fails to disable autostart
	refuses         string
	busy            int // percent
	leave           haven.LeaveReason
	readOff         bool // its BMC readings are enough for a proof
	freeMiB         uint64
	watchdog        string        // the state of its watchdog's countdown
	fired           *haven.Proof  // the proof from that countdown
	verdict         haven.Verdict // overrides the true state
	hold            haven.Hold
	lateHeartbeat   bool      // see knowledge.Observations.LateHeartbeat
	since           time.Time // since when it has not been healthy
	vms             map[haven.VMID]haven.VMInfo
	starting        map[haven.VMID]bool // starts that libvirt has not finished
	orders          map[haven.VMID]hostOrder
	onOrder         string // the result of orders: refuse, fail, lock, unknown or lose
	startTakes      time.Duration
	heartbeat       *knowledge.Heartbeat
	agentListed     []haven.VMID // the VMs in its agent's last heartbeat, if heartbeat is the helper's
	frozenReport    *HostView    // if set, it replaces the current report
	// quarantine is the detector's reason for a quarantine. onStop is the result of a stop: "" ends the VM, "stuck"
	// leaves its process in the kernel, and "forget" ends the VM but loses the answer.
	quarantine, onStop string
	onRemediation      string // the result of remediations: refuse, fails-again or forget
	hungStore          string
	hungGuests         map[haven.VMID]bool // guests that hang while their VMs run
	released           map[haven.VMID]bool
	// lacks has the disks and networks that are missing. disksChecked counts the disks that it was asked about.
	lacks        map[string]bool
	disksChecked int
	// moves has the migrations that its agent was asked for, and onMove is their result.
	moves       map[haven.VMID]*hostMigration
	onMove      string
	moveTakes   time.Duration
	staleCopies map[haven.VMID]bool // copies whose source kept running without them
}

type hostOrder struct {
	order  haven.Order
	status haven.OrderStatus
	detail string
	locked bool
}

func newWorld() *world {
	begin := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	w := &world{
		now: begin, begin: begin, state: ledger.New(""), self: "m", term: 1, hosts: map[haven.HostID]*host{}, inFlight: map[string]int{},
		wantedRunning: map[haven.VMID]bool{}, names: map[haven.VMID]string{}, definitionTexts: map[haven.VMID]string{}, policies: map[haven.VMID]haven.Policy{}, rejected: map[string]int{},
		cfg: Config{
			Action: haven.ActionOff, Hosts: map[haven.HostID]HostConfig{},
			PowerOffLimit: fencing.Limit{Count: 3, Window: time.Hour}, ReportAfter: 3 * time.Second, ReturnAfter: 5 * time.Second, AbsenceAge: 2 * time.Second,
			StorageLostDelay: 60 * time.Second, MovesPerHost: 2, MovesTotal: 4, ShutdownTimeout: time.Minute,
			HoldAlarmAfter: 5 * time.Minute, HoldAlarmEvery: 10 * time.Minute,
			UnknownAfter: 10 * time.Second, Limits: vmrestart.PlanLimits{StartsPerHost: 2}, ProtectAll: true,
		},
		log: func(string, ...any) {},
	}
	w.fence = func(*host) (bool, time.Duration, string) { return true, 2 * time.Second, "off, read twice" }
	w.delay = func(Action) time.Duration { return 20 * time.Millisecond }
	w.commit = func([]ledger.Command) bool { return true }
	w.editView = func(_ haven.HostID, fresh HostView) HostView { return fresh }
	if err := w.apply(ledger.Found{Cluster: "c", Generation: 1, By: "op", At: w.now}); err != nil {
		panic(err)
	}
	w.state.Level = ledger.MinLevel
	w.m = New(w.cfg)
	return w
}

// editHost changes the settings of one host. Copies of the Config share the change.
func (c *Config) editHost(id haven.HostID, edit func(*HostConfig)) {
	hc := c.Hosts[id]
	edit(&hc)
	c.Hosts[id] = hc
}

func (w *world) addHost(id haven.HostID, role haven.Role) *host {
	h := &host{
		id: id, role: role, state: haven.StateID("s-" + id), on: true, agent: true, network: true, freeMiB: 8192, startTakes: 300 * time.Millisecond,
		vms: map[haven.VMID]haven.VMInfo{}, starting: map[haven.VMID]bool{}, orders: map[haven.VMID]hostOrder{},
		released: map[haven.VMID]bool{}, hungGuests: map[haven.VMID]bool{}, moves: map[haven.VMID]*hostMigration{}, staleCopies: map[haven.VMID]bool{},
	}
	w.hosts[id] = h
	w.cfg.editHost(id, func(hc *HostConfig) { hc.HasFenceDevice = true })
	w.bootHost(h)
	return h
}

func (w *world) sortedHosts() []*host {
	return slices.SortedFunc(maps.Values(w.hosts), func(a, b *host) int { return cmp.Compare(a.id, b.id) })
}

// bootHost boots a host, with no VM running on it.
func (w *world) bootHost(h *host) {
	h.boots++
	h.boot, h.on, h.agent, h.registered = haven.BootID(fmt.Sprintf("%s/%d", h.id, h.boots)), true, true, false
	h.inc++
	h.verdict, h.hold, h.leave, h.watchdog, h.readOff = "", haven.Hold{}, haven.LeaveNone, "", false
	clear(h.released)
	w.off(h)
	h.on = true
	w.register(h)
}

// off powers a host off, which ends its VMs.
func (w *world) off(h *host) {
	h.on = false
	clear(h.starting)
	for id, info := range h.vms {
		if info.State.Present() {
			info.State, info.Reason = haven.VMShutOff, "unknown"
			h.vms[id] = info
		}
	}
}

// declareWatchdog puts an armed watchdog into the ledger.
func (w *world) declareWatchdog(h *host) {
	_ = w.apply(ledger.DeclareWatchdog{
		Host: h.id, Boot: h.boot, State: h.state, Incarnation: h.inc, Number: w.state.Hosts[h.id].WatchdogReportNumber + 1,
		Watchdog: haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}},
	})
	h.watchdog = "its watchdog is armed with 30s, and the proof by time is awaited"
}

// fireWatchdog resets a host by its watchdog, with the proof. The host stays off.
func (w *world) fireWatchdog(h *host) {
	w.off(h)
	w.proveByWatchdog(h)
}

// proveByWatchdog ends a host's watchdog countdown with a proof.
func (w *world) proveByWatchdog(h *host) {
	h.watchdog = "its armed watchdog must have fired"
	h.fired = &haven.Proof{Kind: haven.ProofWatchdog, Host: h.id, Boot: h.boot, By: string(w.self), At: w.now, Detail: h.watchdog}
}

func (w *world) register(h *host) {
	if !h.on || !h.agent || !h.network || w.state.IsRegisteredAs(h.id, h.boot, h.state) && h.registered {
		return
	}
	h.registered = w.apply(ledger.RegisterHost{Host: h.id, Role: h.role, Boot: h.boot, State: h.state, Incarnation: h.inc, Level: ledger.Newest, At: w.now}) == nil
}

// apply puts a command through the log.
func (w *world) apply(c ledger.Command) error {
	data, err := ledger.Encode(c)
	if err != nil {
		panic(err)
	}
	cmds, err := ledger.Decode(data)
	if err != nil {
		panic(err)
	}
	w.index++
	err = w.state.Apply(cmds[0], ledger.Position{Index: w.index, Term: w.term})
	if err == nil {
		w.checkCommand(cmds[0])
	}
	return err
}

// checkCommand checks a committed command against the true state of the hosts.
func (w *world) checkCommand(c ledger.Command) {
	switch c := c.(type) {
	case ledger.CommitOrder:
		for _, h := range w.sortedHosts() {
			if h.vms[c.Order.VM].State.Present() && h.vms[c.Order.VM].State != "" || h.starting[c.Order.VM] {
				w.violation("P1: order %s was committed while %s is %q on %s", c.Order.ID, w.names[c.Order.VM], h.vms[c.Order.VM].State, h.id)
			}
		}
	case ledger.ProtectVM:
		if w.hosts[c.Host].vms[c.VM].Autostart {
			w.violation("P1: %s is protected, but %s still autostarts it", w.names[c.VM], c.Host)
		}
	case ledger.FreeVM:
		// An incoming migration does not make its owner's earlier report false.
		if h := w.hosts[c.Host]; h.on && h.boot == c.Boot && h.vms[c.VM].State.Present() && h.vms[c.VM].State != "" && h.vms[c.VM].State != haven.VMIncoming {
			w.violation("P1: %s was freed (%s) while it is %q on %s", w.names[c.VM], c.By, h.vms[c.VM].State, h.id)
		}
		if h := w.hosts[c.Host]; h.on && h.boot == c.Boot && h.hungStore != "" {
			w.violation("P1: %s was freed (%s) while a write of it may be under way: store %s hangs on %s", w.names[c.VM], c.By, h.hungStore, h.id)
		}
	case ledger.BeginFence:
		if w.state.Hosts[w.state.Incidents[c.ID].Host].Maintenance != nil || w.state.Disarm != nil {
			w.violation("P6: %s is fenced while it is held back", c.ID)
		}
	case ledger.BeginOn:
		in := w.state.Incidents[c.ID]
		l := w.state.Hosts[in.Host]
		if in.Proof == nil || l.Maintenance != nil || w.state.Disarm != nil {
			w.violation("P6: %s is switched on while it is held back, or not confirmed off", in.Host)
		}
	case ledger.ProveDead:
		if h := w.hosts[c.Proof.Host]; h.on && h.boot == c.Proof.Boot {
			w.violation("P2: %s is on, but the ledger records it as dead", h.id)
		}
	case ledger.ProveOff:
		if h := w.hosts[c.Proof.Host]; h.on && h.boot == c.Proof.Boot {
			w.violation("P2: %s is on, but the ledger records it as off", h.id)
		}
	}
}

func (w *world) violation(format string, args ...any) {
	w.violations = append(w.violations, fmt.Sprintf("%s "+format, append([]any{w.clock()}, args...)...))
}

func (w *world) clock() string { return fmt.Sprintf("%.3f", w.now.Sub(w.begin).Seconds()) }

func (w *world) after(d time.Duration, do func()) {
	w.events = append(w.events, event{w.now.Add(d), do})
	slices.SortStableFunc(w.events, func(a, b event) int { return a.at.Compare(b.at) })
}

// newMaster replaces the Machine, as a new master would. The old one's actions continue, and their results arrive if the
// same host becomes master again.
func (w *world) newMaster() {
	w.masterNumber++
	w.term++
	w.done = nil
	w.now = w.now.Add(time.Microsecond) // no two masters at one instant
	w.m = New(w.cfg)
}

// run steps the Machine for d.
func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); ; {
		again, wake := w.step()
		if again {
			wake = time.Millisecond
		}
		next := w.now.Add(wake)
		if len(w.events) > 0 && w.events[0].at.Before(next) {
			next = w.events[0].at
		}
		if next.After(end) || len(w.violations) > 0 {
			w.now = end
			return
		}
		w.now = next
		for len(w.events) > 0 && !w.events[0].at.After(w.now) {
			e := w.events[0]
			w.events = w.events[1:]
			e.do()
		}
	}
}

// step steps the Machine once and carries out its output, in the order of the contract. It reports whether a command was
// proposed.
func (w *world) step() (bool, time.Duration) {
	in := Input{Now: w.now, Self: w.self, Term: haven.Term{Generation: w.state.Generation, Term: w.term}, SafetyLimits: w.safetyLimits, Hosts: map[haven.HostID]HostView{}, Done: w.done}
	w.done, in.CommitsPending = nil, w.commitsPending
	for _, h := range w.sortedHosts() {
		w.register(h)
		v := w.editView(h.id, w.view(h))
		v.Connected = v.Connected && w.state.IsRegisteredAs(h.id, h.boot, h.state)
		in.Hosts[h.id] = v
	}
	checkUnchanged := w.checkUnchanged()
	out := w.m.Step(w.state, in)
	if !checkUnchanged() {
		w.violation("Step changed the ledger")
	}
	for _, n := range out.Notices {
		if n.Alarm {
			w.log("alarm %s: %s", n.Kind, n.Text)
		}
	}
	if len(out.Commands) > 0 && !w.commit(out.Commands) {
		w.log("(not committed)")
		for _, a := range out.Actions {
			w.done = append(w.done, Done{Action: a, Begun: w.now, Err: errors.New("decisions were not committed")})
		}
		return false, 250 * time.Millisecond
	}
	for _, c := range out.Commands {
		err := w.apply(c)
		w.log("%s", summary(w, c, err))
		w.watchRejections(c, err)
	}
	for _, a := range out.Actions {
		w.beginAction(a)
	}
	return len(out.Commands) > 0, out.Wake
}

// checkUnchanged returns a check that the ledger has not changed. That is expensive, so only every 17th step does it.
func (w *world) checkUnchanged() func() bool {
	if w.steps++; w.steps%17 != 0 {
		return func() bool { return true }
	}
	text := func() string {
		data, err := json.Marshal(w.state)
		if err != nil {
			panic(err)
		}
		return string(data)
	}
	before := text()
	return func() bool { return text() == before }
}

// watchRejections detects a Machine that keeps proposing a command that the ledger rejects.
func (w *world) watchRejections(c ledger.Command, err error) {
	key := ledger.Kind(c)
	if err == nil {
		delete(w.rejected, key)
		return
	}
	if w.rejected[key]++; w.rejected[key] > 25 {
		w.violation("P8: %s was proposed and rejected %d times in a row: %v", key, w.rejected[key], err)
	}
}

// at returns the span of a list that was true at one known moment.
func at(t time.Time) knowledge.Span { return knowledge.Span{Earliest: t, Latest: t} }

// observed returns observations that consist of some heartbeats.
func observed(heartbeats ...knowledge.Heartbeat) knowledge.Observations {
	return knowledge.Observations{Heartbeats: heartbeats}
}

func (w *world) view(h *host) (v HostView) {
	v = HostView{Boot: w.bootKnown(h), Connected: h.on && h.agent && h.network && h.registered, Explanation: "scripted", Hold: h.hold, Leave: h.leave, Off: h.readOff, Observed: knowledge.Observations{LateHeartbeat: h.lateHeartbeat}}
	v.Watchdog, v.WatchdogProof = h.watchdog, h.fired
	v.DevicesAnswer, _, _ = w.fence(h)
	v.Verdict = h.verdict
	if v.Verdict == "" {
		v.Verdict = haven.VerdictHealthy
		if !v.Connected {
			v.Verdict = haven.VerdictSuspect
		}
	}
	if v.Verdict == haven.VerdictHealthy {
		h.since = time.Time{}
	} else if h.since.IsZero() {
		h.since = w.now
	}
	if !h.since.IsZero() {
		v.SuspectedFor = w.now.Sub(h.since)
	}
	if h.heartbeat != nil {
		v.Observed.Heartbeats = []knowledge.Heartbeat{*h.heartbeat}
		if h.agentListed != nil {
			v.Observed.Heartbeats = append(v.Observed.Heartbeats, knowledge.Heartbeat{Boot: h.heartbeat.Boot, ByAgent: true, VMs: h.agentListed})
		}
	}
	if h.reportsRejected {
		v.Observed.RejectedVMs = w.inventory(h).VMs
	}
	if !v.Connected {
		return v
	}
	v.RawInventory, v.RefusalReason, v.Quarantine = w.inventory(h), h.refuses, h.quarantine
	v.StoppedByHaven, v.HungStore = slices.Sorted(maps.Keys(h.released)), h.hungStore
	v.SpaceShortages = w.shortages
	v.HungGuests = slices.Sorted(maps.Keys(h.hungGuests))
	v.Guests = w.guestReports(h)
	defer func() {
		if h.frozenReport != nil {
			v.RawInventory, v.Load = h.frozenReport.RawInventory, h.frozenReport.Load
		}
	}()
	used := uint64(0)
	for _, info := range h.vms {
		if info.State.Present() {
			used += info.MemoryMiB
		}
	}
	v.Load = haven.HostLoad{MemoryMiB: h.freeMiB, MemoryFreeMiB: h.freeMiB - min(used, h.freeMiB), BusyPercent: h.busy}
	for _, id := range slices.Sorted(maps.Keys(h.orders)) {
		if o := h.orders[id]; o.order.TargetBoot == h.boot && o.order.TargetState == h.state && h.onOrder != "lose" {
			v.RawOrders = append(v.RawOrders, w.reportOf(h, o))
		}
	}
	return v
}

// bootKnown returns the boot that the detector evaluates, which is the ledger's.
func (w *world) bootKnown(h *host) haven.BootID {
	if l := w.state.Hosts[h.id]; l != nil {
		return l.Boot
	}
	return ""
}

func (w *world) reportOf(h *host, o hostOrder) haven.OrderReport {
	return haven.OrderReport{Boot: h.boot, State: h.state, Order: o.order.ID, VM: o.order.VM, Epoch: o.order.Epoch, Status: o.status, Detail: o.detail, Locked: o.locked}
}

func (w *world) inventory(h *host) haven.Inventory {
	inv := haven.Inventory{Host: h.id, Boot: h.boot, Complete: !h.partial}
	if h.partial && h.dormantVMs != nil {
		inv.Dormant, inv.Known, inv.Why = true, h.dormantVMs, "connection refused"
		return inv
	}
	for _, id := range slices.Sorted(maps.Keys(h.vms)) {
		info := h.vms[id]
		if h.starting[id] {
			info.State = haven.VMUnknown // libvirt is starting it
		} else if info.State == haven.VMUnknown {
			inv.Processes = append(inv.Processes, id) // its QEMU runs, but its state is not reported
		}
		inv.VMs = append(inv.VMs, info)
	}
	inv.Writers = w.writersOn(inv.VMs)
	for _, id := range slices.Sorted(maps.Keys(h.starting)) {
		if _, defined := h.vms[id]; !defined {
			inv.VMs = append(inv.VMs, haven.VMInfo{ID: id, State: haven.VMUnknown, Reason: "it is being started"})
		}
	}
	return inv
}

func vmID(name string) haven.VMID {
	sum := sha256.Sum256([]byte(name))
	s := hex.EncodeToString(sum[:16])
	return haven.VMID(strings.Join([]string{s[:8], s[8:12], s[12:16], s[16:20], s[20:]}, "-"))
}

func definition(name string) ledger.Definition {
	d, err := new(ledger.Packer).Pack([]byte("<domain>" + name + "</domain>"))
	if err != nil {
		panic(err)
	}
	return d
}

// definitionOf returns a VM's current definition.
func (w *world) definitionOf(id haven.VMID) ledger.Definition {
	return definition(cmp.Or(w.definitionTexts[id], w.names[id]))
}

func (w *world) factsOf(id haven.VMID) haven.VMFacts {
	facts := haven.VMFacts{Version: haven.FactsVersion, Needs: haven.VMNeeds{Listed: true}}
	if p, ok := w.policies[id]; ok {
		facts.Policy, facts.Needs.Disks = p, []string{"/srv/" + w.names[id] + ".img"}
	}
	if needs, ok := w.needs[id]; ok {
		facts.Needs = needs
	}
	if w.tpms[id] {
		facts.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleTPMState, Device: "tpm emulator", Why: "the state of its TPM is on this host"}}
	}
	return facts
}

// remediate simulates an agent that remediates a VM. A guest that was reset, or got its storage back, continues.
func (w *world) remediate(a Remediate, end func(Done)) {
	h := w.hosts[a.Host]
	switch {
	case a.Action == ledger.RemediationStop:
		w.stop(Stop{Host: a.Host, Boot: a.Boot, VM: a.VM, Epoch: a.Epoch}, end)
	case !h.on || !h.agent || !h.network || h.ignoresRequests || h.boot != a.Boot:
		end(Done{Err: haven.ErrUnavailable})
	case h.onRemediation == "refuse":
		end(Done{Err: errors.New("an order for it is at work"), Refused: true})
	case h.vms[a.VM].State == haven.VMMigrating: // libvirt allows nothing else during a migration.
		end(Done{Err: errors.New("it is on its way to another host"), Refused: true})
	default:
		for _, other := range w.sortedHosts() {
			if s := other.vms[a.VM].State; other != h && other.on && s.Present() && s != "" {
				w.violation("P1: %s resumes on %s while it is %s on %s", w.names[a.VM], h.id, s, other.id)
			}
		}
		if h.onRemediation != "fails-again" {
			w.set(h, a.VM, haven.VMRunning, "unpaused")
			delete(h.hungGuests, a.VM)
		}
		if h.onRemediation == "forget" {
			end(Done{Err: haven.ErrUnavailable})
			return
		}
		end(Done{Detail: "it runs"})
	}
}

// addVM simulates a user who defines a VM and starts it.
func (w *world) addVM(name string, h *host, mib uint64) haven.VMID {
	id := vmID(name)
	w.names[id], w.wantedRunning[id] = name, true
	h.vms[id] = haven.VMInfo{ID: id, Name: name, State: haven.VMRunning, Persistent: true, MemoryMiB: mib, DefinitionSHA: definition(name).SHA}
	return id
}

// set changes a VM on a host.
func (w *world) set(h *host, id haven.VMID, state haven.VMState, reason string) {
	info := h.vms[id]
	info.State, info.Reason = state, reason
	info.FullDisk = ""
	h.vms[id] = info
	if state == haven.VMRunning {
		delete(h.released, id) // it was started since
	} else {
		delete(h.hungGuests, id)
	}
}

// start starts a VM, for an order or by hand.
func (w *world) start(h *host, id haven.VMID) {
	for _, other := range w.sortedHosts() {
		if s := other.vms[id].State; other != h && other.on && s.Present() && s != "" {
			w.violation("P1: %s starts on %s while it is %s on %s", w.names[id], h.id, s, other.id)
		}
	}
	delete(h.released, id)
	mib := uint64(0)
	if vm := w.state.VMs[id]; vm != nil {
		mib = vm.MemoryMiB
	}
	h.vms[id] = haven.VMInfo{ID: id, Name: w.names[id], State: haven.VMRunning, Persistent: true, MemoryMiB: mib, DefinitionSHA: w.definitionOf(id).SHA}
	w.log("       %s runs on %s", w.names[id], h.id)
}

// beginAction begins an action.
func (w *world) beginAction(a Action) {
	masterNumber, begun := w.masterNumber, w.now
	key := fmt.Sprintf("%s of master %d", a.Key(), masterNumber)
	if f, ok := a.(Fence); ok {
		in := w.state.Incidents[f.Incident]
		if attempt, pending := in.PendingAttempt(); !pending || attempt.N != f.N {
			w.violation("P7: fence %d of %s without its attempt in the ledger", f.N, f.Host)
		}
		w.log("action power off %s, attempt %d", f.Host, f.N)
	}
	if o, ok := a.(SendOrder); ok {
		if vm := w.state.VMs[o.VM]; vm == nil || vm.Order == nil || vm.Order.ID != o.Order {
			w.violation("P7: order %s is sent and was never in the ledger", o.Order)
		}
	}
	if w.inFlight[key]++; w.inFlight[key] > 1 {
		w.violation("%s is under way %d times", key, w.inFlight[key])
	}
	end := func(d Done) {
		w.inFlight[key]--
		d.Action, d.Begun = a, begun
		if masterNumber == w.masterNumber || w.self == "again" {
			w.done = append(w.done, d)
		}
	}
	switch a := a.(type) {
	case Fence:
		w.fenceHost(a, masterNumber, end)
	case PowerOn:
		w.powerOn(a, masterNumber, end)
	case Blink:
		w.log("action blink %s", a.Host)
		w.after(w.delay(a), func() { end(Done{Detail: "bmc: blinks"}) })
	case ListVMs:
		h, half := w.hosts[a.Host], w.delay(a)/2
		w.after(half, func() {
			inv, answers := w.inventory(h), h.on && h.agent && h.network && !h.ignoresRequests
			w.after(half, func() {
				if !answers || !h.network {
					end(Done{Err: haven.ErrUnavailable})
					return
				}
				end(Done{Inventory: &inv})
			})
		})
	case CheckDisks:
		w.checkingDisks++
		w.maxCheckingDisks = max(w.maxCheckingDisks, w.checkingDisks)
		w.after(w.delay(a), func() { w.checkingDisks--; w.checkDisks(a, end) })
	case Remediate:
		w.log("action %s %s on %s", a.Action, w.names[a.VM], a.Host)
		if r, pending := w.state.VMs[a.VM].CurrentRemediation(); !pending || r.N != a.N {
			w.violation("P7: %s is remediated without a record in the ledger", w.names[a.VM])
		}
		w.after(w.delay(a), func() { w.remediate(a, end) })
	case Stop:
		w.log("action stop %s on %s", w.names[a.VM], a.Host)
		w.after(w.delay(a), func() { w.stop(a, end) })
	case SendOrder:
		w.after(w.delay(a), func() { w.deliver(a, end) })
	case Move:
		w.after(w.delay(a), func() { w.move(a, end) })
	case CheckMigration:
		w.after(0, func() { end(Done{}) })
	case FinishMigration:
		w.after(w.delay(a), func() { end(Done{Err: w.finishMigration(a)}) })
	case ShutDown:
		w.after(w.delay(a), func() { w.shutDown(a, end) })
	case CopyDefinition:
		w.after(w.delay(a), func() {
			h := w.hosts[a.Host]
			info, ok := h.vms[a.VM]
			if !ok || !h.on || !h.agent || !h.network {
				end(Done{Err: haven.ErrUnavailable})
				return
			}
			end(Done{Info: info, Boot: h.boot, Definition: w.definitionOf(a.VM), Facts: w.factsOf(a.VM), Err: w.copyError})
		})
	case FetchDefinition:
		w.after(w.delay(a), func() {
			h := w.hosts[a.Host]
			info, ok := h.vms[a.VM]
			if !ok || !h.on || !h.agent || !h.network {
				end(Done{Err: haven.ErrUnavailable})
				return
			}
			facts := w.factsOf(a.VM)
			facts.HasPolicy = info.HasPolicy
			end(Done{Info: info, Boot: h.boot, Definition: w.definitionOf(a.VM), Facts: facts, MissingDisks: w.missingDisks, Err: w.fetchError})
		})
	case DisableAutostart:
		w.after(0, func() { w.disableAutostart(a, end) })
	}
}

// checkDisks simulates an agent that tries to read disks.
func (w *world) checkDisks(a CheckDisks, end func(Done)) {
	h := w.hosts[a.Host]
	if !h.on || !h.agent || !h.network || h.ignoresRequests {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	h.disksChecked += len(a.Disks)
	var readable []haven.Tri
	for _, disk := range a.Disks {
		readable = append(readable, haven.TriOf(!h.lacks[disk]))
	}
	end(Done{Readable: readable})
}

// disableAutostart simulates an agent that disables a VM's autostart.
func (w *world) disableAutostart(a DisableAutostart, end func(Done)) {
	h := w.hosts[a.Host]
	info, ok := h.vms[a.VM]
	if !ok || !h.on || !h.agent || !h.network || h.keepsAutostart {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	was := info.Autostart
	info.Autostart = false
	h.vms[a.VM] = info
	end(Done{Autostart: was})
}

// fenceHost simulates the fencing levels. It checks the permit right before the command is sent.
func (w *world) fenceHost(a Fence, masterNumber int, end func(Done)) {
	h := w.hosts[a.Host]
	proves, after, detail := w.fence(h)
	w.after(after, func() {
		in := w.state.Incidents[a.Incident]
		attempt, pending := in.PendingAttempt()
		if h.on && (masterNumber != w.masterNumber || !pending || attempt.N != a.N || !in.Open() || w.state.Hosts[a.Host].Boot != a.Boot || w.state.BlockedByDisarm(in.ID) || h.verdict != haven.VerdictFailed && h.verdict != haven.VerdictDead) {
			end(Done{Err: errors.New("not permitted: it came back, or the ledger does not ask for it any more"), Detail: "not permitted"})
			return
		}
		if pending && attempt.N == a.N && attempt.Unsent {
			_ = w.apply(ledger.NoteIncident{ID: a.Incident, SendingAttempt: a.N})
		}
		if !proves {
			end(Done{Err: errors.New(detail)})
			return
		}
		w.off(h)
		end(Done{Detail: detail, Proof: &haven.Proof{Kind: haven.ProofPowerOff, Host: a.Host, Boot: a.Boot, By: string(w.self), At: w.now, Detail: detail}})
	})
}

// powerOn simulates a device that powers a host on, unless it is on already.
func (w *world) powerOn(a PowerOn, masterNumber int, end func(Done)) {
	h := w.hosts[a.Host]
	if in := w.state.Incidents[a.Incident]; !in.SwitchingOn() {
		w.violation("P7: %s is switched on without a record in the ledger", a.Host)
	}
	w.log("action switch on %s", a.Host)
	w.after(2*time.Second, func() {
		in, l := w.state.Incidents[a.Incident], w.state.Hosts[a.Host]
		switch {
		case masterNumber != w.masterNumber || !in.SwitchingOn() || l.Boot != a.Boot || l.Maintenance != nil || w.state.Disarm != nil:
			end(Done{Err: errors.New("not permitted: the ledger does not ask for it any more")})
			return
		case w.powerOnError != "":
			end(Done{Err: errors.New(w.powerOnError)})
			return
		case !h.on:
			w.after(5*time.Second, func() {
				if !h.on {
					w.bootHost(h)
				}
			})
		}
		end(Done{Detail: "bmc: on"})
	})
}

// stop simulates an agent that stops a VM.
func (w *world) stop(a Stop, end func(Done)) {
	h := w.hosts[a.Host]
	if !h.on || !h.agent || !h.network || h.ignoresRequests || h.boot != a.Boot {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	h.released[a.VM] = true
	if h.onStop == "stuck" {
		w.set(h, a.VM, haven.VMStopping, "")
		end(Done{Gone: haven.No, Detail: "its process is still there"})
		return
	}
	if h.vms[a.VM].State.Present() {
		w.set(h, a.VM, haven.VMShutOff, "destroyed")
		w.log("       %s ends on %s", w.names[a.VM], a.Host)
	}
	if h.onStop == "forget" {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	if h.hungStore != "" {
		end(Done{Gone: haven.Unknown, Detail: "its process is gone, but store " + h.hungStore + " hangs"})
		return
	}
	end(Done{Gone: haven.Yes, Detail: "shut off, and no process of it"})
}

// deliver simulates an agent that receives an order.
func (w *world) deliver(a SendOrder, end func(Done)) {
	h := w.hosts[a.Host]
	vm := w.state.VMs[a.VM]
	if !h.on || !h.agent || !h.network || h.ignoresRequests || vm == nil || vm.Phase != ledger.PhaseOrdered || vm.Order.ID != a.Order {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	o := vm.Order.Order
	if o.TargetBoot != h.boot || o.TargetState != h.state {
		end(Done{Err: haven.ErrNotFound})
		return
	}
	at, known := h.orders[a.VM]
	if !known || at.order != o {
		at = hostOrder{order: o, status: haven.OrderAccepted}
		switch h.onOrder {
		case "refuse":
			at.status, at.detail = haven.OrderRefused, "its disk cannot be read"
		case "fail":
			at.status, at.detail = haven.OrderFailed, "no such network"
		case "lock":
			at.status, at.detail, at.locked = haven.OrderFailed, "Failed to get \"write\" lock", true
		case "unknown":
			at.status, at.detail = haven.OrderUnknown, "start was not answered"
			h.starting[a.VM] = true
		default:
			h.starting[a.VM] = true
			w.after(h.startTakes, func() { w.carryOut(h, o) })
		}
		h.orders[a.VM] = at
	}
	if h.onOrder == "lose" {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	r := w.reportOf(h, at)
	end(Done{Report: &r})
}

// carryOut starts the VM of an order, if the host has not rebooted.
func (w *world) carryOut(h *host, o haven.Order) {
	if !h.on || h.boot != o.TargetBoot || !h.starting[o.VM] {
		return
	}
	delete(h.starting, o.VM)
	w.start(h, o.VM)
	if at := h.orders[o.VM]; at.order == o {
		at.status, at.detail = haven.OrderStarted, ""
		h.orders[o.VM] = at
	}
}

// running lists the hosts on which a VM really runs.
func (w *world) running(id haven.VMID) []haven.HostID {
	var at []haven.HostID
	for _, h := range w.sortedHosts() {
		if h.on && h.vms[id].State == haven.VMRunning {
			at = append(at, h.id)
		}
	}
	return at
}

// summary formats a command as a line of a transcript.
func summary(w *world, c ledger.Command, err error) string {
	var s string
	name := func(id haven.VMID) string { return cmp.Or(w.names[id], string(id)) }
	switch c := c.(type) {
	case ledger.OpenIncident:
		s = fmt.Sprintf("open %s: %s", c.ID, c.Verdict)
	case ledger.NoteIncident:
		s = "note " + string(c.ID)
		if c.Step != "" {
			s += " → " + string(c.Step)
		}
		if c.Verdict != "" {
			s += ", " + string(c.Verdict)
		}
		if c.Hold != nil {
			s += ", held: " + cmp.Or(c.Hold.Reason, "no more")
		}
		if c.Response != "" {
			s += ", response: " + c.Response
		}
	case ledger.BeginFence:
		s = fmt.Sprintf("fence %s, attempt %d", c.ID, c.Attempt.N)
	case ledger.EndFence:
		s = fmt.Sprintf("fence %s, attempt %d is over, proved %t: %s", c.ID, c.N, c.Proved, c.Detail)
	case ledger.BeginOn:
		s = fmt.Sprintf("switch on %s", c.ID)
	case ledger.EndOn:
		s = fmt.Sprintf("switching on %s is over, failed %t: %s", c.ID, c.Failed, c.Detail)
	case ledger.ProveDead:
		s = fmt.Sprintf("%s is proved dead (%s)", c.Proof.Boot, c.Proof.Kind)
	case ledger.ProveOff:
		s = fmt.Sprintf("%s shut down and is proved off", c.Proof.Boot)
	case ledger.CloseIncident:
		s = fmt.Sprintf("close %s: %s", c.ID, c.Outcome)
	case ledger.ProtectVM:
		s = fmt.Sprintf("protect %s on %s", name(c.VM), c.Host)
		if c.Unprotected {
			s = fmt.Sprintf("%s on %s is tracked unprotected", name(c.VM), c.Host)
		}
	case ledger.ForgetVM:
		s = "forget " + name(c.VM)
	case ledger.UnprotectVM:
		s = fmt.Sprintf("unprotect %s, which %s has", name(c.VM), c.Host)
	case ledger.ObserveVM:
		s = fmt.Sprintf("observe %s on %s: %s, migrating %t", name(c.VM), c.Host, c.Desired, c.Migrating)
	case ledger.MoveVM:
		s = fmt.Sprintf("move %s to %s, absent from %s", name(c.VM), c.Host, absentees(c.Absent))
	case ledger.FreeVM:
		s = fmt.Sprintf("free %s: gone from %s (%s)", name(c.VM), c.Host, c.Detail)
		if c.By != "" {
			s = fmt.Sprintf("free %s: %s, %s", name(c.VM), c.By, c.Host)
		}
	case ledger.RecordDecisions:
		for i, d := range c.Decisions {
			if i > 0 {
				s += "; "
			}
			s += fmt.Sprintf("decision %s: %s → %s", d.Host, cmp.Or(string(d.From), "-"), d.To)
			if d.LeftOut > 0 {
				s += fmt.Sprintf(" (%d left out)", d.LeftOut)
			}
		}
	case ledger.BeginMigration:
		s = fmt.Sprintf("migrate %s from %s to %s (%s)", name(c.VM), c.Migration.From, c.Migration.To, c.Migration.Request.Cause)
	case ledger.EndMigration:
		s = fmt.Sprintf("migration of %s is over: %s: %s", name(c.VM), c.Result, c.Detail)
	case ledger.DeferMigration:
		s = fmt.Sprintf("%s waits to move: %s", name(c.VM), c.Detail)
	case ledger.RecordBaseline:
		s = fmt.Sprintf("baseline of %s has %d flows", name(c.VM), len(c.Baseline.Flows))
	case ledger.RecordGuest:
		s = fmt.Sprintf("guest of %s: %s %s", name(c.VM), cmp.Or(c.Result, "no result"), c.Detail)
	case ledger.BeginRemediation:
		s = fmt.Sprintf("remediate %s: %s for %s", name(c.VM), c.Remediation.Action, c.Remediation.HoldReason)
	case ledger.EndRemediation:
		s = fmt.Sprintf("remediation of %s is over, failed %t: %s", name(c.VM), c.Failed, c.Detail)
	case ledger.HoldVM:
		s = fmt.Sprintf("hold %s: %s", name(c.VM), cmp.Or(c.Hold.Reason, "no more"))
	case ledger.CommitOrder:
		s = fmt.Sprintf("order %s.%d to %s, absent from %s", name(c.Order.VM), c.Order.Epoch, c.Order.Target, absentees(c.Absent))
	case ledger.ReportOrder:
		s = fmt.Sprintf("order %s.%d on %s: %s %s", name(c.Report.VM), c.Report.Epoch, c.Host, c.Report.Status, c.Report.Detail)
	default:
		s = ledger.Kind(c)
	}
	s = strings.TrimSpace("ledger " + s)
	if err != nil {
		s += "  ← REJECTED: " + err.Error()
	}
	return s
}

func absentees(absent []ledger.Absence) string {
	var all []string
	for _, a := range absent {
		s := string(a.Host)
		if a.Via != "inventory" {
			s += " (" + a.Via + ")"
		}
		all = append(all, s)
	}
	return strings.Join(all, " ")
}
