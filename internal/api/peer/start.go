package peer

import (
	"github.com/haven-ha/haven"
)

// NeedsRequest asks a host which needs it meets.
type NeedsRequest struct {
	Needs []haven.Need `json:"needs"`
	Term  haven.Term   `json:"term"`
}

// NeedsAnswer has one result for each need.
type NeedsAnswer struct {
	Checks []haven.NeedCheck `json:"checks"`
}

// StartDetails holds the data that accompanies an order's definition, from ledger level 3 on.
type StartDetails struct {
	// Needs are checked before the start. Listed is false when the VM's host could not list them.
	Needs  []haven.Need `json:"needs,omitempty"`
	Listed bool         `json:"listed,omitempty"`
	// Home is set when the target ran the VM last, so that its local files are the right ones.
	Home bool `json:"home,omitempty"`
	// HasFirmware is set for a VM with UEFI variables or an emulated TPM. Firmware is the
	// encrypted copy of them, if there is one that may be used.
	HasFirmware bool   `json:"has_firmware,omitempty"`
	Firmware    []byte `json:"firmware,omitempty"`
	// Outdated is set when Firmware is known to be older than the VM's last state.
	Outdated bool `json:"outdated,omitempty"`
	// Restored is set when an operator restored Firmware, so that it replaces local files even at Home.
	Restored bool `json:"restored,omitempty" level:"4"`
	// AcceptLoss is an operator's permission to start from an outdated copy or from blank state.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// AcceptDisks is an operator's permission to start from other files, if they are on shared storage.
	AcceptDisks bool `json:"accept_disks,omitempty"`
	// CheckDisks is set from ledger level 4 on, unless an operator has accepted old disks.
	CheckDisks *DiskCheck `json:"check_disks,omitempty" level:"4"`
}

// FirmwareUpdate is a VM's encrypted firmware state, or the reason why it cannot be read.
type FirmwareUpdate struct {
	VM haven.VMID `json:"vm"`
	// Replaces is the digest of the copy that the sender knows the ledger to have.
	Replaces string `json:"replaces,omitempty"`
	Digest   string `json:"digest,omitempty"`
	KeyID    string `json:"key_id,omitempty"`
	Data     []byte `json:"data,omitempty"`
	Problem  string `json:"problem,omitempty"`
}

// FirmwareRequest asks the host that ran a VM last for the state that the VM left there.
type FirmwareRequest struct {
	VM   haven.VMID `json:"vm"`
	XML  []byte     `json:"xml"`
	Term haven.Term `json:"term"`
}

// FirmwareRestoreReport says that a host has written the restored state N of a VM, or why it could
// not. Without N it only asks for the pending state.
type FirmwareRestoreReport struct {
	VM      haven.VMID `json:"vm"`
	N       int        `json:"n,omitempty"`
	Problem string     `json:"problem,omitempty"`
}

// PendingFirmware is the encrypted state that a host is to write. N is 0 if there is none.
type PendingFirmware struct {
	N    int    `json:"n,omitempty"`
	Data []byte `json:"data,omitempty"`
	// Problem is the one that the host reported last.
	Problem string `json:"problem,omitempty"`
}
