package power

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// HostDevices are the fence devices of one host.
type HostDevices struct {
	Levels  [][]Device
	Storage []Device // of fencing.storage
}

// All lists the devices: those of the levels, then those of fencing.storage.
func (h HostDevices) All() []Device { return append(slices.Concat(h.Levels...), h.Storage...) }

// testable lists the devices except those that await the master's check of the host's NFS mounts.
func (h HostDevices) testable(host config.Host) []Device {
	return slices.DeleteFunc(h.All(), func(dev Device) bool { return host.AwaitsNFSCheck(dev.Name) })
}

// mapped returns a copy in which each device is replaced by f's result.
func (h HostDevices) mapped(f func(dev Device, storage bool) Device) (out HostDevices) {
	for _, level := range h.Levels {
		level = slices.Clone(level)
		for i, dev := range level {
			level[i] = f(dev, false)
		}
		out.Levels = append(out.Levels, level)
	}
	for _, dev := range h.Storage {
		out.Storage = append(out.Storage, f(dev, true))
	}
	return out
}

// Builder makes the drivers of one host's devices. It contacts none of them.
type Builder func(cfg *config.Config, secrets *config.Secrets, host haven.HostID) (HostDevices, error)

// Fixed returns a Builder that gives the same levels for every configuration.
func Fixed(fences map[haven.HostID][][]Device) Builder {
	return func(_ *config.Config, _ *config.Secrets, host haven.HostID) (HostDevices, error) {
		return HostDevices{Levels: fences[host]}, nil
	}
}

// All builds the devices of all hosts. A nil Builder builds none.
func (b Builder) All(cfg *config.Config, secrets *config.Secrets) (levels map[haven.HostID][][]Device, storage map[haven.HostID][]Device, err error) {
	if b == nil {
		return nil, nil, nil
	}
	levels, storage = map[haven.HostID][][]Device{}, map[haven.HostID][]Device{}
	for _, id := range cfg.HostIDs() {
		h, err := b(cfg, secrets, id)
		if err != nil {
			return nil, nil, err
		}
		if len(h.Levels) > 0 {
			levels[id] = h.Levels
		}
		if len(h.Storage) > 0 {
			storage[id] = h.Storage
		}
	}
	return levels, storage, nil
}

// targetOf returns the target of a device: a digest of the settings that determine what it acts on.
// Credentials and timeouts are left out. When the target changes, earlier readings may be of another
// machine, so they are never combined with new ones (P2).
func targetOf(h config.Host, name string) string {
	d := h.Fencing.Devices[name]
	what := []any{d.Driver, d.Address, d.Hostname, d.Port, d.Redfish.System}
	if d.Driver != "ipmi" && d.Driver != "redfish" {
		c := d.Command
		c.RunTimeout, c.OffTimeout, d.NFS.Timeout = 0, 0, 0
		d.NFS.HostKey, d.NFS.KeyFile = "", ""
		what = append(what, c, d.NFS, d.Ceph, d.Covers, h.Address, slices.SortedFunc(slices.Values(h.StorageAddresses), netip.Addr.Compare))
	}
	if dirs := h.CheckedNFSDirs(name); len(dirs) > 0 {
		what = append(what, dirs)
	}
	data, _ := json.Marshal(what) //nolint:errchkjson // plain data
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

// sameDevice reports whether a device of a host would be built in the same way from a and b.
func sameDevice(a, b *config.Config, self, host haven.HostID, name string) bool {
	ha, hb := a.Hosts[host], b.Hosts[host]
	da, db := ha.Fencing.Devices[name], hb.Fencing.Devices[name]
	switch {
	case !reflect.DeepEqual(da, db), !slices.Equal(ha.StorageAddrs(), hb.StorageAddrs()):
		return false
	case (a.AllowsDevice(da) == nil) != (b.AllowsDevice(db) == nil): // Only one of the configurations allows it.
		return false
	case slices.Contains(ha.Fencing.Storage, name) != slices.Contains(hb.Fencing.Storage, name): // It has joined or left fencing.storage.
		return false
	case da.Driver == "nfs": // Its target includes the host's checked NFS directories.
		return targetOf(ha, name) == targetOf(hb, name)
	case da.Driver == "ceph": // Its driver is also given this agent's own storage addresses.
		return slices.Equal(a.Hosts[self].StorageAddrs(), b.Hosts[self].StorageAddrs())
	default:
		return true
	}
}

// sameDevices reports whether a and b give a host the same devices (see sameDevice) in the same order.
func sameDevices(a, b *config.Config, self, host haven.HostID) bool {
	fa, fb := a.Hosts[host].Fencing, b.Hosts[host].Fencing
	differs := func(name string) bool { return !sameDevice(a, b, self, host, name) }
	return slices.EqualFunc(fa.Levels, fb.Levels, slices.Equal) && slices.Equal(fa.Storage, fb.Storage) &&
		!slices.ContainsFunc(append(slices.Concat(fa.Levels...), fa.Storage...), differs)
}
