package config

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// cephTimeout is the default timeout of a device with driver ceph. It allows for an election
// among the monitors, one of which may have failed with the host.
const cephTimeout = 20 * time.Second

// Ceph holds the settings of a device with driver ceph. Each may be empty.
type Ceph struct{ User, Keyring, Conf, Program string }

// ProgramPath returns the path of the ceph program.
func (c Ceph) ProgramPath() string { return cmp.Or(c.Program, "/usr/bin/ceph") }

func (c *Ceph) section() field {
	return section("ceph", "Settings for driver ceph, which puts the host's address and storage_addresses on the Ceph blocklist. See docs/recipes/ceph.md.", []field{
		cephName("user", &c.User, "Ceph user, without \"client.\". The default is admin. It needs only mon 'allow r, allow command \"osd blocklist\"'."),
		file("keyring", &c.Keyring, "The user's keyring, if Ceph does not find it by itself."),
		file("conf", &c.Conf, "Ceph's configuration file, if it is not /etc/ceph/ceph.conf."),
		file("program", &c.Program, "The ceph program, if it is not /usr/bin/ceph."),
	})
}

// cephDevices checks the devices with driver ceph.
func (k *checker) cephDevices() {
	users := map[string][]haven.HostID{}
	for _, id := range k.c.Hypervisors() {
		f := k.c.Hosts[id].Fencing
		for _, n := range f.Storage {
			if f.Devices[n].Driver == "ceph" {
				users[n] = append(users[n], id)
			}
		}
	}
	for _, n := range sortedKeys(users) {
		ids := users[n]
		if i := slices.IndexFunc(ids, func(id haven.HostID) bool { return len(k.c.Hosts[id].Fencing.Devices[n].Covers.Paths) > 0 }); i >= 0 {
			k.reject("cannot be covered by driver ceph: a mapped RBD or a CephFS mount on the next host may not know of the cut yet",
				"use rbd_pools, and disks of protocol rbd", k.fencingKeys(fmt.Sprintf("hosts.%s.fencing.", ids[i]), "devices."+n+".covers.paths")...)
		}
		// With a missing address, blocklisting would succeed without cutting the host off.
		without := slices.DeleteFunc(slices.Clone(ids), func(id haven.HostID) bool { return len(k.c.Hosts[id].StorageAddresses) > 0 })
		if len(without) > 0 && len(without) < len(ids) {
			k.reject(fmt.Sprintf("is missing (%s), but other hosts with device %s have it: the blocklist could miss this host's clients", joinWords(without), n),
				"list the addresses from which the host reaches Ceph, even if that is its address", fmt.Sprintf("hosts.%s.storage_addresses", without[0]), fmt.Sprintf("hosts.%s", without[0]))
		}
	}
}
