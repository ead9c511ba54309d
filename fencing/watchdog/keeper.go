// Package watchdog is the host's side of the watchdog proof. It pets the device only shortly after
// a sign of life that the cluster can see: an answered report or a storage heartbeat. From the
// last of these, the master can compute when the host must have been reset.
//
//   - Finder and Device are a thin driver of /dev/watchdog.
//   - Keeper decides; it is pure.
//   - Record and File hand the armed device over to the agent's next process.
package watchdog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Terms are the settings of a watchdog.
type Terms struct {
	Device string
	// Timeout is the device's timeout. Silence is how long after the last sign of life it is still petted.
	Timeout, Silence time.Duration
	// KeepOpen has a holder keep the device open, so that the agent's exit does not pet it.
	KeepOpen bool
	// Shared gives the device to the holder even without KeepOpen, so that the helper can pet it.
	Shared bool
}

// Bound returns the longest time from a host's last sign of life to its reset.
//
// A pet is allowed only if the previous one was within Silence of the last sign of life. However long it
// is delayed, it arrives within Timeout of that one or the host is reset first. The device then counts
// Timeout again. Without a holder the agent's exit closes the device, which is one more pet and adds a
// third Timeout. For a device that counts twice, pass twice its timeout.
func Bound(t Terms) time.Duration {
	b := t.Silence + 2*t.Timeout
	if !t.KeepOpen {
		b += t.Timeout
	}
	return (b + time.Millisecond - 1).Truncate(time.Millisecond)
}

// Times of a Keeper.
const (
	// forgetStoreAfter is how long after its last completed write a store is still
	// declared.
	forgetStoreAfter = time.Minute
	// retryOpen is the pause after a device that is off did not open; retrySoon the
	// one while it counts down.
	retryOpen = 10 * time.Second
	retrySoon = 100 * time.Millisecond
	// heldPetInterval is the time between pets with KeepOpen, where the agent's exit does not restart
	// the count. A stall or a restart may last for the timeout less this.
	heldPetInterval = 250 * time.Millisecond
	// MinTimeout is the least timeout of a device that leaves room for the pets.
	MinTimeout = 2 * time.Second
)

// Keeper decides when to arm, pet and disarm one host's watchdog during one boot. It also decides
// the declaration: the reset deadline and the heartbeat stores that the host registers in the
// ledger (a haven.Watchdog). It is not safe for concurrent use.
type Keeper struct {
	want         *Terms // nil: none is configured
	record       Record // as it should be in the file
	version      uint64 // of the record
	savedVersion uint64 // what is in the file
	begun        time.Duration

	lastAlive    time.Duration
	alive        bool                     // lastAlive is set
	stores       map[string]time.Duration // the last completed write to each
	retired      []string
	reportsArmed map[string]bool // whether that heartbeat reported the watchdog armed

	// The record names the previous process until that is known to have exited.
	self             Record
	previousExited   bool
	ownerVersion     uint64        // the first version that names this process
	openAfterVersion uint64        // not 0: the version that must be saved before a device that is off is opened
	open             bool          // it is open here
	requestedTimeout time.Duration // the timeout that was asked of it here
	lastPet          time.Duration
	lastPossiblePet  time.Duration // the end of the last action that may have petted, even if it failed

	holding holding
	timer   timerCheck

	// record.Guarantees has every declaration that the ledger may hold. ledgerAgrees is set if the master's last
	// answer matched the current one, which was made at declaredAt.
	declaredAt   time.Duration
	ledgerAgrees bool
	pending      haven.Watchdog // asked for as soon as the version pendingAt is saved
	pendingAt    uint64         // 0: nothing is pending

	disarming     bool
	disarmedAt    time.Duration // since when heartbeats report the disarm
	disarmWritten bool          // such a heartbeat has reached a declared store

	retryAt        time.Duration
	failure        string // of the last action
	unusableReason string // why this device is permanently unusable
	host           HostCheck
}

