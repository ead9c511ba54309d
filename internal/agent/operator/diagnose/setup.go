package diagnose

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Setup returns the faults in this host's set-up, for its reports. It touches no storage that can hang.
func (m *Machine) Setup(cfg *config.Config, host haven.HostID) (s peer.Setup) {
	mounts := fileid.ParseMounts(m.readText("proc/self/mountinfo"))
	mustBeLocal := func(use peer.DirUse, dirs ...string) {
		for _, dir := range dirs {
			if place, shared := mounts.SharedPlace(dir); shared {
				s.SharedDirs = append(s.SharedDirs, peer.SharedDir{Path: dir, Use: use, Mount: place.Point, Place: place.Key})
			}
		}
	}
	mustBeLocal(peer.DirData, cfg.DataDir)
	if cfg.Hosts[host].Role != haven.RoleWitness {
		definitions, state := libvirt.Options{}.LocalDirs()
		mustBeLocal(peer.DirDefinitions, definitions)
		mustBeLocal(peer.DirLibvirtState, state...)
	}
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
