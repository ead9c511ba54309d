package peer

import (
	"github.com/haven-ha/haven"
)

// OrderRequest carries the master's order to start a VM, together with the VM's libvirt XML.
type OrderRequest struct {
	Order haven.Order   `json:"order"`
	XML   []byte        `json:"xml"`
	Start *StartDetails `json:"start,omitempty"`
}

// ConfirmRequest asks the master whether an order is still valid.
type ConfirmRequest struct {
	Order haven.OrderID `json:"order"`
	VM    haven.VMID    `json:"vm"`
	Epoch haven.Epoch   `json:"epoch"`
	Boot  haven.BootID  `json:"boot"`
	State haven.StateID `json:"state"`
}

// ConfirmAnswer says whether an order or a migration is still valid. The master verifies its
// leadership before it answers.
type ConfirmAnswer struct {
	Valid bool       `json:"stands"`
	Why   string     `json:"why,omitempty"`
	Term  haven.Term `json:"term"`
}

// DefinitionAnswer is a VM's definition with its present description.
type DefinitionAnswer struct {
	Boot haven.BootID `json:"boot"`
	Info haven.VMInfo `json:"info"`
	XML  []byte       `json:"xml"`
	// Facts are derived from the definition.
	Facts haven.VMFacts `json:"facts,omitzero"`
	// MissingDisks are the disks of an active VM whose paths do not exist on the host, as after the loss of a mount.
	MissingDisks []string `json:"missing_disks,omitempty"`
	// FirmwarePlaces are the needs of the kind [haven.NeedFirmwarePlace]. They are not in Facts, because agents below
	// ledger level 8 cannot check them, and would leave the VM without a target during an upgrade.
	FirmwarePlaces []haven.Need `json:"firmware_places,omitempty"`
	// FirmwareBlank is set in a copy if libvirt has not created the VM's UEFI variables and TPM state yet.
	FirmwareBlank bool `json:"firmware_blank,omitempty"`
}

// RecordedVM is an unprotected VM of a host, of which the ledger has a copy.
type RecordedVM struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// MayRunElsewhere is set if an operator could start it on another host while this one is off.
	MayRunElsewhere bool `json:"may_run_elsewhere,omitempty"`
	// EndedBoots are those of the hosts that still have the VM's old definition, and are confirmed off.
	EndedBoots EndedBoots `json:"ended_boots,omitzero"`
	// Firmware and FirmwareDigest are as in [haven.VMAssignment].
	Firmware       bool   `json:"firmware,omitempty"`
	FirmwareDigest string `json:"firmware_digest,omitempty"`
}

// EndedBoots lists boots whose last heartbeats may name a VM that has moved on. Unused entries are empty.
type EndedBoots [4]haven.BootID

// EndedBootsOf returns as many of the boots as fit. One that is left out only makes a start wait for a master.
func EndedBootsOf(boots []haven.BootID) (ended EndedBoots) {
	copy(ended[:], boots)
	return ended
}

// DisableAutostartRequest asks an agent to take over a VM's autostart from libvirt, because the VM is about
// to be protected.
type DisableAutostartRequest struct {
	VM   haven.VMID `json:"vm"`
	Term haven.Term `json:"term"`
}

// DisableAutostartAnswer confirms that libvirt will no longer start the VM by itself on that host, even after a
// crash of the host.
type DisableAutostartAnswer struct {
	// Autostart reports whether libvirt was set to start the VM at boot.
	Autostart bool `json:"autostart,omitempty"`
}

// StopRequest asks an agent to end a VM and to prove that it is gone. Only the
// configured response to lost storage sends it.
type StopRequest struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	Boot  haven.BootID `json:"boot"`
	Term  haven.Term   `json:"term"`
}

// StopAnswer reports whether the VM is proved gone.
type StopAnswer struct {
	Gone   haven.Tri `json:"gone"`
	Detail string    `json:"detail"`
}
