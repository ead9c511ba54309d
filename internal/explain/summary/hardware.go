package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// namedFaults is how many faults, or VMs that cannot move, a sentence describes.
const namedFaults = 3

// ofHardware summarises each kind of fault that most hosts share, and each host with a fault of its own. others
// are the summaries of everything else.
func (f Facts) ofHardware(others []client.Summary) (all []client.Summary) {
	for _, id := range f.FaultyHosts {
		s, found := f.ofOwnFaults(f.host(id))
		if !found {
			continue
		}
		s.Overtaken = slices.ContainsFunc(others, func(other client.Summary) bool {
			takesHostAway := other.Of == "incident" || other.Of == OfPlanned
			return takesHostAway && other.Host == id && other.Severity != client.SeverityOK
		})
		if s.Overtaken {
			s = awaitRepair(id).applyTo(s)
		}
		all = append(all, s)
	}
	return append(all, f.ofSharedFaults()...)
}

// openFaults returns a host's faults that nobody has acknowledged: either the shared ones, or the others.
func openFaults(h client.Host, shared bool) (some []client.PartFault) {
	if h.Hardware == nil {
		return nil
	}
	for _, fault := range h.Hardware.Faults {
		if fault.AcknowledgedBy == "" && fault.Shared == shared {
			some = append(some, fault)
		}
	}
	return some
}

func degreeOfFault(fault client.PartFault) haven.Degree {
	degrees := []haven.Degree{haven.DegreeDegraded, haven.DegreeFailing}
	if i := slices.IndexFunc(degrees, func(d haven.Degree) bool { return d.String() == fault.Effect }); i >= 0 {
		return degrees[i]
	}
	return haven.DegreeNone
}

// ownDegree returns the degree that a host has because of the faults that it does not share.
func ownDegree(h client.Host) (worst haven.Degree) {
	for _, fault := range openFaults(h, false) {
		worst = max(worst, degreeOfFault(fault))
	}
	return worst
}

// ofOwnFaults summarises the faults that a host does not share with most others.
func (f Facts) ofOwnFaults(h client.Host) (s client.Summary, found bool) {
	faults := openFaults(h, false)
	if len(faults) == 0 {
		return s, false
	}
	slices.SortStableFunc(faults, func(a, b client.PartFault) int { return int(degreeOfFault(b) - degreeOfFault(a)) })
	var clauses []string
	for _, fault := range faults {
		clauses = append(clauses, fault.Text)
	}
	degree, id := ownDegree(h), h.Host
	s = client.Summary{
		Of: "host", Host: id, Subject: client.TopicHardware.Of(string(id)), Title: plain.HardwareTitle(id, degree),
		Happened: fmt.Sprintf("On %s, %s.", id, plain.ListAtMost(clauses, namedFaults)), Affected: plain.Sentence(h.Hardware.Response),
	}
	if degree == haven.DegreeNone {
		s.Affected = "Haven has never seen that part work, so it only reports the fault."
	} else {
		s.Happened += " That began" + f.ago(faults[0].Since) + "."
	}
	s.Affected += describeStaying(h.Hardware.Staying)
	return hardwareAdvice(h, degree).applyTo(s), true
}

func describeStaying(staying []client.StayingVM) string {
	var text strings.Builder
	for _, vm := range staying[:min(len(staying), namedFaults)] {
		fmt.Fprintf(&text, " %s cannot move: %s.", vm.Name, vm.Why)
	}
	if more := len(staying) - namedFaults; more > 0 {
		fmt.Fprintf(&text, " Nor can %d more.", more)
	}
	return text.String()
}

