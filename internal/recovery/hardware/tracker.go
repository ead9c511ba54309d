// Package hardware decides from the readings of a host's parts which faults it has, and whether its VMs are to leave.
// docs/dev/decisions/0048-failing-hardware.md gives the reasons for its rules.
//
// It is pure. What must outlast a master is in [ledger.Hardware]; the Tracker only times the readings.
package hardware

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// ConfirmAfter is how long a part must read bad to have a fault.
	ConfirmAfter = 30 * time.Second
	// RepairedAfter is how long it must then read good for the fault to end.
	RepairedAfter = 5 * time.Minute
	// RepairedAgainAfter is the same for a fault that has recurred.
	RepairedAgainAfter = time.Hour
	// RemembersFor is how long after the end of a fault another one of the same part counts as a recurrence.
	RemembersFor = 7 * 24 * time.Hour
	// RoomWait is how long after one host the next may show that the room is hot. No fault waits longer than maxWait.
	RoomWait = 3 * time.Minute
	maxWait  = 10 * time.Minute
)

// Readings has the current reading of each of a host's sources. A source that is missing is unknown.
type Readings map[haven.PartSource]haven.PartReadings

// Sources lists the sources of readings.
func Sources() []haven.PartSource { return []haven.PartSource{haven.SourceBMC, haven.SourceKernel} }

// Input is what a step knows besides the ledger.
type Input struct {
	Now    time.Time
	Action haven.HardwareAction
	// Running has the hypervisors whose agents report and are not leaving.
	Running map[haven.HostID]Readings
}

// Tracker follows the readings during one master's term. The zero value is ready for use.
type Tracker struct {
	hosts map[haven.HostID]*runningHost
}

// Step takes the latest readings, and returns the changes to the ledger that follow.
func (t *Tracker) Step(s *ledger.State, in Input) (changes []ledger.RecordHardware) {
	if s.Level < ledger.HardwareLevel {
		return nil
	}
	t.observe(s, in)
	room := surveyRoom(s, t.hosts)
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		next := ledger.Hardware{Revision: h.Hardware.Revision}
		if in.Action != haven.HardwareOff {
			next = evaluation{s: s, in: &in, host: h, running: t.hosts[id], room: room}.next()
		}
		if !reflect.DeepEqual(next, h.Hardware) {
			next.Revision++
			changes = append(changes, ledger.RecordHardware{Host: id, Hardware: next, At: in.Now})
		}
	}
	return changes
}

// Suspects returns the hosts with a part that has turned bad, and has no fault yet.
func (t *Tracker) Suspects(s *ledger.State) (hosts []haven.HostID) {
	for id, r := range t.hosts {
		for o := range r.all() {
			if h := s.Hosts[id]; h != nil && o.awaitsFault(h.Hardware) {
				hosts = append(hosts, id)
				break
			}
		}
	}
	slices.Sort(hosts)
	return hosts
}

// observe notes the new readings of the running hosts, and forgets those of the others.
func (t *Tracker) observe(s *ledger.State, in Input) {
	if t.hosts == nil {
		t.hosts = map[haven.HostID]*runningHost{}
	}
	maps.DeleteFunc(t.hosts, func(id haven.HostID, r *runningHost) bool {
		_, runs := in.Running[id]
		return !runs || s.Hosts[id] == nil || s.Hosts[id].Boot != r.boot
	})
	for id, readings := range in.Running {
		h := s.Hosts[id]
		if h == nil {
			continue
		}
		if t.hosts[id] == nil {
			t.hosts[id] = &runningHost{boot: h.Boot, since: in.Now, sources: map[haven.PartSource]reading{}}
		}
		t.hosts[id].observe(h.Hardware, readings)
	}
}

// orNil returns nil for an empty list, which is how the ledger has it after a snapshot.
func orNil[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return slices.Clip(list)
}
