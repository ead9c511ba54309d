package hardware

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// SharedKinds lists the kinds of parts that one cause can hit in many hosts: the cooling, a power feed, a switch.
func SharedKinds() []haven.PartKind {
	return []haven.PartKind{haven.PartTemperature, haven.PartPowerSupply, haven.PartBond, haven.PartMultipath}
}

// spread says how many hosts have trouble with one kind of part. Only parts that have read good count, and no
// acknowledged fault does.
//
// Invariant: confirmed <= suspected <= hosts.
type spread struct {
	hosts, suspected, confirmed int
	// latestOnset is when the trouble began on the host that was hit last.
	latestOnset time.Time
}

func (sp spread) isMost(n int) bool { return n >= 2 && 2*n > sp.hosts }

// isShared reports whether most hosts have the trouble, and mayBeShared whether their latest readings suggest that.
func (sp spread) isShared() bool    { return sp.isMost(sp.confirmed) }
func (sp spread) mayBeShared() bool { return sp.isMost(sp.suspected) }

// room has the spread of each of the SharedKinds.
type room map[haven.PartKind]spread

func surveyRoom(s *ledger.State, running map[haven.HostID]*runningHost) room {
	all := room{}
	for _, kind := range SharedKinds() {
		var sp spread
		for id, h := range s.Hosts {
			onset, confirmed := troubleOf(h.Hardware, running[id], kind)
			suspected := !onset.IsZero()
			if suspected || (len(h.Hardware.GoodOf(kind)) > 0 && !h.ConfirmedOff()) {
				sp.hosts++
			}
			if suspected {
				sp.suspected++
			}
			if confirmed {
				sp.confirmed++
			}
			if onset.After(sp.latestOnset) {
				sp.latestOnset = onset
			}
		}
		all[kind] = sp
	}
	return all
}

// troubleOf returns when a host's trouble with a kind of part began, or zero if it has none. r may be nil.
func troubleOf(known ledger.Hardware, r *runningHost, kind haven.PartKind) (onset time.Time, confirmed bool) {
	for _, f := range known.Faults {
		if f.Part.Kind == kind && f.Degree() > haven.DegreeNone {
			onset, confirmed = earlier(onset, f.Since), true
		}
	}
	for o := range r.all() {
		if o.part.Kind == kind && o.awaitsFault(known) {
			onset = earlier(onset, o.badSince)
			confirmed = confirmed || o.staysBad()
		}
	}
	return onset, confirmed
}

// indexOfFault returns the index of the observed part's fault, or -1.
func indexOfFault(faults []ledger.Fault, o *observation) int {
	return slices.IndexFunc(faults, func(f ledger.Fault) bool {
		return f.Source == o.source && f.Part.Kind == o.part.Kind && f.Part.Name == o.part.Name
	})
}