// NewKeeper resumes from the record that an earlier process of this boot left, if any. Only the boot and
// process fields of self are used. A nil want means that no watchdog is configured.
func NewKeeper(now time.Duration, want *Terms, self, left Record) *Keeper {
	k := &Keeper{want: want, record: left, version: 1, begun: now, declaredAt: now, stores: map[string]time.Duration{}, reportsArmed: map[string]bool{}}
	k.self, k.record.Boot = self, self.Boot
	if left.Armed {
		k.lastAlive, k.alive = left.LastAlive, true
		if want != nil && want.Device == left.Device {
			k.record.Silence = want.Silence
		}
	}
	return k
}

// SetTerms changes the terms; nil disarms. Call it only while no action is under way. A declared
// deadline stays true: the silence never exceeds what the ledger may hold, a shorter timeout is declared
// only after the device has it, and a longer one or another device is disarmed first.
func (k *Keeper) SetTerms(want *Terms) {
	if want == nil || k.want == nil || want.Timeout != k.want.Timeout || want.Device != k.want.Device {
		k.requestedTimeout, k.unusableReason = 0, ""
	}
	k.want = want
	if r := &k.record; r.Armed && want != nil && want.Device == r.Device && want.Silence != r.Silence {
		r.Silence = want.Silence
		k.markRecordChanged()
	}
}

// Step processes the input and returns the next action.
func (k *Keeper) Step(now time.Duration, in Input) Output {
	k.savedVersion, k.retired, k.host = max(k.savedVersion, in.Saved), in.Retired, in.Host
	if in.LastAlive > 0 {
		k.markAlive(in.LastAlive)
	}
	k.finish(now, in.Done)
	k.updateDisarm(now, in.Disarm)
	for _, h := range in.Heard {
		k.onAnswer(h)
	}
	for _, w := range in.Wrote {
		k.onWrite(w)
	}
	k.followKeepOpen()
	k.declare(now)
	if in.Alone && !k.previousExited {
		k.previousExited, k.record.PID, k.record.Started = true, k.self.PID, k.self.Started
		k.markRecordChanged()
		k.ownerVersion = k.version
	}
	out := Output{Do: Nothing, Next: now + time.Second}
	k.nextAction(now, &out)
	k.describe(now, &out)
	return out
}

// markRecordChanged notes that the record is not what is in the file.
func (k *Keeper) markRecordChanged() { k.version++ }

// finish handles the result of the last action.
func (k *Keeper) finish(now time.Duration, d Done) {
	if d.Action == Nothing {
		return
	}
	if d.Skipped {
		if d.Action == SetTimeout {
			k.requestedTimeout = 0
		}
		k.retryAt = now + retrySoon
		return
	}
	if d.Action == ReadTimer {
		k.finishReading(now, d)
		return
	}
	if d.Action == Hold || d.Action == Release {
		k.finishHolding(now, d)
		return
	}
	k.lastPossiblePet = now
	if d.Action == Stop { // the device is closed even on an error
		k.open = false
	}
	if d.Err != nil {
		k.onActionFailed(now, d)
		return
	}
	k.failure, k.timer.equalReadings = "", 0
	if d.Action == Open && k.openAfterVersion > 0 {
		k.record.Checked, k.record.CountsTwice = true, d.CountsTwice
		k.markRecordChanged()
	}
	if d.Action == Open {
		k.timer.due = d.Left > 0 && len(k.record.Guarantees) == 0
	}
	switch d.Action {
	case Open, SetTimeout:
		k.openAfterVersion, k.open = 0, true
		if d.Held {
			k.markHeld()
		}
		if d.Action == SetTimeout {
			k.record.RequestedTimeout = k.requestedTimeout
			k.markRecordChanged()
		}
		if d.Timeout > 0 && d.Timeout != k.record.Timeout {
			k.record.Timeout = d.Timeout
			k.markRecordChanged()
		}
		k.lastPet = now
	case Pet:
		k.lastPet = now
	case Stop:
		k.record.Armed, k.record.Held, k.holding = false, false, holding{}
		k.markRecordChanged()
	case Nothing, Hold, Release, ReadTimer:
	}
	if w := k.want; d.Action == SetTimeout && w != nil && (d.Timeout < MinTimeout || d.Timeout > 2*w.Timeout) {
		k.unusableReason = fmt.Sprintf("%s has a timeout of %s instead of the requested %s", w.Device, d.Timeout, w.Timeout)
	}
}

