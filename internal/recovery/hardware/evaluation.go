package hardware

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// evaluation decides the next record of one host. It modifies nothing that the ledger has.
type evaluation struct {
	s    *ledger.State
	in   *Input
	host *ledger.Host
	// running is nil if the host is not known to run.
	running *runningHost
	room    room
}

func (e evaluation) next() ledger.Hardware {
	hw := e.host.Hardware
	hw.Faults = slices.Clone(hw.Faults)
	hw.Ended = slices.Clone(hw.Ended)
	for o := range e.running.all() {
		switch i := indexOfFault(hw.Faults, o); {
		case i >= 0:
			e.followFault(&hw, i, o)
		case o.part.State == haven.PartOK:
			noteGood(&hw, o)
		case o.isConfirmed() && !e.awaitsOtherHosts(o):
			e.beginFault(&hw, o)
		}
	}
	if e.running != nil {
		for _, old := range e.running.sources[haven.SourceBMC].renamed {
			forgetGood(&hw, old.Kind, old.Parts...)
		}
	}
	for i := range hw.Faults {
		e.classify(&hw, &hw.Faults[i])
	}
	e.decideEmptying(&hw)
	hw.Faults = orNil(hw.Faults)
	hw.Ended = orNil(hw.Ended)
	return hw
}

// noteGood remembers that a part works.
func noteGood(hw *ledger.Hardware, o *observation) {
	kind := o.part.Kind
	i, known := slices.BinarySearch(hw.GoodOf(kind), o.hash)
	if len(hw.GoodOf(kind)) >= ledger.MaxGoodOfKind {
		return
	}
	if !known {
		setGood(hw, kind, slices.Insert(slices.Clone(hw.GoodOf(kind)), i, o.hash))
	}
	if kind == haven.PartPowerSupply && !slices.Contains(hw.Supplies, o.part.Name) {
		hw.Supplies = append(slices.Clone(hw.Supplies), o.part.Name)
	}
}

// forgetGood makes the slots of some parts of a kind empty ones.
func forgetGood(hw *ledger.Hardware, kind haven.PartKind, parts ...ledger.PartHash) {
	kept := slices.DeleteFunc(slices.Clone(hw.GoodOf(kind)), func(part ledger.PartHash) bool { return slices.Contains(parts, part) })
	if len(kept) == len(hw.GoodOf(kind)) {
		return
	}
	setGood(hw, kind, kept)
	hw.Supplies = orNil(slices.DeleteFunc(slices.Clone(hw.Supplies), func(name string) bool {
		supply := haven.Part{Kind: haven.PartPowerSupply, Name: name}
		return !hw.WasGood(supply.Kind, ledger.HashOfPart(haven.SourceBMC, supply))
	}))
}

func setGood(hw *ledger.Hardware, kind haven.PartKind, parts []ledger.PartHash) {
	others := slices.DeleteFunc(slices.Clone(hw.Good), func(good ledger.PartsOfKind) bool { return good.Kind == kind })
	hw.Good = append(others, ledger.PartsOfKind{Kind: kind, Parts: parts})
}

// causeOf returns the kind of trouble for which a part stands that is bad since some time. A BMC may call a processor
// or a memory module bad because it is hot, and Redfish does not tell why. So if the host was hot by then, it is heat.
func (e evaluation) causeOf(source haven.PartSource, kind haven.PartKind, since time.Time) haven.PartKind {
	if source != haven.SourceBMC || (kind != haven.PartProcessor && kind != haven.PartMemory) {
		return kind
	}
	if hotSince, _ := troubleOf(e.host.Hardware, e.running, haven.PartTemperature); hotSince.IsZero() || hotSince.After(since) {
		return kind
	}
	return haven.PartTemperature
}

// awaitsOtherHosts reports whether a bad part must wait, because other hosts may soon show the same trouble.
func (e evaluation) awaitsOtherHosts(o *observation) bool {
	cause := e.causeOf(o.source, o.part.Kind, o.badSince)
	sp, mayShare := e.room[cause]
	switch {
	case !mayShare, sp.isShared(), e.in.Now.Sub(o.badSince) >= maxWait:
		return false
	case !e.host.Hardware.WasGood(o.part.Kind, o.hash): // It is only reported.
		return false
	case sp.mayBeShared():
		return true
	case cause != haven.PartTemperature:
		return false
	case o.isFailed() && !e.inletIsHot(): // The heat arises in the host.
		return false
	}
	return e.in.Now.Sub(sp.latestOnset) < RoomWait
}

func (e evaluation) inletIsHot() bool {
	for o := range e.running.all() {
		if o.isBad() && isInlet(o.part) && e.host.Hardware.WasGood(o.part.Kind, o.hash) {
			return true
		}
	}
	return false
}

func (e evaluation) beginFault(hw *ledger.Hardware, o *observation) {
	f := ledger.Fault{Source: o.source, Part: o.part, Since: o.badSince.UTC(), FromStart: !hw.WasGood(o.part.Kind, o.hash)}
	if f.FromStart && o.part.State == haven.PartAbsent { // An operator has just accepted that the slot is empty.
		return
	}
	// Parts that never worked, and the many warnings of a hot room, must leave room for a part that fails.
	limit := ledger.MaxFaults
	if f.FromStart || !o.isFailed() {
		limit /= 2
	}
	if len(hw.Faults) >= limit {
		return
	}
	if i := slices.IndexFunc(hw.Ended, func(past ledger.EndedFault) bool { return past.Part == o.hash }); i >= 0 {
		f.Recurred = e.in.Now.Sub(hw.Ended[i].At) < RemembersFor
		f.EmptiedBefore = f.Recurred && hw.Ended[i].Emptied
		hw.Ended = slices.Delete(hw.Ended, i, i+1)
	}
	hw.Faults = append(hw.Faults, f)
}

