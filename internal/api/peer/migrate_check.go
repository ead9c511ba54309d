package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// The routes of the checks before a migration.
const (
	PathMigrationNeeds   = "/v1/agent/migration-needs"   // what would a migration of this VM need?
	PathPrepareMigration = "/v1/agent/prepare-migration" // get ready to receive this VM
)

// MigrationNeedsRequest asks a VM's host whether the VM could leave, and what it would need.
type MigrationNeedsRequest struct {
	VM   haven.VMID `json:"vm"`
	Term haven.Term `json:"term"`
}

// MigrationNeeds answers a MigrationNeedsRequest.
type MigrationNeeds struct {
	// CanLeave is No if the VM can migrate to no host, and Unknown if the check is incomplete.
	CanLeave haven.NeedCheck `json:"can_leave"`
	Needs    haven.VMNeeds   `json:"needs,omitzero"`
	// Failures has the latest failed migration to each host, oldest first.
	Failures []MigrationFailure `json:"failures,omitempty"`
}

// MigrationFailure is a failed migration, as its source remembers it.
type MigrationFailure struct {
	To     haven.HostID  `json:"to"`
	Epoch  haven.Epoch   `json:"epoch"`
	Age    client.Millis `json:"age_ms"`
	Detail string        `json:"detail"`
	// Repeats is set if another attempt would fail too, and AnyTarget if it would with any host.
	Repeats   bool `json:"repeats,omitempty"`
	AnyTarget bool `json:"any_target,omitempty"`
}

// PrepareRequest asks the target of a migration to prepare its storage pools and to verify the VM's
// disks and CPU. The answer is a [Prepared].
type PrepareRequest struct {
	VM    haven.VMID   `json:"vm"`
	N     int          `json:"n"`
	Needs []haven.Need `json:"needs"`
}

// NeedNVRAM is a need that only a PrepareRequest has. Its name is the path of the VM's UEFI variables.
const NeedNVRAM haven.NeedKind = "uefi-variables"

// Prepared says whether a VM may migrate to the host that answers.
type Prepared struct {
	haven.NeedCheck
	// NVRAM is set if another VM there uses the path of a NeedNVRAM. The VM must arrive with this path instead.
	NVRAM string `json:"nvram,omitempty"`
}
