package config

import (
	"fmt"
	"net/netip"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

func subnet(key string, dst *netip.Prefix, doc string) field {
	f := field{
		name: key, kind: "subnet", limits: "ADDRESS/LENGTH", doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			p, err := netip.ParsePrefix(text)
			if err != nil {
				d.reject(n, path, fmt.Sprintf("%q is not a subnet", text), "write an address and a prefix length, such as 10.0.2.0/24")
				return
			}
			*dst = p.Masked()
		},
	}
	if dst.IsValid() {
		f.defaultText = dst.String()
	}
	return f
}

// MigrationAddress returns a host's address in migration.network, if it has one.
func (c *Config) MigrationAddress(host haven.HostID) (netip.Addr, bool) {
	all := c.Hosts[host].Addresses()
	if i := slices.IndexFunc(all, c.Migration.Network.Contains); i >= 0 {
		return all[i], true
	}
	return netip.Addr{}, false
}

// migrationNetwork checks that each hypervisor has exactly one address in migration.network. It only
// warns, so that hosts can join and change their addresses one at a time.
func (k *checker) migrationNetwork() {
	network := k.c.Migration.Network
	if !network.IsValid() {
		return
	}
	for _, id := range k.c.HostIDs() {
		if inside := slices.DeleteFunc(k.c.Hosts[id].Addresses(), func(a netip.Addr) bool { return !network.Contains(a) }); len(inside) > 1 {
			k.warn(fmt.Sprintf("%s contains several addresses of %s, so migrations there use the first, %s", network, id, inside[0]),
				"write a longer prefix, which covers only the network for migrations", "migration.network")
			break
		}
	}
	var outside []haven.HostID
	for _, id := range k.c.HostIDs() {
		if _, ok := k.c.MigrationAddress(id); !ok && k.c.Hosts[id].Role != haven.RoleWitness {
			outside = append(outside, id)
		}
	}
	if len(outside) == 0 {
		return
	}
	const named = 5
	names := joinWords(outside[:min(named, len(outside))])
	if len(outside) > named {
		names += fmt.Sprintf(" and %d more", len(outside)-named)
	}
	k.warn(fmt.Sprintf("%s contains no address of %s, so migrations there use the management network", network, names),
		"correct the subnet, or add each host's address in it to that host's other_addresses", "migration.network")
}