func hardwareAdvice(h client.Host, degree haven.Degree) advice {
	id, severity := h.Host, client.SeverityWarning
	if degree == haven.DegreeFailing && h.VMs > 0 && !h.Hardware.Emptying {
		severity = client.SeverityCritical
	}
	switch {
	case degree == haven.DegreeNone:
		return advise(severity, "Check the part. If the reading is wrong or does not matter, run:").withCommand("haven host acknowledge %s", id)
	case !h.Connected, h.Maintenance != nil:
		return awaitRepair(id)
	case len(h.Hardware.Staying) > 0:
		return advise(client.SeverityCritical, "Remove what keeps those VMs on %s, or shut them down before it fails. To list them, run:", id).
			withCommand("haven hosts %s", id)
	case h.Hardware.Emptying:
		return advise(severity, "Repair %s. It takes VMs again by itself once the part reads good. To see the readings, run:", id).
			withCommand("haven hosts %s", id)
	}
	return advise(severity, "Repair %s. To empty it first, run:", id).withCommand("haven maintenance on %s --migrate --when-possible", id)
}

func awaitRepair(id haven.HostID) advice {
	return advise(client.SeverityWarning, "Repair %s. The fault ends by itself once the host runs and the part reads good.", id)
}

// ofSharedFaults has one summary for each kind of fault that most hosts have.
func (f Facts) ofSharedFaults() (all []client.Summary) {
	var kinds []haven.PartKind
	hosts, examples := map[haven.PartKind][]haven.HostID{}, map[haven.PartKind]string{}
	for _, id := range f.FaultyHosts {
		for _, fault := range openFaults(f.host(id), true) {
			kind := fault.Kind
			if kind == haven.PartProcessor || kind == haven.PartMemory { // Hosts share these faults only through heat.
				kind = haven.PartTemperature
			}
			if len(hosts[kind]) == 0 {
				kinds = append(kinds, kind)
				examples[kind] = fmt.Sprintf("On %s, %s.", id, fault.Text)
			}
			hosts[kind] = slices.Compact(append(hosts[kind], id))
		}
	}
	for _, kind := range kinds {
		texts := plain.SharedFaultOf(kind)
		s := client.Summary{
			Of: "cluster", Subject: client.TopicHardware.Of("shared " + string(kind)), Title: texts.Title, Happened: examples[kind],
			Affected: "Haven moves no VM, because the hosts probably share the cause.",
		}
		if others := hosts[kind][1:]; len(others) > 0 {
			s.Happened += fmt.Sprintf(" %s %s such a fault too.", shortList(others, len(others)), plain.SingularOrPlural(len(others), "has", "have"))
		}
		all = append(all, advise(client.SeverityWarning, "%s To see each host's faults, run:", texts.Advice).withCommand("haven hosts").applyTo(s))
	}
	return all
}

// withHardware replaces the summary of a host that has no other problem with that of its faults.
func (f Facts) withHardware(s client.Summary, h client.Host) client.Summary {
	if s.Severity != client.SeverityOK || f.Stale {
		return s
	}
	if own, found := f.ofOwnFaults(h); found {
		return own
	}
	f.FaultyHosts = []haven.HostID{h.Host}
	if shared := f.ofSharedFaults(); len(shared) > 0 {
		shared[0].Of, shared[0].Host = "host", h.Host
		return shared[0]
	}
	return s
}

// HardwareSentence returns what the headline says about faulty parts, or "". failing is set if a host that still
// runs is failing.
func (f Facts) HardwareSentence() (sentence string, failing bool) {
	if f.Stale {
		return "", false
	}
	var titles []string
	for _, s := range f.ofSharedFaults() {
		titles = append(titles, s.Title+".")
	}
	byDegree := map[haven.Degree][]haven.HostID{}
	for _, id := range f.FaultyHosts {
		if h := f.host(id); h.Connected && h.Hardware != nil {
			byDegree[ownDegree(h)] = append(byDegree[ownDegree(h)], id)
			failing = failing || h.Hardware.State == client.HardwareFailing
		}
	}
	for _, degree := range []haven.Degree{haven.DegreeFailing, haven.DegreeDegraded} {
		if hosts := byDegree[degree]; len(hosts) > 0 {
			titles = append(titles, plain.HardwareTitle(haven.HostID(shortList(hosts, len(hosts))), degree)+".")
		}
	}
	return strings.Join(titles, " "), failing
}
