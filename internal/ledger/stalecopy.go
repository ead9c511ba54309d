package ledger

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// FencedVM names a VM at the epoch in which a proof was made for it.
type FencedVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
}

// FreeFenced frees VMs whose disks one boot of a host can no longer write to (P2). The host is not
// confirmed off and may still run them, so they become its [Host.StaleCopies].
type FreeFenced struct {
	ID    haven.IncidentID `json:"id"`
	Proof haven.Proof      `json:"proof"`
	VMs   []FencedVM       `json:"vms"`
	// Cut is the number of the cut on which a haven.ProofStorageCut rests.
	Cut int `json:"cut,omitempty"`
	// ManualRelease means that the host then waits for an operator's release.
	ManualRelease bool  `json:"manual,omitempty"`
	Entry         Entry `json:"entry"`
}

// ClearStaleCopies records that a host has confirmed that stale copies are gone.
type ClearStaleCopies struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	// Copies must match the host's: a late command must not clear those of a later proof.
	Copies []FencedVM `json:"copies"`
	Entry  Entry      `json:"entry"`
}

func (FreeFenced) kind() string       { return "free-fenced" }
func (FreeFenced) since() int         { return cutLevel }
func (ClearStaleCopies) kind() string { return "clear-stale-copies" }
func (ClearStaleCopies) since() int   { return cutLevel }

// HasStaleCopy reports whether the host may still run a copy of a VM that cannot write. The
// receiver may be nil.
func (h *Host) HasStaleCopy(id haven.VMID) bool {
	return h != nil && slices.ContainsFunc(h.StaleCopies, func(c FencedVM) bool { return c.VM == id })
}

// HasCutOrStaleCopies reports whether the host gets no VMs because it is cut off, or may have stale copies.
func (h *Host) HasCutOrStaleCopies() bool { return h.Cut != nil || len(h.StaleCopies) > 0 }

// WhyNotFenceable returns why FreeFenced would refuse a VM of its host, or "". A start or a migration
// may create a process of the VM at any later time, which no list of stale copies could rule out.
func (vm *VM) WhyNotFenceable() string {
	switch {
	case vm.Unprotected:
		return "it is not protected"
	case vm.Desired != DesiredRunning:
		return "its user stopped it"
	case vm.Phase != PhaseOwned:
		return "it was being started"
	case vm.InAnyMigration():
		return "it was being migrated"
	}
	return ""
}

func (c FreeFenced) applied(s *State) bool {
	h := s.Hosts[c.Proof.Host]
	return h != nil && len(c.VMs) > 0 && !slices.ContainsFunc(c.VMs, func(f FencedVM) bool { return !slices.Contains(h.StaleCopies, f) })
}

func (c FreeFenced) apply(s *State, _ Position) error {
	if c.applied(s) {
		return nil
	}
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	p := c.Proof
	if err := s.checkCurrentBoot(p.Host, p.Boot); err != nil {
		return err
	}
	h := s.Hosts[p.Host]
	switch {
	case in.Host != p.Host || in.Boot != p.Boot || in.Proof != nil:
		return reject("incident %s does not wait for a proof about boot %s of %s", c.ID, p.Boot, p.Host)
	case p.Kind == "" || p.By == "" || len(c.VMs) == 0:
		return reject("a proof without kind, author or VMs")
	case p.Kind == haven.ProofStorageCut && !h.Cut.verifiedAndInForce(c.Cut, p.Boot):
		return reject("cut %d of host %s is not verified, or is being lifted", c.Cut, p.Host)
	}
	for i, f := range c.VMs {
		vm, err := s.ownedBy(f.VM, f.Epoch, p.Host, p.Boot)
		if err != nil {
			return err
		}
		if why := vm.WhyNotFenceable(); why != "" {
			return reject("VM %s: %s", f.VM, why)
		}
		if slices.Contains(c.VMs[:i], f) {
			return reject("VM %s is listed twice", f.VM)
		}
	}
	for _, f := range c.VMs {
		vm := s.VMs[f.VM]
		if vm.StopRequested() {
			s.completeStopRequest(vm)
			continue
		}
		why := Freed{By: FreedByFence, Host: p.Host, Boot: p.Boot, At: p.At, Detail: string(p.Kind)}
		s.beginOutage(vm, why, in.ID)
		vm.free(why)
		vm.Incident = in.ID
		in.addVMs([]haven.VMID{f.VM})
	}
	h.StaleCopies = slices.Concat(h.StaleCopies, c.VMs)
	p.Evidence = p.Evidence[:min(len(p.Evidence), MaxEvidence)]
	in.PartialProof = &p
	in.ManualRelease = in.ManualRelease || c.ManualRelease
	h.markFenced(in, p)
	s.addTimelineEntry(in, c.Entry)
	return nil
}

// addVMs adds to the VMs that the incident's proofs have freed.
func (i *Incident) addVMs(ids []haven.VMID) {
	all := slices.Concat(i.VMs, ids)
	slices.Sort(all)
	i.VMs = slices.Compact(all)
}

func (c ClearStaleCopies) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	h := s.Hosts[c.Host]
	left := slices.DeleteFunc(slices.Clone(h.StaleCopies), func(f FencedVM) bool { return slices.Contains(c.Copies, f) })
	if len(left) == len(h.StaleCopies) {
		return nil
	}
	if h.StaleCopies = left; len(left) == 0 {
		h.StaleCopies = nil
	}
	s.noteHost(h, c.Entry)
	if !h.HasCutOrStaleCopies() {
		s.retryWaitingVMs(h.ID)
	}
	return nil
}

// noteHost adds a line to the incident of a host's cut, or else to its current one.
func (s *State) noteHost(h *Host, e Entry) {
	id := h.Incident
	if h.Cut != nil && h.Cut.Incident != "" {
		id = h.Cut.Incident
	}
	if in := s.Incidents[id]; in != nil {
		s.addTimelineEntry(in, e)
	}
}

func (c FreeFenced) events(s *State) []Event {
	if c.applied(s) {
		return nil
	}
	return s.incidentEvent(c.ID, "vms-fenced", c.Proof.At, plain.Count(len(c.VMs), "VM")+" can no longer write on {host}", c.Proof.Detail)
}

func (c ClearStaleCopies) events(s *State) []Event {
	h := s.Hosts[c.Host]
	if h == nil || !slices.ContainsFunc(c.Copies, func(f FencedVM) bool { return slices.Contains(h.StaleCopies, f) }) {
		return nil
	}
	return singleEvent(Event{Kind: "stale-copies-stopped", At: c.Entry.At, Host: c.Host, Incident: h.Incident, Text: fmt.Sprintf("%s: %s stopped", c.Host, plain.Count(len(c.Copies), "stale VM copy"))})
}
