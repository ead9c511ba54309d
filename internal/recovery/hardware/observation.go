package hardware

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// severity orders the states of a part.
type severity int

const (
	good severity = iota
	impaired
	failed
)

// hasSpares reports whether a host goes on without some of its parts of a kind.
func hasSpares(kind haven.PartKind) bool {
	return kind == haven.PartFan || kind == haven.PartPowerSupply
}

// severityOf returns the severity of a part that is bad, or has read good before.
func severityOf(p haven.Part) severity {
	switch {
	case p.State == haven.PartCritical, p.State == haven.PartAbsent && hasSpares(p.Kind):
		return failed
	case p.State == haven.PartWarning, p.State == haven.PartAbsent:
		return impaired
	}
	return good
}

// isInlet reports whether a sensor measures the room's air. Only its name shows that on every kind of BMC.
func isInlet(p haven.Part) bool {
	inName := func(word string) bool { return strings.Contains(strings.ToLower(p.Name), word) }
	return p.Kind == haven.PartTemperature && slices.ContainsFunc([]string{"inlet", "intake", "ambient"}, inName)
}

// observation is the latest reading of one part whose state is known, and how long it has read like that.
type observation struct {
	source   haven.PartSource
	part     haven.Part
	hash     ledger.PartHash
	severity severity
	at       time.Time

	// badSince is when the part began to read bad or good, whichever it does now. failedSince is the same for
	// failed and not failed.
	badSince, failedSince time.Time
	// recoveredAt is when it last began to read good after a bad reading, or zero.
	recoveredAt time.Time
}

// follow continues the times of the part's previous observation, which may be nil.
func (o *observation) follow(last *observation) {
	o.badSince, o.failedSince = o.at, o.at
	if last == nil {
		return
	}
	o.recoveredAt = last.recoveredAt
	if o.isBad() == last.isBad() {
		o.badSince = last.badSince
	} else if last.isBad() {
		o.recoveredAt = o.at
	}
	if o.isFailed() == last.isFailed() {
		o.failedSince = last.failedSince
	}
}

func (o *observation) isBad() bool    { return o.severity > good }
func (o *observation) isFailed() bool { return o.severity == failed }

// isConfirmed reports whether the part has been at least as bad as it is now for long enough.
func (o *observation) isConfirmed() bool {
	if o.isFailed() {
		return o.at.Sub(o.failedSince) >= ConfirmAfter
	}
	return o.staysBad()
}

func (o *observation) staysBad() bool { return o.isBad() && o.at.Sub(o.badSince) >= ConfirmAfter }

// isSuspect reports whether the part stays bad, or has just turned bad and is not flapping.
func (o *observation) isSuspect() bool {
	flaps := !o.recoveredAt.IsZero() && o.badSince.Sub(o.recoveredAt) < RepairedAfter
	return o.staysBad() || (o.isBad() && !flaps)
}

// awaitsFault reports whether a part that has worked is suspect, and the ledger has no fault for it.
func (o *observation) awaitsFault(known ledger.Hardware) bool {
	return o.isSuspect() && known.WasGood(o.part.Kind, o.hash) && indexOfFault(known.Faults, o) < 0
}

// reading is the latest reading of a source.
type reading struct {
	at    time.Time
	parts []observation
	// renamed has the former fans and power supplies that the source no longer lists under their old names.
	renamed []ledger.PartsOfKind
}

// runningHost has the readings of a host since this master has seen it running without a break.
type runningHost struct {
	boot    haven.BootID
	since   time.Time
	sources map[haven.PartSource]reading
}

func (r *runningHost) observe(known ledger.Hardware, readings Readings) {
	for _, source := range Sources() {
		latest, last := readings[source], r.sources[source]
		switch {
		case latest.At.Before(r.since): // There is none, or the host may have been off at that time.
			delete(r.sources, source)
		case latest.At.Sub(last.at) >= time.Second: // The time of one reading varies a little from report to report.
			r.sources[source] = last.followedBy(source, latest, known)
		}
	}
}

