// Package fakehost gives an agent on a machine of package world everything that it requires. Starts,
// disk checks and storage tests run the shipped code; only libvirt and the storage are simulated.
package fakehost

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/host/vms/revision"
	"github.com/haven-ha/haven/internal/agent/host/vms/vmstart"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// Host describes a simulated hypervisor. Only Machine is required.
type Host struct {
	Machine *world.Machine
	// Libvirt is that of the machine's present boot by default.
	Libvirt Libvirt
	// Storage is a Share by default.
	Storage Storage
	// DiskErrors keeps disk errors for the next agent. By default they are lost.
	DiskErrors diskhealth.Store
	// IOTimeout is that of the agent's first configuration by default.
	IOTimeout func() time.Duration
}

// Hypervisor returns a complete hypervisor. It uses Config, Host, Boot, Boottime and Log of d.
func (h Host) Hypervisor(d *agent.Deps) *agent.Hypervisor {
	if h.Libvirt == nil {
		h.Libvirt = h.Machine.Hypervisor()
	}
	if h.Storage == nil {
		h.Storage = Share{Machine: h.Machine}
	}
	if h.IOTimeout == nil {
		h.IOTimeout = config.NewLive(d.Config).IOTimeout
	}
	virt := adapter{h.Libvirt, world.Needs{Files: h.Storage}, h.Machine, h.Storage}
	state := noFirmware{&firmware.Store{Files: h.Storage}}
	return &agent.Hypervisor{
		Libvirt: h.Libvirt, Stopper: h.Libvirt, Guests: h.Libvirt, Remediator: h.Libvirt, Migrator: h.Libvirt,
		Needs: virt, WritableDisks: virt.WritableDisks, BackingFiles: virt.backingFiles,
		Firmware: state, Histories: noHistories{}, GuestNetworks: uplinks{}, GuestObserver: h.Machine.GuestObserver(),

		Dormant:    func(context.Context) ([]haven.VMID, error) { return h.Machine.Dormant() },
		Unmounted:  h.Storage.Unmounted,
		Probe:      h.Storage,
		Storage:    storagewatch.New(h.Storage, h.IOTimeout),
		DiskHealth: diskhealth.Open(h.Machine.Hypervisor(), cmp.Or[diskhealth.Store](h.DiskErrors, noDiskErrors{}), d.Boot, d.Log),
		Usage:      idleUsage(h.Machine),
		Starts:     vmstart.Host{Hypervisor: virt, Needs: virt, Firmware: state, Files: h.Storage, Prober: h.Storage, Log: d.Log},
		Revisions: revision.Host{
			ID: d.Host, Hypervisor: virt, Images: virt, Overlays: virt, Needs: virt, WritableDisks: virt.WritableDisks,
			Uptime: d.Boottime, Log: d.Log,
		},
		Guard: &startguard.Host{
			HasSavedMemory:  h.Machine.HasSavedMemory,
			ManagedSaveTime: h.Machine.ManagedSaveTime,
			Save:            func(hook.GuardState) error { return nil },
			Test:            func(context.Context, bool) error { return nil },
			Drain:           func(func(hook.Record) error) error { return nil },
			PlaceFirmware:   func(ctx context.Context, _ []byte, s firmware.State) error { return state.Restore(ctx, s, false) },
		},
		Reset: func() error { return errors.New("this simulated machine cannot reset itself") },
	}
}

// Attach gives an agent its disks, a data directory in memory and, unless it is a witness, a hypervisor.
func Attach(d *agent.Deps, m *world.Machine) {
	d.Room, d.Space = func() error { return nil }, Space
	d.Taken, d.Departures, d.LastAlive = &memory[map[haven.VMID]vms.AutostartRecord]{}, &memory[haven.Departures]{}, &memory[lastalive.Stamp]{}
	d.Disks = Share{Machine: m}
	if d.Config.Hosts[d.Host].Role != haven.RoleWitness {
		d.Hypervisor = Host{Machine: m}.Hypervisor(d)
	}
}

// Space reports a file system that is half empty, however full the real one is.
func Space() (diskspace.Usage, error) {
	return diskspace.Usage{FreeBytes: 32 << 30, TotalBytes: 64 << 30, FreeInodes: 1 << 20, TotalInodes: 2 << 20}, nil
}

// memory stores a value for one user.
type memory[T any] struct{ value T }

func (m *memory[T]) Load() (T, error) { return m.value, nil }

func (m *memory[T]) Save(value T) error {
	m.value = value
	return nil
}

// idleUsage returns a reader of the counters of a machine whose VMs use no CPU time.
func idleUsage(m *world.Machine) func(context.Context) (usage.Counters, error) {
	var ticks uint64
	return func(context.Context) (usage.Counters, error) {
		ticks++
		c := usage.Counters{Total: ticks, VMs: map[haven.VMID]uint64{}}
		c.CPUs, c.AvailableMiB = m.Resources()
		for _, id := range m.Present() {
			c.VMs[id] = 0
		}
		return c, nil
	}
}