func (k *Keeper) onActionFailed(now time.Duration, d Done) {
	k.failure, k.retryAt = d.Err.Error(), now+retrySoon
	switch {
	case d.Action == Open && k.record.Held && errors.Is(d.Err, ErrNotHeld):
		k.holding.ended = true
	case d.Action == Open && k.openAfterVersion > 0: // it was off before
		k.retryAt = now + retryOpen
		k.openAfterVersion, k.record.Armed = 0, false
		k.markRecordChanged()
	case d.Action == SetTimeout && len(k.record.Guarantees) == 0:
		k.unusableReason = k.failure
	}
}

// updateDisarm starts or ends disarming.
func (k *Keeper) updateDisarm(now time.Duration, wanted bool) {
	r := &k.record
	wanted = wanted || k.mustDisarm()
	if wanted && !k.disarming {
		k.disarmedAt, k.disarmWritten = now, false
	}
	k.disarming = wanted
	if wanted && k.openAfterVersion > 0 {
		k.openAfterVersion, r.Armed = 0, false
		k.markRecordChanged()
	}
}

// mustDisarm reports whether the terms or the state of the device call for a disarm.
func (k *Keeper) mustDisarm() bool {
	r := &k.record
	switch {
	case k.want == nil, k.unusableReason != "":
		return true
	case k.holding.ended: // Without the holder the declared bound cannot be kept.
		return true
	case !r.Armed:
		return false
	case r.Device != k.want.Device:
		return true
	case r.RequestedTimeout < k.want.Timeout: // The device's rounding of a longer timeout is known only after it is set.
		return true
	default: // The device may have been armed without this version's checks.
		return k.openAfterVersion == 0 && !r.Checked
	}
}

// onAnswer handles a master's answer.
func (k *Keeper) onAnswer(h Heard) {
	if h.Verified >= 0 {
		k.markAlive(h.Sent - h.Verified)
	}
	r := &k.record
	if r.HelperCounts != h.HelperCounts {
		r.HelperCounts = h.HelperCounts
		k.markRecordChanged()
	}
	current := h.Sent >= k.declaredAt && h.Asked.Equal(r.Declared)
	switch {
	case current && h.Holds.Equal(r.Declared) && k.pendingAt == 0:
		if k.ledgerAgrees && len(r.Guarantees) <= 1 {
			break
		}
		k.ledgerAgrees, r.Guarantees = true, nil
		if r.Declared.Armed() {
			r.Guarantees = []haven.Watchdog{r.Declared}
		}
		k.markRecordChanged()
	case h.Holds.Armed():
		// The ledger's declaration must be honoured, even if this process did not make it.
		k.addGuarantee(h.Holds)
	}
	if current && !h.Holds.Equal(r.Declared) {
		k.ledgerAgrees = false
	}
}

// addGuarantee adds a declaration to those that the ledger may hold.
func (k *Keeper) addGuarantee(w haven.Watchdog) {
	if !slices.ContainsFunc(k.record.Guarantees, w.Equal) {
		k.record.Guarantees = append(slices.Clone(k.record.Guarantees), w)
		k.markRecordChanged()
	}
}

// onWrite handles a completed heartbeat write.
func (k *Keeper) onWrite(w Wrote) {
	if w.Start >= k.stores[w.Store] {
		k.stores[w.Store], k.reportsArmed[w.Store] = w.Start, w.Said > 0
	}
	if !k.record.Counts(w.Store) {
		return
	}
	k.markAlive(w.Start)
	if k.disarming && w.Said == 0 && w.Start >= k.disarmedAt && len(k.record.Guarantees) > 0 {
		k.disarmWritten = true
	}
}

