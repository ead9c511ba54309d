package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Sensor is the kind of event for a change of what a sensor reads.
const Sensor What = "sensor"

// Part identifies a part of a simulated host.
type Part struct {
	Source haven.PartSource
	Kind   haven.PartKind
	Name   string
}

// Fans is the number of fans in a host. It has two power supplies.
const Fans = 4

// BMCPart returns a part that the BMC reports. A host has the temperatures "Inlet" and "CPU", the fans "Fan 1" and
// so on, the power supplies "PSU 1" and "PSU 2", the memory "DIMM 1" and the processor "CPU 1".
func BMCPart(kind haven.PartKind, name string) Part { return Part{haven.SourceBMC, kind, name} }

// KernelPart returns a part that the kernel reports. A host has the memory "mc0", the system disk "sda" and the
// bond "bond0".
func KernelPart(kind haven.PartKind, name string) Part { return Part{haven.SourceKernel, kind, name} }

func standardParts() []Part {
	all := []Part{
		BMCPart(haven.PartTemperature, "Inlet"), BMCPart(haven.PartTemperature, "CPU"),
		BMCPart(haven.PartPowerSupply, "PSU 1"), BMCPart(haven.PartPowerSupply, "PSU 2"),
		BMCPart(haven.PartMemory, "DIMM 1"), BMCPart(haven.PartProcessor, "CPU 1"),
		KernelPart(haven.PartMemory, "mc0"), KernelPart(haven.PartSystemDisk, "sda"), KernelPart(haven.PartBond, "bond0"),
	}
	for n := 1; n <= Fans; n++ {
		all = append(all, BMCPart(haven.PartFan, fmt.Sprint("Fan ", n)))
	}
	return all
}

// sensors has what a host's parts read. The zero value has the standard parts, which all read good.
type sensors struct {
	mu     sync.Mutex
	added  []Part
	states map[Part]haven.PartState
}

// SetPart changes what a part reads, in this boot and later ones. It adds a part that the host does not have.
func (h *Host) SetPart(p Part, state haven.PartState) {
	h.c.emit(Event{What: Sensor, Host: h.ID, Text: fmt.Sprintf("%s %s reads %s", p.Kind, p.Name, state)})
	s := &h.sensors
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(slices.Concat(standardParts(), s.added), p) {
		s.added = append(s.added, p)
	}
	if s.states == nil {
		s.states = map[Part]haven.PartState{}
	}
	s.states[p] = state
}

// RepairParts makes all parts read good.
func (h *Host) RepairParts() {
	h.c.emit(Event{What: Sensor, Host: h.ID, Text: "all parts read good"})
	h.sensors.mu.Lock()
	defer h.sensors.mu.Unlock()
	clear(h.sensors.states)
}

// readParts returns what a source reports. Until the kernel runs, the fans read as failed, as they do on some BMCs.
func (h *Host) readParts(source haven.PartSource) (all []haven.Part) {
	fansStand := h.Boot() == ""
	s := &h.sensors
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Concat(standardParts(), s.added) {
		state, isSet := s.states[p]
		switch {
		case p.Source != source:
			continue
		case p.Kind == haven.PartFan && fansStand:
			state = haven.PartCritical
		case !isSet:
			state = haven.PartOK
		}
		all = append(all, haven.Part{Kind: p.Kind, Name: p.Name, State: state})
	}
	return all
}

// sensorDriver is the driver of a BMC that has sensors.
type sensorDriver struct{ driver }

var _ fencing.PartReader = sensorDriver{}

// ReadParts reads all sensors in one session.
func (d sensorDriver) ReadParts(ctx context.Context) ([]haven.Part, error) {
	reached := d.reached()
	if err := reached.session(ctx); err != nil {
		return nil, err
	}
	return reached.b.h.readParts(haven.SourceBMC), nil
}

// withSensors gives a BMC's driver the sensors, if the scenario has them.
func (c *Cluster) withSensors(d driver) fencing.Driver {
	if c.s.Sensors {
		return sensorDriver{d}
	}
	return d
}
