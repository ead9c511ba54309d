package diagnose

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/localnet"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Limits of the lists in peer.Setup, which every report has.
const maxOwnAddresses, maxRemoteStorage = 32, 32

// Setup returns the facts about this host's set-up, for its reports. vmStorage are the mount points and block devices
// that hold disks of VMs, and served are the disks that QEMU opens on a server. It touches no storage that can hang.
func (m *Machine) Setup(cfg *config.Config, host haven.HostID, vmStorage []string, served []ServedDisk) (s peer.Setup) {
	local := m.localNetwork()
	mounts := fileid.ParseMounts(m.readText("proc/self/mountinfo"))
	exports := mounts.Exports(m.systemFiles())
	mustBeLocal := func(use peer.DirUse, dirs ...string) {
		for _, dir := range dirs {
			if place, shared := mounts.SharedPlace(dir); shared {
				s.SharedDirs = append(s.SharedDirs, peer.SharedDir{Path: dir, Use: use, Mount: place.Point, Place: place.Key})
			} else if export, found := mounts.ExportOf(dir, exports); found {
				s.SharedDirs = append(s.SharedDirs, peer.SharedDir{Path: dir, Use: use, Mount: export})
			}
		}
	}
	mustBeLocal(peer.DirData, cfg.DataDir)
	if cfg.Hosts[host].Role != haven.RoleWitness {
		definitions, state := libvirt.Options{}.LocalDirs()
		mustBeLocal(peer.DirDefinitions, definitions)
		mustBeLocal(peer.DirLibvirtState, state...)
		s.Addresses = ownAddresses(cfg.Hosts[host], local)
	}
	s.RemoteStorage = remoteStorage(mounts, cfg.Heartbeat.Stores, vmStorage)
	s.RemoteStorage = append(s.RemoteStorage, m.servedStorage(cfg, local, served)...)
	if m.mounts != nil { // The interfaces of this machine are not those of a simulated host.
		return s
	}
	var addresses doctor.Config
	examineAddresses(&addresses, cfg.Hosts[host])
	if s.MissingAddress = addresses.MissingAddress; len(addresses.CandidateAddresses) == 1 {
		s.NewAddress = addresses.CandidateAddresses[0]
	}
	return s
}

// systemFiles returns this host's root directory.
func (m *Machine) systemFiles() fs.FS {
	if m.mounts != nil {
		return m.mounts
	}
	return os.DirFS(m.path("."))
}

// localNetwork returns this host's names and addresses. After an error there are none, and the configured ones remain.
func (m *Machine) localNetwork() (local localnet.Host) {
	if m.mounts == nil { // The interfaces of this machine are not those of a simulated host.
		local, _ = localnet.ReadHost(m.path("proc"))
	}
	return local
}

// ownAddresses returns the addresses at which other hosts could use this one as a server.
func ownAddresses(host config.Host, local localnet.Host) []netip.Addr {
	all := slices.Concat(host.Addresses(), host.StorageAddresses)
	for _, addr := range local.FixedAddresses() {
		if addr.IsGlobalUnicast() && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all[:min(len(all), maxOwnAddresses)]
}

// remoteStorage returns the stores and the storage of VMs whose servers are known.
func remoteStorage(mounts fileid.Mounts, stores []config.Store, vmStorage []string) (all []peer.RemoteStorage) {
	add := func(remote peer.RemoteStorage, path string) {
		if !filepath.IsAbs(path) || len(all) == maxRemoteStorage {
			return
		}
		remote.Servers = mounts.Servers(path)
		if len(remote.Servers) > 0 {
			all = append(all, remote)
		}
	}
	for _, store := range stores {
		add(peer.RemoteStorage{Store: store.Name}, store.Path)
	}
	for _, path := range vmStorage {
		add(peer.RemoteStorage{Path: path}, path)
	}
	return all
}

// disabledUnits returns the services that this host needs, and that systemd does not start at boot.
func (m *Machine) disabledUnits(role haven.Role) []string {
	units := []string{"havend.service"}
	if role != haven.RoleWitness {
		units = append(units, "haven-helper.service")
	}
	return slices.DeleteFunc(units, func(unit string) bool { return m.unitEnabled(unit) != haven.No })
}

// transientNetworks returns the libvirt networks that will be gone after a boot.
func (m *Machine) transientNetworks() (names []string) {
	active, _ := os.ReadDir(m.path("run/libvirt/network")) // It is missing without libvirt's network driver.
	for _, e := range active {
		name, isNetwork := strings.CutSuffix(e.Name(), ".xml")
		if _, err := os.Stat(m.path("etc/libvirt/qemu/networks/" + e.Name())); isNetwork && errors.Is(err, fs.ErrNotExist) {
			names = append(names, name)
		}
	}
	return names
}
