package diagnose

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// Limits of an examination of this host.
const (
	// factsTimeout is shorter than the caller's timeout, so that partial results still arrive.
	factsTimeout = 7 * time.Second
	// ReachTimeout bounds the probe of one port.
	ReachTimeout = time.Second
	// MaxParallelProbes is how many hosts are probed in parallel.
	MaxParallelProbes = 16
	maxDefinitions    = 64 // definitions read to locate disks
	vmListTimeout     = 3 * time.Second
	vmNamesPerDisk    = 5
)

// Facts returns this host's facts for the doctor. It changes nothing.
func (dr *Doctor) Facts(ctx context.Context) doctor.Facts {
	ctx, cancel := context.WithTimeout(ctx, factsTimeout)
	defer cancel()
	f := doctor.Facts{Host: dr.d.Host, Version: dr.d.Version, Agent: true}
	var reach []doctor.Reach
	var around sync.WaitGroup
	var locks []doctor.LockPlace
	around.Go(func() { reach = dr.probeAllHosts(ctx) })
	around.Go(func() { locks = dr.lockPlacesOf(ctx, dr.d.Host) })
	m := MachineFacts{}
	if dr.d.Machine != nil {
		reading, end := context.WithTimeout(ctx, MachineTimeout)
		var err error
		if m, err = dr.d.Machine.Examine(reading, dr.d.Config.Current().File(), dr.d.Config.Current(), dr.d.Host); err != nil {
			m.Data = doctor.Volume{Path: dr.d.Config.Current().DataDir, Error: err.Error()}
		}
		end()
		f.Config, f.Clock, f.Certificates, f.Data, f.Watchdog, f.Boot = m.Config, m.Clock, m.Certificates, m.Data, m.Watchdog, m.Boot
		f.System = m.System
		f.Networks, f.Traits = m.Networks, m.Traits
	}
	if f.Config.SectionFingerprints == nil {
		fillSharedSettings(&f.Config, dr.d.Config.Current())
	}
	f.Config.Settings = dr.d.Settings.Facts()
	f.Config.FenceAction = fenceAction(dr.d.Config.Current(), dr.d.Host)
	f.Watchdog.View, f.Lease = dr.d.SelfFence.ViewWatchdog(), dr.d.SelfFence.Lease.View()
	if keys := dr.d.Consensus.Gossip.Keys(); len(keys) > 0 {
		f.GossipKey = keys[0].ID
	}
	f.Stores = dr.storeFacts(m.Mounts)
	dr.markStoresOfQEMU(ctx, f.Stores, m.qemuUID)
	if dr.d.Hypervisor != nil {
		f.VMs, f.Disks = VMFacts(ctx, dr.d.Hypervisor, dr.d.Definitions.ProtectedHere(), m)
		f.VMs.Inherited = dr.withoutPinned(f.VMs.Inherited)
		if f.VMs.Error == "" {
			f.VMs.Writes = dr.writePlaces(ctx, m.Mounts)
		}
	}
	f.Guard.Problem, f.Guard.Tested = dr.d.Guard.Test(ctx)
	around.Wait()
	f.Reach, f.Locks, f.ListsLocks = reach, locks, true
	return f
}

// storeFacts returns the health of each store as seen by this agent's heartbeat I/O.
func (dr *Doctor) storeFacts(mounts string) (all []doctor.Store) {
	for _, snap := range dr.d.Heartbeats.Snapshots() {
		h := snap.Health
		s := doctor.Store{
			Name: snap.Store, Error: h.Problem, Stale: h.StaleMount, HungFor: client.MillisOf(h.HungFor), Read: client.MillisOf(h.ReadLatency),
			Write: client.MillisOf(h.WriteLatency),
			Limit: client.MillisOf(dr.d.Config.Current().Heartbeat.IOTimeout),
		}
		for _, c := range dr.d.Config.Current().Heartbeat.Stores {
			if c.Name == snap.Store {
				s.Type, s.Place = c.Type, c.Location()
			}
		}
		s.Mount = MountOfStore(s, mounts)
		all = append(all, s)
	}
	return all
}

// MountOfStore returns the mount that holds a directory store, or nil.
func MountOfStore(s doctor.Store, mounts string) *doctor.Mount {
	if m, ok := doctor.MountOf(mounts, s.Place); ok && (s.Type == "" || s.Type == "dir") {
		return &m
	}
	return nil
}

// VMFacts returns facts about libvirt and the mounts that hold the VMs' disks.
func VMFacts(
	ctx context.Context, hyp vms.Hypervisor, protected func(haven.VMID) bool, m MachineFacts,
) (*doctor.VMManager, []doctor.DiskDir) {
	v := &doctor.VMManager{LockManager: m.lockManager}
	ctx, cancel := context.WithTimeout(ctx, vmListTimeout)
	defer cancel()
	begun := time.Now()
	inv, err := hyp.Inventory(ctx)
	v.Took = client.MillisOf(time.Since(begun))
	switch {
	case err != nil:
		v.Error = err.Error()
	case !inv.Complete:
		v.Error = inv.Why
	}
	var dirs []doctor.DiskDir
	for i, vm := range inv.VMs {
		if vm.Autostart && protected(vm.ID) {
			v.Autostart = append(v.Autostart, vm.Name)
		}
		if i >= maxDefinitions || ctx.Err() != nil || v.Error != "" {
			continue
		}
		xml, err := hyp.Definition(ctx, vm.ID)
		if err != nil {
			continue // The VM is gone, or the inventory reports the problem.
		}
		if protected(vm.ID) {
			v.Inherited = addInheritance(v.Inherited, xml)
		}
		disks, _ := hyp.Disks(xml) // A definition that cannot be read has none.
		for _, disk := range disks {
			if strings.HasPrefix(disk, "/dev/") {
				v.BlockDeviceVMs = addName(v.BlockDeviceVMs, vm.Name)
			} else if mount, ok := doctor.MountOf(m.Mounts, disk); ok {
				dirs = addDisk(dirs, mount, vm.Name)
			}
		}
	}
	capabilities, _ := hyp.Capabilities(ctx) // Missing versions are not compared.
	v.QEMU, v.Libvirt = capabilities.QEMU, capabilities.Libvirt
	return v, dirs
}

func addName(names []string, name string) []string {
	if len(names) >= vmNamesPerDisk || slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

func addDisk(dirs []doctor.DiskDir, mount doctor.Mount, vm string) []doctor.DiskDir {
	for i := range dirs {
		if dirs[i].Mount.Point == mount.Point {
			dirs[i].VMs = addName(dirs[i].VMs, vm)
			return dirs
		}
	}
	return append(dirs, doctor.DiskDir{Mount: mount, VMs: []string{vm}})
}

// ServeFacts returns this host's facts to another agent.
func (dr *Doctor) ServeFacts(ctx context.Context, _ haven.HostID, _ peer.None) (doctor.Facts, error) {
	return dr.Facts(ctx), nil
}
