package ledger

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// MaxRemoved bounds the record of hosts that were removed.
const MaxRemoved = 256

// Removed records the last boot of a host that an operator removed. That boot has ended, and may never
// register again.
type Removed struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot,omitempty"`
	By   string       `json:"by"`
	At   time.Time    `json:"at"`
}

// RemoveHost removes a host from the ledger permanently. VM starts no longer wait for its confirmation.
type RemoveHost struct {
	Host haven.HostID `json:"host"`
	// Boot must be the registered boot, so that a host that has come back meanwhile is not removed.
	Boot haven.BootID `json:"boot,omitempty"`
	// ForgetStoppedVMs allows the host's stopped and recorded VMs to be removed too, with their definitions.
	ForgetStoppedVMs bool `json:"stopped,omitempty"`
	// LeavesSettings says that the host leaves the settings in the same log entry, so that it cannot
	// register again. It may then be alive, if it is drained, and its slot becomes free.
	LeavesSettings bool      `json:"listed,omitempty" level:"3"`
	By             string    `json:"by"`
	At             time.Time `json:"at"`
}

func (RemoveHost) kind() string { return "remove-host" }

func (c RemoveHost) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	listed := c.LeavesSettings && s.Level >= removalLevel
	alive := listed && s.Drained(h) && !h.ConfirmedOff()
	switch {
	case h == nil && (listed || s.isRemovedBoot(c.Host, c.Boot)):
		return nil
	case h == nil:
		return notRegistered(c.Host)
	case c.By == "":
		return reject("no operator is named")
	case h.Boot != c.Boot:
		return reject("host %s is registered with boot %q, not %q", c.Host, h.Boot, c.Boot)
	case h.Boot == "" && s.Generation > 1 && !s.releasedAfterRestore(h):
		return rejectReworded(oldNotReported, "%s has not reported since the ledger was restored, and may run VMs. If it runs none, run: haven host release %s", c.Host, c.Host)
	case alive && h.Watchdog.Armed():
		return reject("the watchdog of host %s is still armed", c.Host)
	case h.Boot != "" && !h.ConfirmedOff() && !s.releasedAfterRestore(h) && !alive: // a host that never registered needs no proof
		return rejectReworded(oldConfirmFirst, "%s is not confirmed off. If it is off for good, run: haven fence confirm %s", c.Host, c.Host)
	}
	if err := s.CheckEmpty(h, c.ForgetStoppedVMs); err != nil {
		return err
	}
	stopped, _ := s.stoppedVMsLeftOn(c.Host)
	for _, id := range stopped {
		s.MaxRemovedEpoch = max(s.MaxRemovedEpoch, s.VMs[id].Epoch)
		s.noteDeleted(s.VMs[id])
		delete(s.VMs, id)
	}
	for _, id := range s.RecordedIDs() { // The order decides between two entries of a start_after that get one name.
		if vm := s.Recorded[id]; vm.Owner == c.Host {
			s.noteDeleted(vm)
			s.dropRecorded(id)
		}
	}
	for _, vm := range s.VMs {
		if vm.ReturnTo != nil && vm.ReturnTo.Host == c.Host {
			vm.ReturnTo = nil
		}
	}
	s.forgetCutOffsOn(c.Host)
	delete(s.Hosts, c.Host)
	if listed && h.Slot != 0 {
		s.FreeSlots = keepLast(append(s.FreeSlots, FreeSlot{Host: c.Host, Slot: h.Slot}), MaxHosts)
	}
	if !alive { // A boot that is still running may join again.
		s.Removed = keepLast(append(s.Removed, Removed{Host: c.Host, Boot: c.Boot, By: c.By, At: c.At}), MaxRemoved)
	}
	return nil
}

// stoppedVMsLeftOn returns the stopped VMs on a host. It returns a rejection while the host owns any
// other VM, or takes part in a migration.
func (s *State) stoppedVMsLeftOn(host haven.HostID) (stopped []haven.VMID, err error) {
	var waiting []haven.VMID
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		m := vm.OpenMigration()
		shutOff := vm.Phase == PhaseOwned && vm.Desired == DesiredStopped
		nothingStartsIt := vm.Unprotected && !vm.StartRequested
		staysDown := vm.Phase == PhaseFreed && nothingStartsIt && m == nil
		switch {
		case vm.Owner == host && (shutOff || staysDown):
			stopped = append(stopped, id)
		case vm.Owner == host, m != nil && (m.From == host || m.To == host):
			waiting = append(waiting, id)
		}
	}
	if len(waiting) > 0 {
		return nil, rejectReworded(oldNoNewHost, "these VMs of %s have no new host yet: %s", host, s.namesOf(waiting))
	}
	return stopped, nil
}

// namesOf lists the names of the first few VMs, for a message.
func (s *State) namesOf(ids []haven.VMID) string {
	const most = 5
	var names []string
	for _, id := range ids[:min(len(ids), most)] {
		names = append(names, s.RecordOf(id).Name)
	}
	text := strings.Join(names, ", ")
	if more := len(ids) - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// isRemovedBoot reports whether this is the last boot of a removed host.
func (s *State) isRemovedBoot(host haven.HostID, boot haven.BootID) bool {
	return slices.ContainsFunc(s.Removed, func(r Removed) bool { return r.Host == host && r.Boot == boot })
}

// releasedAfterRestore reports whether, after a restore, an operator released a host that has not reported since.
func (s *State) releasedAfterRestore(h *Host) bool {
	return h.ReleasedBy != "" && h.Generation != s.Generation
}
