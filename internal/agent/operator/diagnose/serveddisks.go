package diagnose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/localnet"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// ServedDisks finds the disks that QEMU itself opens on servers. The kernel knows nothing of those, so only
// the VMs' definitions and needs name their servers. It is not safe for concurrent use.
type ServedDisks struct {
	ViewLedger func(func(*ledger.State, ledger.Position))

	parsed map[string][]vmneeds.ServedDisk // by the digest of the definition
}

// ServedDisk is a served disk, with the name of a VM that has it.
type ServedDisk struct {
	vmneeds.ServedDisk
	VM string
}

// Of returns the served disks of the protected VMs that run on a host, sorted by name.
func (d *ServedDisks) Of(host haven.HostID) (all []ServedDisk) {
	add := func(vm string, disks []vmneeds.ServedDisk) {
		for _, disk := range disks {
			all = append(all, ServedDisk{ServedDisk: disk, VM: vm})
		}
	}
	definitions := map[string]ledger.Definition{} // by the VM's name
	d.ViewLedger(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Owner == host && !vm.Unprotected && vm.RunsOrStarts() {
				definitions[vm.Name] = vm.Definition
				add(vm.Name, vmneeds.ServedDisksInNeeds(vm.Facts.Needs))
			}
		}
	})
	parsed := map[string][]vmneeds.ServedDisk{}
	for vm, definition := range definitions {
		disks, known := d.parsed[definition.SHA]
		if !known {
			// A definition that cannot be read cannot be started either, which the check of its needs reports.
			xml, _ := definition.Unpack()
			disks, _ = vmneeds.ServedDisks(xml)
		}
		parsed[definition.SHA] = disks
		add(vm, disks)
	}
	d.parsed = parsed
	compare := func(a, b ServedDisk) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), slices.Compare(a.Servers, b.Servers))
	}
	slices.SortFunc(all, func(a, b ServedDisk) int { return cmp.Or(compare(a, b), strings.Compare(a.VM, b.VM)) })
	return slices.CompactFunc(all, func(a, b ServedDisk) bool { return compare(a, b) == 0 })
}

// servedStorage returns the disks whose servers have known addresses. The first disk of each server comes first, so
// that the limit of the list hides no server.
func (m *Machine) servedStorage(cfg *config.Config, local localnet.Host, disks []ServedDisk) []peer.RemoteStorage {
	var first, further []peer.RemoteStorage
	seen := map[string]bool{}
	add := func(disk ServedDisk, servers ...netip.Addr) {
		remote, key := peer.RemoteStorage{Path: disk.Name, Servers: servers}, fmt.Sprint(servers)
		if seen[key] {
			further = append(further, remote)
		} else {
			first = append(first, remote)
		}
		seen[key] = true
	}
	connected := map[string][]netip.Addr{} // by server and port
	for _, disk := range disks {
		if servers := serverAddresses(cfg, local, disk.Servers); len(servers) > 0 {
			add(disk, servers...)
			continue
		}
		key := fmt.Sprint(disk.Servers, disk.Port)
		if len(connected[key]) == 0 {
			connected[key] = m.connectedServers(disk)
		}
		for _, server := range connected[key] { // They are no alternatives: the VM needs each of them.
			add(disk, server)
		}
	}
	all := slices.Concat(first, further)
	return all[:min(len(all), maxRemoteStorage)]
}

// connectedServers returns the servers to which the QEMU of a disk's VM is connected on that disk's port. That gives
// the address of a name that only DNS knows, and those of the VM's other servers with the same port.
func (m *Machine) connectedServers(disk ServedDisk) []netip.Addr {
	pid := strings.TrimSpace(m.readText("run/libvirt/qemu/" + disk.VM + ".pid"))
	if pid == "" {
		return nil
	}
	return localnet.Peers(m.path("proc/"+pid), disk.Port)
}

// serverAddresses returns the addresses of all the servers, or nil if one is unknown. It asks no name server, so a
// name must be in /etc/hosts, or be that of a host of the cluster.
func serverAddresses(cfg *config.Config, local localnet.Host, servers []string) (all []netip.Addr) {
	for _, name := range servers {
		addresses := local.LookUp(name)
		if len(addresses) == 0 {
			name = strings.ToLower(name)
			short, _, _ := strings.Cut(name, ".")
			addr := cmp.Or(cfg.Hosts[haven.HostID(name)].Address, cfg.Hosts[haven.HostID(short)].Address)
			if !addr.IsValid() {
				return nil
			}
			addresses = []netip.Addr{addr}
		}
		all = append(all, addresses...)
	}
	return all
}