// followFault ends the fault with the index i, or changes its state, once the part has read accordingly for long enough.
func (e evaluation) followFault(hw *ledger.Hardware, i int, o *observation) {
	f, steadyFor := &hw.Faults[i], RepairedAfter
	if f.Recurred {
		steadyFor = RepairedAgainAfter
	}
	wasFailed := severityOf(f.Part) == failed
	switch {
	case !o.isBad() && o.at.Sub(o.badSince) >= steadyFor:
		ended := ledger.EndedFault{Part: o.hash, At: e.in.Now.UTC(), Emptied: f.Emptied || f.EmptiedBefore}
		hw.Ended = append(hw.Ended[max(0, len(hw.Ended)+1-ledger.MaxFaults):], ended)
		hw.Faults = slices.Delete(hw.Faults, i, i+1)
		if o.part.State == haven.PartOK {
			noteGood(hw, o)
		}
	case !wasFailed && o.isFailed() && o.isConfirmed() && !e.awaitsOtherHosts(o):
		f.Part = o.part
		f.AcknowledgedBy = ""
	case wasFailed && o.severity == impaired && o.at.Sub(o.failedSince) >= steadyFor:
		f.Part = o.part
		f.Recurred = true
	case f.AcknowledgedBy != "" && f.Part.State == haven.PartAbsent && o.part.State == haven.PartAbsent:
		forgetGood(hw, o.part.Kind, o.hash)
	}
}

// classify decides what a fault means for the host. Without a reading of the part, it can only become shared.
func (e evaluation) classify(hw *ledger.Hardware, f *ledger.Fault) {
	if f.FromStart {
		return
	}
	o, sp := e.running.find(*f), e.room[e.causeOf(f.Source, f.Part.Kind, f.Since)]
	switch {
	case sp.isShared():
		f.Shared = true
	case o != nil && o.staysBad() && !sp.mayBeShared(): // The other hosts have recovered.
		f.Shared = false
	}
	if o == nil {
		return
	}
	wasFailing := f.Failing
	f.Failing = severityOf(f.Part) == failed && e.endsHost(hw, *f)
	if wasFailing && !f.Failing && f.Emptied {
		f.EmptiedBefore = true
	}
}

// endsHost reports whether a host is likely to go down because of a failed part and the others of its kind.
// A fault outlasts its repair by minutes, so parts with spares must be lost at the same time for that to begin.
func (e evaluation) endsHost(hw *ledger.Hardware, f ledger.Fault) bool {
	kind := f.Part.Kind
	switch {
	case kind == haven.PartBond, kind == haven.PartMultipath:
		return false
	case !hasSpares(kind):
		return true
	}
	lost := 0
	for _, other := range hw.Faults {
		hasFailed := other.Part.Kind == kind && severityOf(other.Part) == failed && hw.WasGood(kind, other.Hash())
		if hasFailed && (f.Failing || e.staysFailed(other)) {
			lost++
		}
	}
	return 2*lost > len(hw.GoodOf(kind))
}

// staysFailed reports whether no recent reading shows that a failed part works again.
func (e evaluation) staysFailed(f ledger.Fault) bool {
	o := e.running.find(f)
	return o == nil || (o.isFailed() && o.isConfirmed())
}

// decideEmptying begins or ends the emptying of the host. It begins only while a part still reads as failed. It
// then goes on until the fault ends, because a host that has lost some load often reads better for a while.
func (e evaluation) decideEmptying(hw *ledger.Hardware) {
	isFailedNow := func(f ledger.Fault) bool {
		o := e.running.find(f)
		return f.MovesVMs() && o != nil && o.isFailed()
	}
	switch {
	case e.in.Action != haven.HardwareMigrate, !slices.ContainsFunc(hw.Faults, ledger.Fault.MovesVMs):
		hw.Emptying = nil
	case e.host.IsBeingEmptied():
		e.noteEmptied(hw)
	case e.s.Disarm == nil && slices.ContainsFunc(hw.Faults, isFailedNow):
		hw.Emptying = &ledger.Emptying{Boot: e.host.Boot, Since: e.in.Now.UTC()}
	default:
		hw.Emptying = nil
	}
}

// noteEmptied marks the faults because of which a VM has begun to leave.
func (e evaluation) noteEmptied(hw *ledger.Hardware) {
	for i := range hw.Faults {
		if f := &hw.Faults[i]; f.MovesVMs() && !f.Emptied {
			f.Emptied = e.someVMLeaves()
		}
	}
}

func (e evaluation) someVMLeaves() bool {
	request := ledger.MigrationRequest{Cause: ledger.MoveHardware, Since: e.host.Hardware.Emptying.Since}
	for _, vm := range e.s.VMs {
		if m := vm.Migration; m != nil && m.From == e.host.ID && m.To != "" && m.Request.Same(request) {
			return true
		}
	}
	return false
}