func (last reading) followedBy(source haven.PartSource, latest haven.PartReadings, known ledger.Hardware) reading {
	previous := make(map[ledger.PartHash]*observation, len(last.parts))
	for i := range last.parts {
		previous[last.parts[i].hash] = &last.parts[i]
	}
	next := reading{at: latest.At}
	add := func(p haven.Part, level severity) {
		o := observation{source: source, part: p, hash: ledger.HashOfPart(source, p), severity: level, at: latest.At}
		if p.State == haven.PartAbsent && !known.WasGood(p.Kind, o.hash) {
			o.severity = good // It is an empty slot.
		}
		o.follow(previous[o.hash])
		next.parts = append(next.parts, o)
	}
	listed := latest.Parts
	if source == haven.SourceBMC {
		listed = slices.Concat(listed, pulledSupplies(latest.Parts, known))
		next.renamed = renamedParts(latest.Parts, known)
	}
	for _, p := range listed {
		if p.State == haven.PartOK || severityOf(p) > good {
			add(p, severityOf(p))
		}
	}
	for _, f := range known.Faults {
		if f.Source == source && !lists(listed, f.Part.Kind, f.Part.Name) { // It was removed or renamed, so its fault ends.
			add(haven.Part{Kind: f.Part.Kind, Name: f.Part.Name, State: haven.PartAbsent}, good)
		}
	}
	return next
}

func lists(parts []haven.Part, kind haven.PartKind, name string) bool {
	return slices.ContainsFunc(parts, func(p haven.Part) bool { return p.Kind == kind && p.Name == name })
}

// unlistedParts returns the parts of a kind with spares that have worked, and that a BMC has ceased to list. The host
// still runs, so they were not pulled out if they are all of them, or if most have vanished at once. Those have new
// names, as after an update of the firmware or a change from IPMI to Redfish.
func unlistedParts(kind haven.PartKind, parts []haven.Part, known ledger.Hardware) (gone []ledger.PartHash, renamed bool) {
	listed, faulty := map[ledger.PartHash]bool{}, map[ledger.PartHash]bool{}
	for _, p := range parts {
		if p.Kind == kind {
			listed[ledger.HashOfPart(haven.SourceBMC, p)] = true
		}
	}
	for _, f := range known.Faults {
		faulty[f.Hash()] = true
	}
	worked, sudden := known.GoodOf(kind), 0
	for _, part := range worked {
		if listed[part] {
			continue
		}
		gone = append(gone, part)
		if !faulty[part] {
			sudden++
		}
	}
	return gone, len(gone) == len(worked) || 2*sudden > len(worked)
}

// pulledSupplies returns the power supplies that a BMC has ceased to list because they were pulled out.
func pulledSupplies(parts []haven.Part, known ledger.Hardware) (pulled []haven.Part) {
	if _, renamed := unlistedParts(haven.PartPowerSupply, parts, known); renamed {
		return nil
	}
	for _, name := range known.Supplies {
		if !lists(parts, haven.PartPowerSupply, name) {
			pulled = append(pulled, haven.Part{Kind: haven.PartPowerSupply, Name: name, State: haven.PartAbsent})
		}
	}
	return pulled
}

// renamedParts returns the fans and power supplies that have new names, once one of their kind reads good. Under
// the old names they would count as spares.
func renamedParts(parts []haven.Part, known ledger.Hardware) (old []ledger.PartsOfKind) {
	for _, kind := range []haven.PartKind{haven.PartFan, haven.PartPowerSupply} {
		works := func(p haven.Part) bool { return p.Kind == kind && p.State == haven.PartOK }
		if gone, renamed := unlistedParts(kind, parts, known); renamed && slices.ContainsFunc(parts, works) {
			old = append(old, ledger.PartsOfKind{Kind: kind, Parts: gone})
		}
	}
	return old
}

// all returns the observations of all sources. r may be nil.
func (r *runningHost) all() iter.Seq[*observation] {
	return func(yield func(*observation) bool) {
		if r == nil {
			return
		}
		for _, source := range Sources() {
			parts := r.sources[source].parts
			for i := range parts {
				if !yield(&parts[i]) {
					return
				}
			}
		}
	}
}

// find returns the observation of a faulty part, or nil if its state is unknown. r may be nil.
func (r *runningHost) find(f ledger.Fault) *observation {
	hash := f.Hash()
	for o := range r.all() {
		if o.hash == hash {
			return o
		}
	}
	return nil
}

// earlier returns the earlier of two times, of which the first may be zero.
func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return cmp.Or(a, b)
}
