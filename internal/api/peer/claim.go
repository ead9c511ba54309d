package peer

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Routes of the start guard: the libvirt hook through which a host asks the master before a VM is started by
// hand, as with "virsh start". Such a request is a claim, and the asking host is the claimant.
const (
	PathClaim  = "/v1/master/claim"
	PathGuard  = "/v1/master/guard"
	PathMemory = "/v1/master/memory"
	PathLookUp = "/v1/agent/look-up"
)

// ClaimRequest asks whether a VM may be started by hand on the calling host.
type ClaimRequest struct {
	Claim ledger.Claim `json:"claim"`
	// DisksUnidentified is set if the host could not identify the VM's disks in time. The claim then has only their paths.
	DisksUnidentified bool `json:"unidentified,omitempty"`
	// MigratedAway is set if the VM last left the host by a migration.
	MigratedAway bool `json:"departed,omitempty"`
	// Override and MaybeIncoming are as in hook.StartRequest.
	Override      bool `json:"override,omitempty"`
	MaybeIncoming bool `json:"maybe_incoming,omitempty"`
}

// ClaimAnswer allows a start unless it has a refusal.
type ClaimAnswer struct {
	Refusal string `json:"refusal,omitempty"`
	// InUse is set if the refusal is for a VM or a disk that is in use, so that an override would destroy data.
	InUse bool `json:"in_use,omitempty"`
	// Firmware is the encrypted state that the host must restore first.
	Firmware []byte `json:"firmware,omitempty"`
	// LastRun is nil if the master knows nothing that could make the start outdated.
	LastRun *LastRun `json:"last,omitempty"`
}

// LastRun is what the master knows about a VM's most recent run. The claimant uses it to refuse a start from
// outdated disks or outdated saved memory (P10).
type LastRun struct {
	// Host is where the VM ran last.
	Host haven.HostID `json:"host"`
	// MemoryOutdated is set if any memory image that the claimant has saved predates the VM's last run.
	MemoryOutdated bool `json:"memory_outdated,omitempty"`
	// Began is set only for an unprotected VM. Memory that was saved before this time is outdated.
	Began time.Time `json:"began,omitzero"`
	// Disks is the checksum of the newest known list of the VM's disks, or 0. Definition is the definition in
	// the ledger, which may still list older disks.
	Disks      haven.DiskSum     `json:"disks,omitempty"`
	Definition ledger.Definition `json:"definition,omitzero"`
	// SameDisks is set if the claim has those disks, possibly under other names.
	SameDisks bool `json:"same_disks,omitempty"`
	// Confirmed is set if the VM's last host or an operator confirms that there are no newer disks.
	Confirmed bool `json:"confirmed,omitempty"`
	// OwnDefinitionCounts is set if changes to the claimant's own definition count.
	OwnDefinitionCounts bool `json:"home,omitempty"`
	// Abandoned and Unused are as in [haven.DefinitionSource].
	Abandoned haven.DiskSum        `json:"abandoned,omitempty"`
	Unused    []haven.ImageVersion `json:"unused,omitempty"`
	// Signs count unless Confirmed is set.
	Signs SwitchSigns `json:"signs,omitzero"`
}

// MemoryRequest asks whether a VM may resume saved memory on the calling host. The answer is a ClaimAnswer that
// has at most a refusal.
type MemoryRequest struct {
	VM haven.VMID `json:"vm"`
	// SavedAt is the modification time of the file, or zero if it is unknown.
	SavedAt time.Time `json:"saved_at,omitzero"`
	// Managed is set if the file is the VM's managed-save image.
	Managed bool `json:"managed,omitempty"`
}

// LookUpRequest asks a host about one VM that is in the way of a claim. The answer is an inventory with at most that VM.
type LookUpRequest struct {
	VM haven.VMID `json:"vm"`
	// Generation is that of the master's ledger.
	Generation uint64 `json:"generation"`
}

// GuardReport has the state of a host's start guard, and the checksum of its list of protected VMs.
type GuardReport struct {
	Guard ledger.Guard `json:"guard"`
	Sum   string       `json:"sum"`
	// TakesPartial means that the caller understands GuardList.Partial.
	TakesPartial bool `json:"takes_partial,omitempty"`
}

// GuardList has all protected VMs, unless the caller's checksum is current.
type GuardList struct {
	Sum string       `json:"sum"`
	VMs []haven.VMID `json:"vms,omitempty"`
	// Partial means that VMs has only those that are new or have other disks, and Removed those to take from it.
	Partial bool         `json:"partial,omitempty"`
	Removed []haven.VMID `json:"removed,omitempty"`
	// Disks has the images of the VMs in VMs. The former version sends none.
	Disks map[haven.VMID]haven.VMDisks `json:"disks,omitempty"`
}

// Update returns the list that replaces the caller's old one, which it leaves unchanged.
func (l GuardList) Update(old []haven.VMID) []haven.VMID {
	if !l.Partial {
		return l.VMs
	}
	removed := make(map[haven.VMID]bool, len(l.Removed))
	for _, id := range l.Removed {
		removed[id] = true
	}
	all := slices.DeleteFunc(slices.Concat(old, l.VMs), func(id haven.VMID) bool { return removed[id] })
	slices.Sort(all)
	return slices.Compact(all)
}

// UpdateDisks is like Update for the VMs' images. The result is never nil.
func (l GuardList) UpdateDisks(old map[haven.VMID]haven.VMDisks) map[haven.VMID]haven.VMDisks {
	all := map[haven.VMID]haven.VMDisks{}
	if l.Partial {
		maps.Copy(all, old)
	}
	for _, id := range slices.Concat(l.VMs, l.Removed) {
		delete(all, id)
	}
	maps.Copy(all, l.Disks)
	return all
}
