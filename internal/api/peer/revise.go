package peer

import (
	"context"

	"github.com/haven-ha/haven"
)

// ReviseRequest asks a host to look for a newer definition of a VM that is waiting to restart. The ledger's
// definition may list outdated disks, for example after an external snapshot (P10).
type ReviseRequest struct {
	VM   haven.VMID `json:"vm"`
	Term haven.Term `json:"term"`
	// XML and Facts describe the definition in the ledger.
	XML   []byte        `json:"xml"`
	Facts haven.VMFacts `json:"facts"`
	// AdoptLocalChanges is set if changes to this host's persistent definition should be adopted. With Replace, that
	// definition is adopted unchanged.
	AdoptLocalChanges bool `json:"own,omitempty"`
	Replace           bool `json:"replace,omitempty"`
	// WantDiskSum is the checksum of the list of disks that the VM last ran with. It is set only if XML lists different
	// disks.
	WantDiskSum haven.DiskSum `json:"want,omitempty"`
	// DropMissing is an operator's permission to leave out disks that were attached only to the
	// running VM and no longer exist.
	DropMissing bool `json:"drop_missing,omitempty"`
	// RanHereLast is set if the VM last ran on this host.
	RanHereLast bool `json:"home,omitempty"`
}

// ReviseAnswer has the newest definition that the host could find, which may be the ledger's.
type ReviseAnswer struct {
	DefinitionAnswer
	// SavedPath is the path of a file on the host that holds the returned definition. It is set if the definition's
	// disks do not match ReviseRequest.WantDiskSum.
	SavedPath string `json:"saved,omitempty"`
	// NewerThanWanted is set if the definition's disks are even newer than those that ReviseRequest.WantDiskSum identifies.
	NewerThanWanted bool `json:"later,omitempty"`
}

// DiskSums holds the disk checksums from a host's newest heartbeat or inventory.
type DiskSums struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	haven.DiskSums
}

// DiskCheck asks the target of an order to look for images that are newer than the VM's disks.
type DiskCheck struct {
	// Unused is as in [haven.DefinitionSource].
	Unused []haven.ImageVersion `json:"unused,omitempty"`
	// RanFromLocalDefinition is set if the VM last ran on the target, from its persistent definition.
	RanFromLocalDefinition bool `json:"stored,omitempty"`
	// Signs are those that the target cannot find on the storage.
	Signs SwitchSigns `json:"signs,omitzero" level:"8"`
	// Freed is equal for VMs that lost their owner together, so that one search of a directory serves them all.
	Freed string `json:"freed,omitempty" level:"8"`
}

// SwitchSigns suggest that a VM switched to other images just before it went down, when its host could not report that.
type SwitchSigns struct {
	// Host is where the VM ran.
	Host haven.HostID `json:"host,omitempty"`
	// Copying is set if a block copy was running. Copies has the details, if they are recorded.
	Copying bool              `json:"copying,omitempty"`
	Copies  []haven.BlockCopy `json:"copies,omitempty"`
	// Unlocked is as in ledger.VMRevision.
	Unlocked []string `json:"unlocked,omitempty"`
}

// IsZero reports whether there are no signs.
func (s SwitchSigns) IsZero() bool { return !s.Copying && len(s.Copies)+len(s.Unlocked) == 0 }

// PathImageLocks is the route for an ImageLocksRequest.
const PathImageLocks = "/v1/agent/image-locks"

// ImageLocksRequest asks a host which images a dead host has left locked.
type ImageLocksRequest struct {
	Term   haven.Term `json:"term"`
	Images []string   `json:"images"`
	// Patient asks for the longer timeouts of package patience.
	Patient bool `json:"patient,omitempty"`
}

// ImageLocks sorts the images of an ImageLocksRequest. Nothing is known of one that is in neither list.
type ImageLocks struct {
	// Locked have QEMU's write lock.
	Locked []string `json:"locked,omitempty"`
	// Unlocked lack it, although their storage keeps locks.
	Unlocked []string `json:"unlocked,omitempty"`
	// TimedOut is set if the test of an image did not finish. Failed is set if one ended with an error that another
	// host may not get.
	TimedOut bool `json:"timed_out,omitempty"`
	Failed   bool `json:"failed,omitempty"`
}

// PathForeignImages is the route for an ImageQuery.
const PathForeignImages = "/v1/master/foreign-images"

// ImageQuery asks the master about files that look like overlays of a VM's disks.
type ImageQuery struct {
	VM     haven.VMID           `json:"vm"`
	Images []haven.WritableDisk `json:"images"`
}

// ForeignImages names the queried images that belong to other VMs and are not based on this VM's disks.
type ForeignImages struct {
	Names []string `json:"names,omitempty"`
}

// ImageLookup sends an ImageQuery to the master.
type ImageLookup func(context.Context, ImageQuery) (ForeignImages, error)