func (k *Keeper) markAlive(at time.Duration) {
	if !k.alive || at > k.lastAlive {
		k.lastAlive, k.alive = at, true
	}
}

// allowedSilence returns how long after the last sign of life the device is petted: as configured, but never so
// long that a declared bound would be exceeded.
func (k *Keeper) allowedSilence() time.Duration {
	t := k.record.Silence
	for _, s := range k.record.Guarantees {
		t = min(t, s.Bound-k.record.bound(0))
	}
	return t
}

// mayPet reports whether the device may be petted. The time of the previous pet counts, not the
// present, so a host that wakes from a stall pets at once. See Bound.
func (k *Keeper) mayPet(now time.Duration) bool {
	if k.open {
		now = k.lastPossiblePet
	}
	return k.alive && now-k.lastAlive < k.allowedSilence()
}

// mayStop reports whether the cluster no longer relies on the device.
func (k *Keeper) mayStop() bool {
	return k.disarming && (len(k.record.Guarantees) == 0 || k.disarmWritten)
}

// declare decides what to register in the ledger. A declaration is saved in the record before it is sent.
func (k *Keeper) declare(now time.Duration) {
	ask := func(w haven.Watchdog) {
		k.record.Declared, k.declaredAt, k.ledgerAgrees, k.pendingAt = w, now, false, 0
		k.markRecordChanged()
	}
	next := k.declaration(now)
	switch {
	case !next.Armed():
		if k.record.Declared.Armed() || k.pendingAt > 0 {
			ask(next)
		}
	case k.pendingAt > 0:
		if k.savedVersion >= k.pendingAt {
			ask(k.pending)
		}
	case !next.Equal(k.record.Declared) && (k.ledgerAgrees || !k.record.Declared.Armed()):
		k.addGuarantee(next)
		k.pending, k.pendingAt = next, k.version
	}
}

// declaration returns what the ledger should hold.
func (k *Keeper) declaration(now time.Duration) haven.Watchdog {
	r := &k.record
	switch {
	case k.disarming || !r.Armed || k.openAfterVersion > 0:
		return haven.Watchdog{}
	case !k.open || k.checksTimer() || !k.timeoutSet(): // This process is still checking or setting up the device.
		return r.Declared
	case k.want.KeepOpen && !r.Held && !k.holding.mayBeHeld: // The bound depends on whether the holder takes the device.
		return r.Declared
	}
	var stores []string
	for id, at := range k.stores {
		// A store whose last heartbeat predates the arming would contradict the declaration.
		if now-at <= forgetStoreAfter && (k.reportsArmed[id] || slices.Contains(r.Declared.Stores, id)) {
			stores = append(stores, id)
		}
	}
	if now-k.begun <= forgetStoreAfter || len(stores) == 0 {
		stores = append(stores, r.Declared.Stores...)
	}
	if rest := slices.DeleteFunc(slices.Clone(stores), func(id string) bool { return slices.Contains(k.retired, id) }); len(rest) > 0 {
		stores = rest
	}
	slices.Sort(stores)
	stores = slices.Compact(stores)
	if len(stores) == 0 {
		return haven.Watchdog{}
	}
	return haven.Watchdog{Bound: r.bound(r.Silence), Stores: stores}
}

// timeoutSet reports whether the wanted timeout has been set, although the device may have rounded it.
func (k *Keeper) timeoutSet() bool {
	return k.record.Timeout == k.want.Timeout || k.requestedTimeout == k.want.Timeout
}

