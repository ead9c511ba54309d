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

// Of returns the served disks of the protected VMs that run on a host, sorted by name.
func (d *ServedDisks) Of(host haven.HostID) (all []vmneeds.ServedDisk) {
	var definitions []ledger.Definition
	d.ViewLedger(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Owner == host && !vm.Unprotected && vm.RunsOrStarts() {
				definitions = append(definitions, vm.Definition)
				all = append(all, vmneeds.ServedDisksInNeeds(vm.Facts.Needs)...)
			}
		}
	})
	parsed := map[string][]vmneeds.ServedDisk{}
	for _, definition := range definitions {
		disks, known := d.parsed[definition.SHA]
		if !known {
			// A definition that cannot be read cannot be started either, which the check of its needs reports.
			xml, _ := definition.Unpack()
			disks, _ = vmneeds.ServedDisks(xml)
		}
		parsed[definition.SHA] = disks
		all = append(all, disks...)
	}
	d.parsed = parsed
	compare := func(a, b vmneeds.ServedDisk) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), slices.Compare(a.Servers, b.Servers))
	}
	slices.SortFunc(all, compare)
	return slices.CompactFunc(all, func(a, b vmneeds.ServedDisk) bool { return compare(a, b) == 0 })
}

// servedStorage returns the disks whose servers have known addresses. The first disk of each server comes first, so
// that the limit of the list hides no server.
func servedStorage(cfg *config.Config, local localnet.Host, disks []vmneeds.ServedDisk) []peer.RemoteStorage {
	var first, further []peer.RemoteStorage
	seen := map[string]bool{}
	for _, disk := range disks {
		remote := peer.RemoteStorage{Path: disk.Name, Servers: serverAddresses(cfg, local, disk.Servers)}
		servers := fmt.Sprint(remote.Servers)
		switch {
		case len(remote.Servers) == 0:
		case seen[servers]:
			further = append(further, remote)
		default:
			first = append(first, remote)
		}
		seen[servers] = true
	}
	all := slices.Concat(first, further)
	return all[:min(len(all), maxRemoteStorage)]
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
