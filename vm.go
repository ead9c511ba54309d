package haven

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"uuid"
)

// VMID is a VM's libvirt UUID in canonical lower-case form.
type VMID string

// ParseVMID accepts a UUID with hyphens, in either case.
func ParseVMID(s string) (VMID, error) {
	const length = 36 // uuid.Parse accepts forms of other lengths too.
	if _, err := uuid.Parse(s); err != nil || len(s) != length {
		return "", fmt.Errorf("VM id %q: want a UUID such as 11111111-2222-4333-8444-555555555555", s)
	}
	return VMID(strings.ToLower(s)), nil
}

// Epoch counts the changes of a VM's owner. Every start has a new epoch.
type Epoch uint64

// VMState is the state of a VM as its host's VM manager (libvirt) reports it.
type VMState string

// The states of a VM.
const (
	VMUnknown   VMState = "unknown"   // the VM manager reported no state
	VMRunning   VMState = "running"   //
	VMPaused    VMState = "paused"    // in memory, not executing; the reason is in VMInfo.Reason
	VMIncoming  VMState = "incoming"  // being migrated to this host
	VMMigrating VMState = "migrating" // being migrated away from this host
	VMStopping  VMState = "stopping"  // shutting down, but still active
	VMShutOff   VMState = "shutoff"   // not active; VMInfo.Reason says why
	VMCrashed   VMState = "crashed"   // not active, because it failed
)

// Present reports whether a VM in this state has, or may have, a process that can write to its disks.
// Unknown counts as present (P5).
func (s VMState) Present() bool {
	return s != VMShutOff && s != VMCrashed
}

// VMInfo is one VM as its host's VM manager describes it.
type VMInfo struct {
	ID         VMID    `json:"id"`
	Name       string  `json:"name"`
	State      VMState `json:"state"`
	Reason     string  `json:"reason,omitempty"` // the reason for State, such as "destroyed", "shutdown" or "io-error"
	Persistent bool    `json:"persistent"`       // it stays defined after it stops
	Autostart  bool    `json:"autostart,omitempty"`
	MemoryMiB  uint64  `json:"memory_mib"`
	VCPUs      int     `json:"vcpus"`
	// HugePagesMiB is the part of MemoryMiB that it takes from the host's huge pages.
	HugePagesMiB uint64 `json:"huge_pages_mib,omitempty"`
	// DefinitionSHA is the hex SHA-256 of the definition with which the VM would be restarted:
	// the persistent one, with an active VM's live disks and hot-plugged devices. It is empty
	// when that could not be read.
	DefinitionSHA string `json:"definition_sha,omitempty"`
	// DiskSum is the checksum of that definition's disks.
	DiskSum DiskSum `json:"disk_sum,omitempty"`
	// Copying is set while a block copy of one of its disks runs. The VM may switch to the copy at any moment.
	Copying bool `json:"copying,omitempty"`
	// SourceSHA changes with an active VM's persistent definition, backing chains and block copies, which can happen
	// while DefinitionSHA stays the same. It is empty for an inactive VM.
	SourceSHA string `json:"source_sha,omitempty"`
	// HasPolicy is set if the definition has a haven element, even an invalid one.
	HasPolicy bool `json:"has_policy,omitempty"`
	// Manager is the cloud manager that owns it, if any.
	Manager Manager `json:"manager,omitempty"`
	// ManagedSave is set if the VM has a managed-save image.
	ManagedSave bool `json:"managed_save,omitempty"`
	// Signal names, for people, the signal that ended a crashed VM's process and its sender, if they are known.
	Signal string `json:"signal,omitempty"`
	// Panicked is set if a VM has crashed because its guest reported a panic. It is not set if that is unknown.
	Panicked bool `json:"panicked,omitempty"`
	// FullDisk is the image that had no space left, if the VM is paused for that reason. It is empty if the
	// cause of a pause is another one, or unknown. If only the cause is known, it lists the candidates, as "a or b".
	FullDisk string `json:"full_disk,omitempty"`
	// MACs are the addresses of its network interfaces, in lower case and separated by spaces.
	// A slice would make VMInfo incomparable.
	MACs string `json:"macs,omitempty"`
}

