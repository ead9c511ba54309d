package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// MaxClaims limits the starts by hand that are in progress.
const MaxClaims = 4096

// Claim reserves a VM, its disks and its memory for a start by hand on one host. The VM need not
// be protected. A claim never expires, because a start can take any time (P1).
type Claim struct {
	VM        haven.VMID           `json:"vm"`
	Name      string               `json:"name"`
	Host      haven.HostID         `json:"host"`
	Boot      haven.BootID         `json:"boot"`
	MemoryMiB uint64               `json:"memory_mib"`
	VCPUs     int                  `json:"vcpus"`
	Writes    []haven.WritableDisk `json:"writes,omitempty"`
	// Firmware is set once the host has restored the ledger's copy of the firmware state.
	Firmware bool `json:"firmware,omitempty"`
	// Index is that of the log entry. It distinguishes the claims of one VM.
	Index uint64 `json:"index,omitempty"`
	// At is the master's time of the claim.
	At time.Time `json:"at,omitzero" level:"8"`
}

// ClaimStart records a claim. It replaces an earlier one of the same host.
type ClaimStart struct {
	Claim Claim `json:"claim"`
}

// EndClaim removes a claim whose start has ended, with or without success.
type EndClaim struct {
	VM    haven.VMID `json:"vm"`
	Index uint64     `json:"index"`
	// Ran is set if the guest has run, or may have. Saved is set if that run has already ended with a save.
	Ran   bool `json:"ran,omitempty" level:"8"`
	Saved bool `json:"saved,omitempty" level:"8"`
}

// Guard is the state of a host's start guard in one boot.
type Guard struct {
	Boot haven.BootID `json:"boot"`
	// Enforced is set if the host refuses protected VMs when it cannot ask the master.
	Enforced bool `json:"enforced,omitempty"`
	// Problem is why starts are not checked there.
	Problem string `json:"problem,omitempty"`
}

// ReportGuard records the state of a host's start guard.
type ReportGuard struct {
	Host  haven.HostID `json:"host"`
	Guard Guard        `json:"guard"`
}

func (ClaimStart) kind() string  { return "claim-start" }
func (EndClaim) kind() string    { return "end-claim" }
func (ReportGuard) kind() string { return "report-guard" }

func (ClaimStart) since() int  { return claimLevel }
func (EndClaim) since() int    { return claimLevel }
func (ReportGuard) since() int { return claimLevel }

// EnforcesStartGuard reports whether a host, in its registered boot, starts no protected VM without the master.
func (h *Host) EnforcesStartGuard() bool { return h.Guard.Boot == h.Boot && h.Guard.Enforced }

// ClaimOn returns the claim on a VM. It returns the zero Claim if there is none, or if the
// claimant can no longer write.
func (s *State) ClaimOn(id haven.VMID) Claim {
	if c, ok := s.Claims[id]; ok && s.IsLiveBoot(c.Host, c.Boot) && !s.Hosts[c.Host].HasStaleCopy(id) {
		return c
	}
	return Claim{}
}

// OtherPermittedHost returns a host other than except that the ledger allows to run a VM now, or "".
func (s *State) OtherPermittedHost(id haven.VMID, except haven.HostID) haven.HostID {
	if by := s.ClaimOn(id).Host; by != "" && by != except {
		return by
	}
	vm := s.VMs[id]
	switch {
	case vm == nil:
	case vm.Phase != PhaseFreed && vm.Desired == DesiredRunning && vm.Owner != except:
		return vm.Owner
	case vm.OpenMigration() != nil && vm.OpenMigration().To != except:
		return vm.OpenMigration().To
	}
	return ""
}

// StoppedAndClaimedBy reports whether a VM may move to a host without the other hosts'
// confirmations: its owner has reported it stopped, and no other host can have been given it since.
func (s *State) StoppedAndClaimedBy(vm *VM, host haven.HostID) bool {
	return vm.Phase == PhaseOwned && vm.Desired == DesiredStopped && s.ClaimOn(vm.ID).Host == host
}

func (c ClaimStart) apply(s *State, at Position) error {
	claim := c.Claim
	if err := s.checkCurrentBoot(claim.Host, claim.Boot); err != nil {
		return err
	}
	if other := s.OtherPermittedHost(claim.VM, claim.Host); other != "" {
		return reject("VM %s is running or starting on %s", claim.VM, other)
	}
	if _, again := s.Claims[claim.VM]; !again && len(s.Claims) >= MaxClaims {
		return reject("%d starts by hand are in progress, which is the limit", MaxClaims)
	}
	if s.Claims == nil {
		s.Claims = map[haven.VMID]Claim{}
	}
	if vm := s.VMs[claim.VM]; vm != nil {
		vm.noteStartOn(claim.Host, vm.Epoch)
	}
	claim.Index = at.Index
	s.Claims[claim.VM] = claim
	return nil
}

func (c EndClaim) apply(s *State, _ Position) error {
	if s.Claims[c.VM].Index == c.Index {
		s.recordHandStart(c)
		delete(s.Claims, c.VM)
	}
	if len(s.Claims) == 0 {
		s.Claims = nil
	}
	return nil
}

func (c ReportGuard) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Guard.Boot); err != nil {
		return err
	}
	s.Hosts[c.Host].Guard = c.Guard
	return nil
}
