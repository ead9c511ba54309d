// Package uplink reads whether a bridge or another network device has a working link out of its host.
package uplink

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/plain"
)

// Result is the state of a device's uplinks, and the way for probes.
type Result struct {
	guestnet.Link
	// Devices are those on which probes are sent and received, with the tag VLAN unless that is 0.
	Devices []string
	VLAN    uint16
}

// MayWork reports whether the link is up, or is unknown and has devices on which a probe can find out.
func (r Result) MayWork() bool {
	return r.Carrier == guestnet.CarrierUp || (r.Carrier == guestnet.CarrierUnknown && len(r.Devices) > 0)
}

// Reader reads the devices at one moment: it remembers its results.
type Reader struct {
	// Dir is /sys/class/net.
	Dir string
	// OpenVSwitch connects to ovsdb-server.
	OpenVSwitch Dialer

	seen   map[string]Result
	ovs    ovsDatabase
	ovsErr error
}

// Read returns the state of the uplinks of a bridge, or of a device that guests share through
// macvtap. vlan is the tag of the guest's interface.
func (r *Reader) Read(ctx context.Context, device string, vlan uint16) Result {
	if device != filepath.Base(device) || !filepath.IsLocal(device) {
		return result(guestnet.Missing, device+" is not the name of a device")
	}
	res := r.device(ctx, device)
	if vlan != 0 {
		res.VLAN = vlan
	}
	// The host's own port of a bridge is usually not in the guests' VLANs, so tagged probes use the uplinks.
	if res.MayWork() && vlan == 0 && r.hasAttribute(device, "bridge") && r.readAttribute(device, "bridge/vlan_filtering") != "1" {
		res.Devices = []string{device}
	}
	return res
}

func result(c guestnet.Carrier, detail string) Result {
	return Result{Carrier: c, Detail: detail}
}

func (r *Reader) hasAttribute(device, file string) bool {
	_, err := os.Lstat(filepath.Join(r.Dir, device, file))
	return err == nil
}

func (r *Reader) readAttribute(device, file string) string {
	data, _ := os.ReadFile(filepath.Join(r.Dir, device, file)) // A device may vanish at any time.
	return strings.TrimSpace(string(data))
}

func (r *Reader) device(ctx context.Context, name string) Result {
	if res, ok := r.seen[name]; ok {
		return res
	}
	if r.seen == nil {
		r.seen = map[string]Result{}
	}
	r.seen[name] = Result{} // This ends a loop of devices.
	r.seen[name] = r.inspect(ctx, name)
	return r.seen[name]
}

func (r *Reader) inspect(ctx context.Context, name string) Result {
	entries, err := os.ReadDir(filepath.Join(r.Dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result(guestnet.CarrierUnknown, plain.Error(err))
	}
	// The kernel links the ports of a bridge, the members of a bond or team, and the parent of a VLAN or macvlan.
	bridge := r.hasAttribute(name, "bridge")
	var lower []Result
	for _, e := range entries {
		// A guest's tap device keeps a bridge up, but leads nowhere.
		if port, ok := strings.CutPrefix(e.Name(), "lower_"); ok && !r.hasAttribute(port, "tun_flags") {
			res := r.device(ctx, port)
			if bridge && res.MayWork() && r.readAttribute(port, "brport/state") != forwarding {
				res.Carrier, res.Detail = guestnet.CarrierDown, "its port "+port+" is not forwarding"
			}
			lower = append(lower, res)
		}
	}
	res := combineLinks(name, lower)
	switch physical := r.hasAttribute(name, "device"); {
	case physical, len(lower) == 0 && !bridge && r.leadsOut(name) && !r.isOVSBridge(ctx, name):
		res = result(guestnet.CarrierUp, name+" has a carrier")
		res.Physical = physical || r.hasAttribute(name, "bonding") // A bond whose cards have vanished is still the uplink.
	case len(lower) == 0 && !bridge:
		return r.readVirtualDevice(ctx, name, err == nil)
	}
	// A bond without link monitoring has a carrier whatever its members have, and one with fewer
	// than min_links members has none. So both must agree.
	if res.MayWork() {
		if carrier, why := r.carrier(name); carrier != guestnet.CarrierUp {
			res.Carrier, res.Detail = carrier, why
		}
	}
	if active := r.readAttribute(name, "bonding/active_slave"); active != "" && res.Carrier == guestnet.CarrierUp {
		res.Link = r.device(ctx, active).Link
	}
	if res.Carrier == guestnet.CarrierUp && r.lacksPartner(name) {
		res.Carrier, res.Detail = guestnet.CarrierUnknown, name+noPartner
	}
	if !bridge {
		res.Devices, res.VLAN = []string{name}, 0
	}
	return res
}

// forwarding is BR_STATE_FORWARDING.
const forwarding = "3"

// leadsOut reports whether a virtual device without lower devices is meant as a link, like a veth,
// a tunnel or an empty bond, and unlike a dummy.
func (r *Reader) leadsOut(name string) bool {
	return r.readAttribute(name, "iflink") != r.readAttribute(name, "ifindex") || strings.Contains(r.readAttribute(name, "uevent"), "DEVTYPE=")
}

func (r *Reader) carrier(name string) (guestnet.Carrier, string) {
	data, err := os.ReadFile(filepath.Join(r.Dir, name, "carrier"))
	switch {
	case errors.Is(err, syscall.EINVAL):
		return guestnet.CarrierDown, name + " is administratively down"
	case err != nil:
		return guestnet.CarrierUnknown, plain.Error(err)
	case strings.TrimSpace(string(data)) != "1":
		return guestnet.CarrierDown, name + " has no carrier"
	}
	return guestnet.CarrierUp, ""
}

// combineLinks combines redundant links. Beside a network card, virtual links do not count: they lead to
// containers or to guests' firewalls.
func combineLinks(name string, links []Result) Result {
	physical := slices.ContainsFunc(links, func(l Result) bool { return l.Physical })
	for _, carrier := range []guestnet.Carrier{guestnet.CarrierUp, guestnet.CarrierUnknown, guestnet.CarrierDown} {
		var details, devices []string
		for _, l := range links {
			if l.Carrier == carrier && (l.Physical || !physical || carrier == guestnet.CarrierUnknown) {
				details, devices = append(details, l.Detail), append(devices, l.Devices...)
			}
		}
		if len(details) > 0 {
			slices.Sort(details)
			return Result{Carrier: carrier, Detail: plain.JoinAtMost(details, 4), Physical: physical, Devices: devices}
		}
	}
	return result(guestnet.NoUplink, name+" has no uplink")
}

// ReadPool is Read for a pool of devices, any of which libvirt may give to a guest.
func (r *Reader) ReadPool(ctx context.Context, devices []string, vlan uint16) (all Result) {
	for i, device := range devices {
		res := r.Read(ctx, device, vlan)
		if i > 0 && res.Carrier != all.Carrier {
			return result(guestnet.CarrierUnknown, all.Detail+", but "+res.Detail)
		}
		res.Devices = slices.Concat(all.Devices, res.Devices)
		all = res
	}
	return all
}
