package haven

import (
	"fmt"
	"slices"
	"strings"
)

// VMID is a VM's libvirt UUID in canonical lower-case form.
type VMID string

// ParseVMID accepts a UUID with hyphens, in either case.
func ParseVMID(s string) (VMID, error) {
	l := strings.ToLower(s)
	if !isVMID(l) {
		return "", fmt.Errorf("VM id %q: want a UUID such as 11111111-2222-4333-8444-555555555555", s)
	}
	return VMID(l), nil
}

// isVMID is called for every VM in every heartbeat that is read, and so does without a regular
// expression.
func isVMID(s string) bool {
	if len(s) != 36 {
		return false
	}
	for i := range len(s) {
		c := s[i]
		switch i {
		case 8, 13, 18, 23:
			if c != '-' {
				return false
			}
		default:
			if hex := c >= '0' && c <= '9' || c >= 'a' && c <= 'f'; !hex {
				return false
			}
		}
	}
	return true
}

// Epoch counts the changes of a VM's owner. Every start has a new epoch.
type Epoch uint64

// VMState is the state of a VM as its host's VM manager reports it.
type VMState string

// The states of a VM.
const (
	VMUnknown   VMState = "unknown"   // the VM manager did not say
	VMRunning   VMState = "running"   //
	VMPaused    VMState = "paused"    // in memory, not executing; the reason is in VMInfo.Reason
	VMIncoming  VMState = "incoming"  // being migrated to this host
	VMMigrating VMState = "migrating" // being migrated away from this host
	VMStopping  VMState = "stopping"  // asked to shut down, still there
	VMShutOff   VMState = "shutoff"   // not active; VMInfo.Reason says why
	VMCrashed   VMState = "crashed"   // not there, because it failed
)

// Present says whether a VM in this state has, or may have, a process that
// can write to its disks. Unknown counts as present (P5).
func (s VMState) Present() bool {
	return s != VMShutOff && s != VMCrashed
}

// VMInfo is one VM as its host's VM manager describes it.
type VMInfo struct {
	ID         VMID    `json:"id"`
	Name       string  `json:"name"`
	State      VMState `json:"state"`
	Reason     string  `json:"reason,omitempty"` // the VM manager's word, e.g. "destroyed", "shutdown", "io-error"
	Persistent bool    `json:"persistent"`       // its definition outlives it
	Autostart  bool    `json:"autostart,omitempty"`
	MemoryMiB  uint64  `json:"memory_mib"`
	VCPUs      int     `json:"vcpus"`
	// DefinitionSHA is the hex SHA-256 of the definition with which the VM would be restarted:
	// the persistent one, with an active VM's live disks and hot-plugged devices. It is empty
	// when that could not be read.
	DefinitionSHA string `json:"definition_sha,omitempty"`
	// DiskSum is the checksum of that definition's disks.
	DiskSum DiskSum `json:"disk_sum,omitempty"`
	// SourceSHA changes with an active VM's persistent definition and backing chains, which can happen
	// while DefinitionSHA stays the same. It is empty for an inactive VM.
	SourceSHA string `json:"source_sha,omitempty"`
	// HasPolicy says that its definition has a haven element, right or wrong.
	HasPolicy bool `json:"has_policy,omitempty"`
	// Manager is the cloud manager that owns it, if any.
	Manager Manager `json:"manager,omitempty"`
	// ManagedSave says that a managed-save image exists for it.
	ManagedSave bool `json:"managed_save,omitempty"`
	// Signal names, for people, the signal that ended a crashed VM's process and its sender, if they are known.
	Signal string `json:"signal,omitempty"`
	// MACs are the addresses of its network interfaces, in lower case and separated by spaces.
	// A slice would make VMInfo incomparable.
	MACs string `json:"macs,omitempty"`
}

