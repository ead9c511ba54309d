package sim

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// Events of VMs' writes that arrive late.
const (
	LateWriteLands   What = "write-lands"
	LateWriteRefused What = "write-refused"
)

// lateWrite is a VM's write that has passed the NFS gate, and waits in a queue. It outlives its QEMU and its boot.
type lateWrite struct {
	host haven.HostID
	boot haven.BootID
	vm   haven.VMID
}

// delayWrites keeps back the latest write of each VM on a host that is being cut off.
func (s *nfsServer) delayWrites(h *Host, boot haven.BootID) {
	vms := h.Machine.Using(func(disk string) bool { return s.c.datastoreAt(disk).access.onNFS })
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, vm := range vms {
		if w := (lateWrite{h.ID, boot, vm}); !slices.Contains(s.late, w) {
			s.late = append(s.late, w)
		}
	}
}

// deliverWrites lets the delayed writes of a boot arrive. That happens when its gate opens, or else at the worst
// moment: right after the proof.
func (s *nfsServer) deliverWrites(boot haven.BootID) {
	var arriving []lateWrite
	s.mu.Lock()
	s.late = slices.DeleteFunc(s.late, func(w lateWrite) bool {
		if w.boot == boot {
			arriving = append(arriving, w)
		}
		return w.boot == boot
	})
	s.mu.Unlock()
	what := LateWriteRefused
	if s.hasSession(boot) {
		what = LateWriteLands
	}
	for _, w := range arriving {
		s.c.emit(Event{What: what, Host: w.host, Boot: boot, VM: w.vm, Text: fmt.Sprintf("a late write of %s", shortVM(w.vm))})
	}
}

// hasSession reports whether the server accepts the requests of a boot.
func (s *nfsServer) hasSession(boot haven.BootID) bool {
	s.mu.Lock()
	mounts := s.mounts
	s.mu.Unlock()
	for verifier, m := range mounts {
		if m.boot == boot && m.daemon.Holds(s.owner(m.host), uint64(verifier)) {
			return true
		}
	}
	return false
}