// Inventory is a snapshot of all VMs on one host.
type Inventory struct {
	Host HostID   `json:"host"`
	Boot BootID   `json:"boot"`
	VMs  []VMInfo `json:"vms"`
	// Processes are the UUIDs of all VM processes found in the process table,
	// whether or not the VM manager knows them. A VM is gone only when its
	// state is shut off and its UUID is not here (P1).
	Processes []VMID `json:"processes"`
	// Complete is set if both the VM manager's list and the process table were read in full. An incomplete
	// inventory is never evidence that a VM is gone.
	Complete bool `json:"complete"`
	// Why explains what is missing if Complete is false.
	Why string `json:"why,omitempty"`
	// Dormant is set on an incomplete inventory if the VM manager is not running at all. Known then lists
	// every VM that has a process or a definition on the host.
	Dormant bool   `json:"dormant,omitempty"`
	Known   []VMID `json:"known,omitempty"`
	// Writers are the writable disks of the active VMs, as far as they have been identified.
	Writers []DiskWriter `json:"writers,omitempty"`
	// BackingFiles are the images below those VMs' disks, which they only read.
	BackingFiles []DiskWriter `json:"backing_files,omitempty"`
	// BackingUnknown lists, sorted, the active VMs whose backing files have not all been identified yet.
	BackingUnknown []VMID `json:"backing_unknown,omitempty"`
	// Departed lists the VMs that migrated away, also in earlier boots. It follows from the changes of VMs, so
	// Equal ignores it.
	Departed Departures `json:"departed,omitzero"`
}

// Find returns the VM manager's entry for id.
func (inv Inventory) Find(id VMID) (VMInfo, bool) {
	// Hosts list their VMs by ID. Only the speed depends on that.
	at := sort.Search(len(inv.VMs), func(i int) bool { return inv.VMs[i].ID >= id })
	if at < len(inv.VMs) && inv.VMs[at].ID == id {
		return inv.VMs[at], true
	}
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
		slices.Equal(inv.BackingFiles, o.BackingFiles) && slices.Equal(inv.BackingUnknown, o.BackingUnknown) &&
		inv.Dormant == o.Dormant && slices.Equal(inv.Known, o.Known) && slices.Equal(inv.VMs, o.VMs) && slices.Equal(inv.Processes, o.Processes)
}

// Has reports whether the VM is present on the host: Yes when the VM manager or
// the process table shows it, No only when both were read whole and neither
// does, Unknown otherwise.
func (inv Inventory) Has(id VMID) Tri {
	vm, listed := inv.Find(id)
	if listed && vm.State.Present() && vm.State != VMUnknown {
		return Yes
	}
	if slices.Contains(inv.Processes, id) {
		return Yes
	}
	if listed && vm.State == VMUnknown {
		return Unknown
	}
	if !inv.Complete {
		return Unknown
	}
	return No
}

// VMAssignment is the status of a protected VM on a host that has it defined. The
// master sends it to each host.
type VMAssignment struct {
	VM VMID `json:"vm"`
	// Here is set if this host owns the VM. It is false for another host's VM, and for a VM that was last
	// seen migrating.
	Here bool `json:"here,omitempty"`
	// Autostart is set if the VM should start with its host. Haven does that in place of libvirt while it
	// protects the VM.
	Autostart bool `json:"autostart,omitempty"`
	// Isolation and StorageLost come from the VM's policy. If they are empty, the host's configuration applies.
	Isolation   IsolationPolicy   `json:"isolation,omitempty"`
	StorageLost StorageLostPolicy `json:"storage_lost,omitempty"`
	// Heartbeat asks the host to monitor the guest for hangs.
	Heartbeat bool `json:"heartbeat,omitempty"`
	// Define asks the host to make the VM persistent. A migration left its definition at the source, so
	// the VM would disappear when it stops.
	Define bool `json:"define,omitempty"`
	// Stays is set if the VM is not moved when its host shuts down, because it can run nowhere else or
	// recovery is disarmed. The shutdown does not wait for it.
	Stays bool `json:"stays,omitempty"`
	// Firmware asks the host to replicate the VM's UEFI variables and TPM state.
	// FirmwareDigest identifies the copy in the ledger; it is empty without a current one.
	Firmware       bool   `json:"firmware,omitempty"`
	FirmwareDigest string `json:"firmware_digest,omitempty"`
	// DateFirmware asks the host to add a FirmwareReading to each copy. FirmwareUndated is set if the copy in the
	// ledger has none, so that the host must send it again.
	DateFirmware    bool `json:"date_firmware,omitempty"`
	FirmwareUndated bool `json:"firmware_undated,omitempty"`
	// RestoreFirmware asks the host to fetch a state that an operator restored, and to write it.
	RestoreFirmware bool `json:"restore_firmware,omitempty"`
}