// Inventory is what one host says about all VMs on it at one moment.
type Inventory struct {
	Host HostID   `json:"host"`
	Boot BootID   `json:"boot"`
	VMs  []VMInfo `json:"vms"`
	// Processes are the UUIDs of all VM processes found in the process table,
	// whether or not the VM manager knows them. A VM is gone only when its
	// state is shut off and its UUID is not here (P1).
	Processes []VMID `json:"processes"`
	// Complete says that both the VM manager and the process table were read
	// whole. An incomplete inventory is never evidence that a VM is gone.
	Complete bool `json:"complete"`
	// Why says what is missing when Complete is false.
	Why string `json:"why,omitempty"`
	// Dormant says of an incomplete inventory that the VM manager does not run at all, and
	// that the host has neither a process nor a definition of any VM but those in Known.
	Dormant bool   `json:"dormant,omitempty"`
	Known   []VMID `json:"known,omitempty"`
	// Writers are the writable disks of the active VMs, as far as they have been identified.
	Writers []DiskWriter `json:"writers,omitempty"`
	// BackingFiles are the images below those VMs' disks, which they only read.
	BackingFiles []DiskWriter `json:"backing_files,omitempty"`
}

// Find returns the VM manager's entry for id.
func (inv Inventory) Find(id VMID) (VMInfo, bool) {
	for i := range inv.VMs {
		if inv.VMs[i].ID == id {
			return inv.VMs[i], true
		}
	}
	return VMInfo{}, false
}

// Equal reports whether two inventories have the same content, in the same order.
func (inv Inventory) Equal(o Inventory) bool {
	return inv.Host == o.Host && inv.Boot == o.Boot && inv.Complete == o.Complete && inv.Why == o.Why && slices.Equal(inv.Writers, o.Writers) &&
		slices.Equal(inv.BackingFiles, o.BackingFiles) &&
		inv.Dormant == o.Dormant && slices.Equal(inv.Known, o.Known) && slices.Equal(inv.VMs, o.VMs) && slices.Equal(inv.Processes, o.Processes)
}

// Has reports whether the VM is present on the host: Yes when the VM manager or
// the process table shows it, No only when both were read whole and neither
// does, Unknown otherwise.
func (inv Inventory) Has(id VMID) Tri {
	if vm, ok := inv.Find(id); ok && vm.State.Present() && vm.State != VMUnknown {
		return Yes
	}
	if slices.Contains(inv.Processes, id) {
		return Yes
	}
	if vm, ok := inv.Find(id); ok && vm.State == VMUnknown {
		return Unknown
	}
	if !inv.Complete {
		return Unknown
	}
	return No
}

// VMStanding is the status of a protected VM on a host that has it defined. The
// master sends it to each host.
type VMStanding struct {
	VM VMID `json:"vm"`
	// Here says that the VM is this host's to run. It is false for a VM of another
	// host, and for one that was last seen on its way from one to another.
	Here bool `json:"here,omitempty"`
	// Autostart says that its users want it started with its host. Haven does that
	// while it protects the VM.
	Autostart bool `json:"autostart,omitempty"`
	// Isolation and StorageLost are the VM's policy; empty leaves it to the host's
	// configuration.
	Isolation   IsolationPolicy   `json:"isolation,omitempty"`
	StorageLost StorageLostPolicy `json:"storage_lost,omitempty"`
	// Heartbeat says that the host is to find out whether the VM's guest hangs.
	Heartbeat bool `json:"heartbeat,omitempty"`
	// Define says that the VM arrived without its definition, which a migration left where
	// it came from. The host is to make one, or nothing would be left when the VM ends.
	Define bool `json:"define,omitempty"`
	// Stays says that nothing takes the VM off its host when that shuts down: it can run
	// nowhere else, or recovery is disarmed. Nobody waits for it to leave.
	Stays bool `json:"stays,omitempty"`
	// Firmware asks the host to replicate the VM's UEFI variables and TPM state.
	// FirmwareDigest identifies the copy in the ledger; it is empty without a current one.
	Firmware       bool   `json:"firmware,omitempty"`
	FirmwareDigest string `json:"firmware_digest,omitempty"`
	// RestoreFirmware asks the host to fetch a state that an operator restored, and to write it.
	RestoreFirmware bool `json:"restore_firmware,omitempty"`
}

// Standing is what Haven makes of a VM's state and of the reason that its VM
// manager gives for it.
type Standing string

