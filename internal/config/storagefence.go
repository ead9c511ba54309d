package config

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

const maxStorageDevices = 8

// InUse returns the names of the host's devices that are in a level or in Storage.
func (f HostFencing) InUse() []string { return append(slices.Concat(f.Levels...), f.Storage...) }

// StorageOnly reports whether the device's driver is built in and cuts storage. Such a device is
// valid only in fencing.storage.
func (v Device) StorageOnly() bool { return v.Driver == "ceph" || v.Driver == "nfs" }

// StorageFingerprint identifies what one of the host's devices cuts off: it covers the device's
// settings, except timeouts and SSH keys, and the host's addresses.
func (h Host) StorageFingerprint(device string) string {
	v := h.Fencing.Devices[device]
	v.Timeout, v.Command.RunTimeout, v.NFS.Timeout = 0, 0, 0
	v.NFS.HostKey, v.NFS.KeyFile = "", ""
	data, _ := json.Marshal([]any{v, h.Address, slices.SortedFunc(slices.Values(h.StorageAddresses), netip.Addr.Compare)}) //nolint:errchkjson // plain data
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:16])
}

// storageKey declares the key for the devices that cut a failed host off from its storage.
func storageKey(dst *[]string, doc string) field {
	const key = "storage"
	return field{
		name: key, mayBeEmpty: true, kind: "list of names", limits: fmt.Sprintf("at most %d devices", maxStorageDevices), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			var names []string
			texts(key, &names, maxStorageDevices, doc).set(d, path, oneOrList(n))
			for i := range names {
				if names[i] = strings.ToLower(names[i]); slices.Contains(names[:i], names[i]) {
					d.reject(n, path, fmt.Sprintf("lists device %q twice", names[i]), "name each device once")
					return
				}
			}
			*dst = names
		},
	}
}

func coversKey(c *haven.Coverage) field {
	const pools = "Ceph pools whose RBD images the device cuts off, for disks of protocol rbd and volumes of libvirt's RBD pools."
	return section("covers", "For a device in fencing.storage: the storage that it cuts the host off from. A VM restarts after a cut only if all its writable disks are covered. Haven takes this list on trust.", []field{
		paths("paths", &c.Paths, maxSharedPaths, "Files, block devices and directories, as the VM definitions name them. A directory includes everything below it. Symbolic links are not followed."),
		texts("rbd_pools", &c.RBDPools, maxSharedPaths, pools),
	})
}

// storageFencing checks the devices of fencing.storage, and that no level has a storage-only device.
func (k *checker) storageFencing() {
	reported := map[string]bool{} // A fault that many hosts share is reported once.
	report := func(to func(string, string, ...string), message, advice string, keys ...string) {
		if !reported[message] {
			reported[message] = true
			to(message, advice, keys...)
		}
	}
	for _, id := range k.c.Hypervisors() {
		f, own := k.c.Hosts[id].Fencing, fmt.Sprintf("hosts.%s.fencing.", id)
		inLevels := slices.Concat(f.Levels...)
		for _, n := range inLevels {
			switch v := f.Devices[n]; {
			case slices.Contains(f.Storage, n):
				report(k.reject, fmt.Sprintf("device %s is in a level and in storage", n), "remove it from one of them", k.fencingKeys(own, "storage")...)
			case v.StorageOnly():
				report(k.reject, fmt.Sprintf("device %s has driver %s, which cannot be used in a level", n, v.Driver), "list it in fencing.storage instead", k.fencingKeys(own, "levels")...)
			case !v.Covers.Empty():
				report(k.warn, fmt.Sprintf("has no effect: device %s is in a level, where its off counts for all VMs", n),
					"list the device in fencing.storage instead, or remove covers", k.fencingKeys(own, "devices."+n+".covers")...)
			}
		}
		for _, n := range f.Storage {
			if v, ok := f.Devices[n]; ok && v.Driver != "" && !slices.Contains(inLevels, n) {
				if bad := storageFault(n, v); bad.message != "" {
					keys := slices.Concat(k.fencingKeys(own, "devices."+n+"."+bad.key), k.fencingKeys(own, "devices."+n), k.fencingKeys(own, "devices."+n+".covers.paths"))
					report(k.reject, bad.message, bad.advice, keys...)
				}
			}
		}
	}
}

// fencingKeys returns a fencing key of a host and of the cluster; the host's comes first if it is set.
func (k *checker) fencingKeys(own, key string) []string {
	if k.isSet(own + key) {
		return []string{own + key, "fencing." + key}
	}
	return []string{"fencing." + key, own + key}
}

// storageFault returns the first reason why a device cannot be used in fencing.storage.
func storageFault(n string, v Device) fault {
	c, program := v.Command, v.Driver == "command"
	switch {
	case !program && !v.StorageOnly():
		return fault{"driver", fmt.Sprintf("device %s switches power, so it cannot be in fencing.storage", n), "list it in fencing.levels instead"}
	case program && c.Proves != ProvesStorage:
		return fault{"command.proves", fmt.Sprintf("device %s is in fencing.storage, so it must cut storage", n), "add proves: storage, or list it in fencing.levels instead"}
	case program && (c.Words.Off == "" || c.Words.On == "" || c.Words.Status == "" || c.OffCompletionTimeout() > 0):
		return fault{"command.words", fmt.Sprintf("device %s cannot verify a cut and undo it", n), "set words.off, words.on and words.status, and do not set off_must_complete"}
	case v.Covers.Empty():
		return fault{"covers", fmt.Sprintf("device %s does not say which storage it cuts off", n), "add covers: {paths: [/var/lib/libvirt/images]} or covers: {rbd_pools: [vms]}"}
	}
	if bad := nfsFault(n, v); bad.message != "" {
		return bad
	}
	for _, pool := range v.Covers.RBDPools {
		if pool == "" || strings.ContainsAny(pool, "/@") {
			return fault{"covers.rbd_pools", fmt.Sprintf("%q is not the name of a pool (device %s)", pool, n), "write the pool alone, without a namespace or an image"}
		}
	}
	return reservationFault(n, c)
}
