package uplink

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Settings describes a bridge, or another device to which guests could be attached.
type Settings struct {
	Name string `json:"name"`
	// MTU is the largest packet that leaves the host through it.
	MTU int `json:"mtu"`
	// HasGuests is set if a tap or macvtap device is attached to it.
	HasGuests bool `json:"has_guests,omitempty"`

	// These are valid only for a Linux bridge.

	Bridge        bool `json:"bridge,omitempty"`
	VLANFiltering bool `json:"vlan_filtering,omitempty"`
	// Uplinks are its ports other than taps.
	Uplinks []string `json:"uplinks,omitempty"`
	// Blocks is how long the kernel's spanning tree blocks a port that is new, or has regained its carrier.
	Blocks time.Duration `json:"blocks_ns,omitempty"`
	// CarriesHost is set if one of the host devices that were given to ReadSettings is this one, or lies on top of it.
	CarriesHost bool `json:"carries_host,omitempty"`
}

// kernelSTP is BR_KERNEL_STP. A daemon such as mstpd has another state, and does not block edge ports.
const kernelSTP = "1"

// ReadSettings describes the bridges, and the devices that are neither taps nor ports. hostDevices are those through
// which the host's own traffic goes.
func (r *Reader) ReadSettings(hostDevices []string) (all []Settings) {
	carriesHost := r.withLowerDevices(hostDevices)
	entries, _ := os.ReadDir(r.Dir) // Without them, nothing is known.
	for _, e := range entries {
		s := Settings{Name: e.Name(), MTU: r.readNumber(e.Name(), "mtu"), Bridge: r.hasAttribute(e.Name(), "bridge")}
		switch {
		case s.Bridge:
			r.readBridge(&s)
			s.CarriesHost = slices.Contains(carriesHost, s.Name)
		case s.MTU == 0, r.hasAttribute(s.Name, "tun_flags"), r.hasAttribute(s.Name, "master"):
			continue
		}
		isMacvtap := func(name string) bool { return r.hasAttribute(name, "macvtap") }
		s.HasGuests = s.HasGuests || slices.ContainsFunc(r.linked(s.Name, "upper_"), isMacvtap)
		all = append(all, s)
	}
	return all
}

func (r *Reader) readBridge(s *Settings) {
	s.VLANFiltering = r.readAttribute(s.Name, "bridge/vlan_filtering") == "1"
	if r.readAttribute(s.Name, "bridge/stp_state") == kernelSTP {
		// A port listens and then learns for one forward delay each. The file has the delay of the tree's root, in
		// hundredths of a second.
		s.Blocks = 2 * time.Duration(r.readNumber(s.Name, "bridge/forward_delay")) * 10 * time.Millisecond
	}
	widestUplink := 0
	for _, port := range r.linked(s.Name, "lower_") {
		if r.hasAttribute(port, "tun_flags") {
			s.HasGuests = true
			continue
		}
		s.Uplinks = append(s.Uplinks, port)
		widestUplink = max(widestUplink, r.readNumber(port, "mtu"))
	}
	if widestUplink > 0 {
		s.MTU = min(s.MTU, widestUplink)
	}
}

// withLowerDevices returns the devices, and all that lie below them.
func (r *Reader) withLowerDevices(devices []string) []string {
	all := slices.Clone(devices)
	for i := 0; i < len(all); i++ {
		for _, lower := range r.linked(all[i], "lower_") {
			if !slices.Contains(all, lower) {
				all = append(all, lower)
			}
		}
	}
	return all
}

// linked returns the devices directly above or below one. prefix is "upper_" or "lower_".
func (r *Reader) linked(device, prefix string) (names []string) {
	entries, _ := os.ReadDir(filepath.Join(r.Dir, device)) // A device may vanish at any time.
	for _, e := range entries {
		name, found := strings.CutPrefix(e.Name(), prefix)
		if found {
			names = append(names, name)
		}
	}
	return names
}

// readNumber returns 0 for an attribute that cannot be read.
func (r *Reader) readNumber(device, file string) int {
	n, _ := strconv.Atoi(r.readAttribute(device, file))
	return n
}