// The standings of a VM.
const (
	StandingRuns    Standing = "runs"     // it executes, or is on its way up or down
	StandingPaused  Standing = "paused"   // by somebody, by its guest, or for a moment: left alone
	StandingStuck   Standing = "stuck"    // paused by the VM manager or for a look, and nothing ends that by itself
	StandingIOError Standing = "io-error" // paused, because a disk failed it
	StandingHung    Standing = "hung"     // paused, because the watchdog of its guest fired
	StandingMoving  Standing = "moving"   // one end of a migration: started by nobody until both ends are known
	StandingMoved   Standing = "moved"    // not here: it was handed to another host
	StandingStopped Standing = "stopped"  // not here, by the will of its user or of its guest: it stays so
	StandingFailed  Standing = "failed"   // not here, though nobody wanted that: it is started again
	StandingUnknown Standing = "unknown"  // nobody can tell: it counts as there (P5)
)

// Standing reads the state and its reason. What its user wants follows from it: a
// VM that fails is wanted, one that its user or its guest stopped is not.
func (i VMInfo) Standing() Standing {
	switch i.State {
	case VMRunning:
		if i.Reason == "postcopy-failed" { // A part of its memory is at the other end.
			return StandingMoving
		}
		return StandingRuns
	case VMStopping:
		return StandingRuns
	case VMPaused:
		return i.paused()
	case VMIncoming, VMMigrating:
		return StandingMoving
	case VMShutOff:
		switch i.Reason {
		case "shutdown", "destroyed", "saved", "from-snapshot":
			return StandingStopped
		case "migrated":
			return StandingMoved
		}
		return StandingFailed
	case VMCrashed:
		return StandingFailed
	case VMUnknown:
	}
	return StandingUnknown
}

func (i VMInfo) paused() Standing {
	switch i.Reason {
	case "io-error":
		return StandingIOError
	case "watchdog":
		return StandingHung
	case "crashed", "api-error", "unknown": // QEMU stopped it by itself, after an error of KVM for example.
		return StandingStuck
	case "migration", "postcopy", "postcopy-failed":
		return StandingMoving
	}
	return StandingPaused
}

// Manager is a cloud manager that owns a VM. Haven never defines, starts, migrates or
// undefines such a VM. The empty value is a VM that only libvirt knows.
type Manager string

// The managers that Haven recognises by their VMs' definitions.
const (
	ManagerNova       Manager = "nova"
	ManagerCloudStack Manager = "cloudstack"
	ManagerOVirt      Manager = "ovirt"
	ManagerOpenNebula Manager = "opennebula"
	ManagerKubeVirt   Manager = "kubevirt"
)

// Title returns the product's name.
func (m Manager) Title() string {
	switch m {
	case ManagerNova:
		return "OpenStack Nova"
	case ManagerCloudStack:
		return "CloudStack"
	case ManagerOVirt:
		return "oVirt"
	case ManagerOpenNebula:
		return "OpenNebula"
	case ManagerKubeVirt:
		return "KubeVirt"
	}
	return string(m)
}

// Obstacle is one reason why a VM cannot be protected, or not be moved to
// another host.
type Obstacle struct {
	Reason ObstacleReason `json:"reason"`
	Device string         `json:"device,omitempty"` // which one, as the definition names it
	Why    string         `json:"why"`              // for people
}

// EmulatedTPM is the Device of a TPM whose memory libvirt keeps.
const EmulatedTPM = "tpm emulator"

// Travels says whether a live migration takes along what ties the VM to its host. After a
// failure of the host it is lost all the same.
func (o Obstacle) Travels() bool { return o.Reason == ObstacleTPMState && o.Device == EmulatedTPM }

// ObstacleReason is why a VM cannot be moved, in one word.
type ObstacleReason string

// The reasons why a VM cannot be moved.
const (
	ObstacleHostDevice ObstacleReason = "host-device" // it uses hardware of its host
	ObstacleLocalDisk  ObstacleReason = "local-disk"  // a disk that can only be on its host
	ObstacleTPMState   ObstacleReason = "tpm-state"   // its TPM's memory is on its host
)
