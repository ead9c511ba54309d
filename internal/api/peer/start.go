package peer

import (
	"github.com/haven-ha/haven"
)

// NeedsRequest asks a host which of the given needs it meets. A need is something that a VM requires of its
// host, such as a disk or a network.
type NeedsRequest struct {
	Needs []haven.Need `json:"needs"`
	Term  haven.Term   `json:"term"`
}

// NeedsAnswer has one result for each need.
type NeedsAnswer struct {
	Checks []haven.NeedCheck `json:"checks"`
}

// StartDetails holds what the target of a start order needs besides the VM's definition.
type StartDetails struct {
	// Needs are checked before the start. NeedsListed is false when the VM's host could not list them.
	Needs       []haven.Need `json:"needs,omitempty"`
	NeedsListed bool         `json:"listed,omitempty"`
	// RanHereLast is set when the target ran the VM last, so that its local files are the right ones.
	RanHereLast bool `json:"home,omitempty"`
	// HasFirmware is set for a VM with UEFI variables or an emulated TPM. Firmware is the
	// encrypted copy of them, if there is one that may be used.
	HasFirmware bool   `json:"has_firmware,omitempty"`
	Firmware    []byte `json:"firmware,omitempty"`
	// Outdated is set when Firmware is known to be older than the VM's last state.
	Outdated bool `json:"outdated,omitempty"`
	// Restored is set when an operator has restored Firmware from an earlier copy. It then replaces the target's
	// local files even if RanHereLast is set.
	Restored bool `json:"restored,omitempty"`
	// AcceptLoss is an operator's permission to start the VM with outdated or blank firmware state.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// AcceptDisks is an operator's permission to start the VM although its disk paths lead to different files
	// than on its last host, provided that those files are on shared storage.
	AcceptDisks bool `json:"accept_disks,omitempty"`
	// CheckDisks asks the target to look for images that supersede the VM's disks, such as snapshot overlays. It
	// is set unless an operator has allowed a start from outdated disks.
	CheckDisks *DiskCheck `json:"check_disks,omitempty"`
	// Replaces is the digest of the target's persistent definition as the master knows it, if changes to that
	// definition count. The start fails if a user has edited it since, so that the master can adopt the edit.
	Replaces string `json:"replaces,omitempty"`
	// Resume is set if no other host can have run the VM since it went down on the target. If that run ended with a
	// managed save, the target resumes it.
	Resume bool `json:"resume,omitempty" level:"8"`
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
	// Read is as in ledger.FirmwareCopy.
	Read haven.FirmwareReading `json:"read,omitzero" level:"8"`
}

// FirmwareRequest asks the host that ran a VM last for the state that the VM left there.
type FirmwareRequest struct {
	VM   haven.VMID `json:"vm"`
	XML  []byte     `json:"xml"`
	Term haven.Term `json:"term"`
}

// FirmwareRestoreReport is sent to the master after an operator has chosen to restore one of a VM's earlier
// firmware states, which are numbered. The host reports that it has written state number N to the VM's
// files, or in Problem why it could not. If N is 0, the host only asks which state it should write.
type FirmwareRestoreReport struct {
	VM      haven.VMID `json:"vm"`
	N       int        `json:"n,omitempty"`
	Problem string     `json:"problem,omitempty"`
}

// PendingFirmware is the encrypted firmware state that a host must write to complete a restore. N is the
// number of that state, or 0 if no restore is pending.
type PendingFirmware struct {
	N    int    `json:"n,omitempty"`
	Data []byte `json:"data,omitempty"`
	// Problem is the error that the host last reported for this restore.
	Problem string `json:"problem,omitempty"`
}
