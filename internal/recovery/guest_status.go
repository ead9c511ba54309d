package recovery

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

// GuestStatus says whether the guest of a VM on a host works. The ledger need not have the VM.
func GuestStatus(s *ledger.State, id haven.VMID, host haven.HostID, in *Input, cfg *Config) gueststatus.Status {
	report, _ := in.Hosts[host].GuestReport(id)
	return report.Status
}