// StateClass classifies a VM's state and state reason by how Haven must respond.
type StateClass string

// The values of StateClass.
const (
	ClassRuns    StateClass = "runs"     // running, starting or shutting down
	ClassPaused  StateClass = "paused"   // paused by a user or the guest, or only briefly; left alone
	ClassStuck   StateClass = "stuck"    // paused after a crash or an internal error; does not resume by itself
	ClassIOError StateClass = "io-error" // paused after a disk I/O error
	ClassHung    StateClass = "hung"     // paused, because the watchdog of its guest fired
	ClassMoving  StateClass = "moving"   // one end of a migration; not started until both ends are known
	ClassMoved   StateClass = "moved"    // migrated to another host
	ClassStopped StateClass = "stopped"  // stopped by its user or its guest; not restarted
	ClassFailed  StateClass = "failed"   // stopped unexpectedly; restarted
	ClassUnknown StateClass = "unknown"  // unknown, so it counts as present (P5)
)

// StateClass classifies the VM by its state and reason. This also determines whether the VM should run:
// a failed VM should, and one that its user or its guest stopped should not.
func (i VMInfo) StateClass() StateClass {
	switch i.State {
	case VMRunning:
		if i.Reason == "postcopy-failed" { // A part of its memory is at the other end.
			return ClassMoving
		}
		return ClassRuns
	case VMStopping:
		return ClassRuns
	case VMPaused:
		return i.paused()
	case VMIncoming, VMMigrating:
		return ClassMoving
	case VMShutOff:
		switch i.Reason {
		case "shutdown", "destroyed", "saved", "from-snapshot":
			return ClassStopped
		case "migrated":
			return ClassMoved
		}
		return ClassFailed
	case VMCrashed:
		return ClassFailed
	case VMUnknown:
	}
	return ClassUnknown
}

func (i VMInfo) paused() StateClass {
	switch i.Reason {
	case "io-error":
		return ClassIOError
	case "watchdog":
		return ClassHung
	case "crashed", "api-error", "unknown": // QEMU stopped it by itself, after an error of KVM for example.
		return ClassStuck
	case "migration", "postcopy", "postcopy-failed":
		return ClassMoving
	}
	return ClassPaused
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
	Device string         `json:"device,omitempty"` // the device, as the definition names it
	Why    string         `json:"why"`              // for people
}

// EmulatedTPM is the Device of a TPM whose state libvirt keeps.
const EmulatedTPM = "tpm emulator"

// Travels reports whether a live migration transfers the resource that ties the VM to its host. The
// obstacle still applies after a host failure.
func (o Obstacle) Travels() bool { return o.Reason == ObstacleTPMState && o.Device == EmulatedTPM }

// ObstacleReason is the code for why a VM cannot be moved.
type ObstacleReason string

// The reasons why a VM cannot be moved.
const (
	ObstacleHostDevice ObstacleReason = "host-device" // it uses hardware of its host
	ObstacleLocalDisk  ObstacleReason = "local-disk"  // a disk that can only be on its host
	ObstacleTPMState   ObstacleReason = "tpm-state"   // its TPM state is on its host
)
