package ledger

import "github.com/haven-ha/haven"

// notePeak records how much memory a host's VMs have together, before one of them is stopped.
func (s *State) notePeak(host haven.HostID) {
	if h := s.Hosts[host]; h != nil && s.Level >= peakLevel {
		var mib uint64
		for _, vm := range s.VMs {
			if vm.Owner == host && vm.Runs() {
				mib += vm.MemoryMiB
			}
		}
		h.PeakMiB = max(h.PeakMiB, mib)
	}
}