// nextAction decides what to do with the device.
func (k *Keeper) nextAction(now time.Duration, out *Output) {
	r := &k.record
	switch {
	case now < k.retryAt:
		out.Next = min(out.Next, k.retryAt)
	case !r.Armed || k.openAfterVersion > 0:
		if !k.disarming {
			k.arm(now, out)
		}
	case !k.open: // it counts down
		// Without the holder the declared bound cannot be kept, so it is withdrawn first.
		if k.isSoleOwner() && k.mayPet(now) && (!k.holding.ended || k.mayStop()) {
			out.Do, out.Device, out.TakeOver, out.Held = Open, r.Device, true, r.Held && !k.holding.ended
		}
		out.Next = now + retrySoon
	case k.mayStop() && !k.holding.mayBeHeld:
		out.Do = Stop
	case k.mayStop() && now >= k.holding.releaseAt:
		out.Do = Release
	case !k.mayPet(now):
		out.Next = now + retrySoon
	case !k.disarming && !k.timeoutSet():
		out.Do, out.Timeout = SetTimeout, k.want.Timeout
		k.requestedTimeout = k.want.Timeout
	case k.checksTimer() && !k.wantsHolder(now):
		k.nextReading(now, out)
	default:
		pause := min(r.Timeout/4, time.Second)
		if r.Held || (k.want != nil && k.want.KeepOpen) {
			pause = heldPetInterval
		}
		switch {
		case now-k.lastPet >= pause:
			out.Do = Pet
		case k.wantsHolder(now):
			out.Do = Hold
		}
		out.Next = max(now+pause/4, k.lastPet+pause)
	}
}

// isSoleOwner reports whether no other process can pet the device, and the next one will wait for this one to
// exit.
func (k *Keeper) isSoleOwner() bool { return k.previousExited && k.savedVersion >= k.ownerVersion }

// mayArm reports whether a stopped device may be opened now.
func (k *Keeper) mayArm(now time.Duration) bool {
	r := &k.record
	switch {
	case !k.isSoleOwner():
		return false
	case k.host != (HostCheck{}): // The host's checks are pending or have failed.
		return false
	case !k.ledgerAgrees, r.Declared.Armed(), len(r.Guarantees) > 0: // The ledger may hold a declaration for the device.
		return false
	case len(k.stores) == 0: // A declaration needs a heartbeat store.
		return false
	default: // The device is petted only shortly after a sign of life.
		return k.alive && now-k.lastAlive < k.want.Silence
	}
}

// arm opens a stopped device, but only if the ledger is known to hold no declaration for it.
func (k *Keeper) arm(now time.Duration, out *Output) {
	if !k.mayArm(now) {
		return
	}
	r := &k.record
	if k.openAfterVersion == 0 {
		r.Checked = false
		r.Armed, r.Device, r.RequestedTimeout, r.Timeout, r.Silence = true, k.want.Device, k.want.Timeout, k.want.Timeout, k.want.Silence
		k.markRecordChanged()
		k.openAfterVersion = k.version
	}
	if k.savedVersion >= k.openAfterVersion {
		out.Do, out.Device = Open, r.Device
	}
}

// describe fills in the status fields of out.
func (k *Keeper) describe(now time.Duration, out *Output) {
	r := &k.record
	r.LastAlive = k.lastAlive
	out.Record, out.Version, out.Declare, out.Agreed, out.LastAlive = *r, k.version, r.Declared, k.ledgerAgrees, k.lastAlive
	out.Trouble = cmp.Or(k.unusableReason, k.host.Failure, k.failure, k.holding.trouble)
	if r.Armed && len(r.Guarantees) > 0 && !k.mayStop() {
		out.Silence = k.allowedSilence()
		out.Overdue = max(out.Silence, 0) + r.countdown() + r.Timeout/2
	}
	bound := r.bound(r.Silence)
	if r.Armed && k.openAfterVersion == 0 && !k.disarming {
		out.Heartbeat = bound
	}
	switch {
	case !r.Armed || k.openAfterVersion > 0:
		out.State = Off
	case !k.open:
		out.State, out.Resets = Orphan, k.lastAlive+bound
	case !k.mayPet(now):
		out.State, out.Resets = Silent, k.lastPet+r.Timeout
	case k.disarming:
		out.State = Disarming
	default:
		out.State = Armed
	}
}
