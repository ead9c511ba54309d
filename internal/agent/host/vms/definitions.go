package vms

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// DefinitionEditor changes VM definitions on this host.
type DefinitionEditor interface {
	// SetAutostart sets whether libvirt starts the VM at boot.
	SetAutostart(ctx context.Context, id haven.VMID, on bool) error
	// Define stores a definition, and starts nothing.
	Define(ctx context.Context, xml []byte) error
	// Keep makes a transient VM persistent, with its current configuration.
	Keep(ctx context.Context, id haven.VMID) error
	// SetAside removes the definition of a VM that moved away. It must fail if the VM is active.
	SetAside(ctx context.Context, id haven.VMID) error
}

// instructions are the part of the master's answer to a report that concerns this host's VM definitions: which
// VMs are protected, and which stale definitions to set aside. To set a definition aside is to remove it from
// libvirt and keep a copy in SetAsideDir.
type instructions struct {
	At        time.Time
	Protected []haven.VMAssignment
	recorded  []peer.RecordedVM
	setAside  []haven.VMID
}

// Limits of changes to definitions.
const (
	// DefinitionTimeout bounds one change to a definition.
	DefinitionTimeout = 5 * time.Second
	// instructionsTTL is how long instructions stay valid. The next report brings new ones.
	instructionsTTL = 2 * time.Second
)

// SetInstructions takes the master's latest instructions for the definitions on this host. Only the
// report loop calls it.
func (df *Definitions) SetInstructions(protected []haven.VMAssignment, recorded []peer.RecordedVM, setAside []haven.VMID) {
	protected = df.withoutManaged(protected)
	df.protected.Store(&protected)
	df.recorded.Store(&recorded)
	df.instructedAt.Store(new(time.Now()))
	df.candidates.settle(protected, time.Now())
	select { // There is no other sender, so the channel has room after this.
	case <-df.instructions:
	default:
	}
	df.instructions <- instructions{time.Now(), protected, recorded, setAside}
}

// Run applies the master's instructions until ctx ends. It is separate from the report loop, so
// that a hung libvirt does not make the host look silent (P8).
func (df *Definitions) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-df.instructions:
			if df.d.Hypervisor != nil {
				df.disableAutostarts(ctx, w)
				df.restoreAutostarts(ctx, w)
				df.gateRecorded(ctx, w)
				df.setAside(ctx, w)
			}
		}
	}
}

// makePersistent makes a transient VM that migrated here persistent.
func (df *Definitions) makePersistent(ctx context.Context, info haven.VMInfo) {
	if err := df.d.Hypervisor.Keep(ctx, info.ID); err != nil {
		df.d.Throttle.Warn(ctx, df.d.Log, "define/"+string(info.ID),
			"cannot make a migrated VM persistent here; it stays defined on the source host", "vm", info.Name, "error", err)
		return
	}
	df.d.Log.Info("made a migrated VM persistent on this host", "vm", info.Name, "uuid", info.ID)
}

// SetAsideDir returns the directory that keeps the definitions removed from this host.
func SetAsideDir(cfg *config.Config) string { return filepath.Join(cfg.DataDir, "set-aside") }

// setAside removes stale definitions of VMs that run elsewhere.
func (df *Definitions) setAside(ctx context.Context, w instructions) {
	select {
	case df.replacing <- struct{}{}:
		defer func() { <-df.replacing }()
	default:
		return // The next instructions repeat it.
	}
	for _, id := range w.setAside {
		if time.Since(df.received[id]) < keepReceivedFor {
			continue
		}
		inv, _, _, _ := df.d.Inventory.Get()
		info, listed := inv.Find(id)
		if !listed || info.Manager != "" || inv.Has(id) != haven.No || df.orderPending(id) || time.Since(w.At) > instructionsTTL {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
		err := df.d.Hypervisor.SetAside(ctx, id)
		cancel()
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "set-aside/"+string(id), "stale definition could not be set aside",
				"vm", id, "name", info.Name, "error", err)
			continue
		}
		df.d.Log.Info("stale definition of a VM that runs elsewhere was set aside",
			"vm", info.Name, "uuid", id, "kept_in", SetAsideDir(df.d.Config.Current()))
	}
}

// orderPending reports whether this host has an unfinished order for the VM.
func (df *Definitions) orderPending(id haven.VMID) bool {
	all, _ := df.d.Executor.Reports()
	for _, r := range all {
		if r.VM == id && !r.Status.Final() {
			return true
		}
	}
	return false
}

// protectedVMs returns the VMs that the master last reported as protected here, or nil if it has not yet.
func (df *Definitions) protectedVMs() *[]haven.VMAssignment { return df.protected.Load() }

// ProtectedHere returns a function that reports whether a VM is in the master's latest list of
// protected VMs.
func (df *Definitions) ProtectedHere() func(haven.VMID) bool {
	protected := df.protectedVMs()
	return func(id haven.VMID) bool {
		return protected != nil && slices.ContainsFunc(*protected, func(s haven.VMAssignment) bool { return s.VM == id })
	}
}

// refuseManaged returns an error if a VM on this host belongs to a cloud manager, such as OpenStack. The host
// checks this itself, because the ledger may still have such a VM from an old version.
func (df *Definitions) refuseManaged(id haven.VMID) error {
	inv, _, _, _ := df.d.Inventory.Get()
	if info, _ := inv.Find(id); info.Manager != "" {
		return api.Refused("%s belongs to %s", info.Name, info.Manager.Title())
	}
	return nil
}

// withoutManaged drops the cloud managers' guests from what the master says is protected here.
func (df *Definitions) withoutManaged(protected []haven.VMAssignment) []haven.VMAssignment {
	inv, _, _, _ := df.d.Inventory.Get()
	if !slices.ContainsFunc(inv.VMs, func(info haven.VMInfo) bool { return info.Manager != "" }) {
		return protected
	}
	return slices.DeleteFunc(slices.Clone(protected), func(s haven.VMAssignment) bool {
		info, _ := inv.Find(s.VM)
		return info.Manager != ""
	})
}

// statuses returns the status of the protected VMs on this host. The master's latest instructions
// take precedence over the local copy of the ledger, if there is one.
func (df *Definitions) statuses(inv haven.Inventory) map[haven.VMID]haven.VMAssignment {
	all := map[haven.VMID]haven.VMAssignment{}
	df.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range recovery.Instruct(s, df.d.Host, inv, df.d.Evidence.LastInventoryOf).Protected {
			all[vm.VM] = vm
		}
	})
	if protected := df.protectedVMs(); protected != nil {
		for _, vm := range *protected {
			all[vm.VM] = vm
		}
	}
	return all
}
