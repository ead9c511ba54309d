package views

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hardware"
)

// hardware returns the view of a host's parts without their list, or nil if nothing is known about them.
func (vw *Views) hardware(s *ledger.State, h *ledger.Host) *client.Hardware {
	v := &client.Hardware{State: client.HardwareUnknown, Emptying: h.IsBeingEmptied()}
	for _, reading := range vw.readingsOf(h.ID) {
		v.PartCount += len(reading.Parts)
	}
	for _, f := range h.Hardware.Faults {
		v.Faults = append(v.Faults, client.PartFault{
			Part: partView(f.Source, f.Part), Since: f.Since, Text: plain.PartFault(f.Part), Effect: f.Degree().String(),
			FromStart: f.FromStart, Shared: f.Shared, AcknowledgedBy: f.AcknowledgedBy,
		})
	}
	switch degree := h.Hardware.Degree(); {
	case degree > haven.DegreeNone:
		v.State = client.HardwareState(degree.String())
		vw.addHardwareResponse(v, s, h)
	case v.PartCount > 0:
		v.State = client.HardwareOK
	case len(v.Faults) == 0:
		return nil
	}
	return v
}

// addHardwareResponse adds what the master does about a host's faults. Any other agent cannot tell.
func (vw *Views) addHardwareResponse(v *client.Hardware, s *ledger.State, h *ledger.Host) {
	term := vw.d.Master.CurrentTerm()
	if term == nil || term.LastInput() == nil {
		return
	}
	cfg := recovery.Config{Hardware: vw.d.Config.Current().Response.Hardware.Action}
	var staying []recovery.StayingVM
	v.Response, staying = recovery.HardwareResponse(s, h, term.LastInput(), &cfg, term.Stranded())
	for _, vm := range staying {
		v.Staying = append(v.Staying, client.StayingVM(vm))
	}
}

// readingsOf returns the master's current readings of a host's parts.
func (vw *Views) readingsOf(id haven.HostID) hardware.Readings {
	term := vw.d.Master.CurrentTerm()
	if term == nil || term.LastInput() == nil {
		return nil
	}
	readings, _ := term.LastInput().PartsOf(id)
	return readings
}

// Parts returns the current readings of a host's parts. Only the master has any.
func (vw *Views) Parts(id haven.HostID) (all []client.Part) {
	readings := vw.readingsOf(id)
	for _, source := range hardware.Sources() {
		for _, p := range readings[source].Parts {
			all = append(all, partView(source, p))
		}
	}
	return all
}

func partView(source haven.PartSource, p haven.Part) client.Part {
	return client.Part{Source: source, Kind: p.Kind, Name: p.Name, State: p.State, Detail: p.Detail}
}

// addHardware adds the faulty parts to the headline. A cluster with a failing host is not healthy.
func addHardware(st *client.Status, facts summary.Facts) {
	sentence, failing := facts.HardwareSentence()
	if failing {
		addProblem(st, sentence)
	} else if sentence != "" {
		st.Sentence += " " + sentence
	}
}

// hostsWithFaults returns the hosts whose parts have faults, sorted by name.
func (r *viewBuilder) hostsWithFaults() (all []haven.HostID) {
	for _, id := range r.hostIDs() {
		if h := r.s.Hosts[id]; h != nil && len(h.Hardware.Faults) > 0 {
			all = append(all, id)
		}
	}
	return all
}
