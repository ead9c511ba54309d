package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// guestNetworks lists what interfaces are connected to. A trunk counts once for each of its VLANs.
func guestNetworks(interfaces []libvirtxml.DomainInterface) (all []haven.GuestNetwork) {
	for i := range interfaces {
		nic := &interfaces[i]
		n := haven.GuestNetwork{Kind: haven.NetworkDevice}
		switch s := cmp.Or(nic.Source, &libvirtxml.DomainInterfaceSource{}); {
		case s.Network != nil:
			n = haven.GuestNetwork{Kind: haven.NetworkLibvirt, Name: s.Network.Network, PortGroup: s.Network.PortGroup}
		case s.Bridge != nil:
			n = haven.GuestNetwork{Kind: haven.NetworkBridge, Name: s.Bridge.Bridge}
		case s.Direct != nil:
			n.Name = s.Direct.Dev
		case s.User != nil:
			n.Name = s.User.Dev
		case nic.Target != nil && nic.Target.Managed == "no":
			n.Name = nic.Target.Dev
		}
		tags := []libvirtxml.DomainInterfaceVLanTag{{}}
		if nic.VLan != nil && len(nic.VLan.Tags) > 0 {
			tags = nic.VLan.Tags[:min(len(nic.VLan.Tags), maxTrunkVLANs)]
		}
		for _, tag := range tags {
			if n.VLAN = uint16(tag.ID); n.Name != "" && !slices.Contains(all, n) {
				all = append(all, n)
			}
		}
	}
	return all
}

// maxTrunkVLANs bounds the VLANs that are watched for one interface, so that its facts fit the ledger.
const maxTrunkVLANs = 16

// Attachment is where a host connects the guests of a network.
type Attachment struct {
	// Devices has a bridge, or the devices for macvtap. It is empty for an isolated, routed or NAT network.
	Devices []string
	VLAN    uint16
}

// Attachment finds the devices of a network on this host. The error wraps haven.ErrNotFound if libvirt
// has no such network.
func (c *Client) Attachment(ctx context.Context, n haven.GuestNetwork) (Attachment, error) {
	if n.Kind != haven.NetworkLibvirt {
		return Attachment{Devices: []string{n.Name}, VLAN: n.VLAN}, nil
	}
	network, err := c.ReadNetwork(ctx, n.Name)
	if HasErrorCode(err, lv.ErrNoNetwork) {
		err = haven.ErrNotFound
	}
	if err != nil {
		return Attachment{}, fmt.Errorf("read libvirt network %s: %w", n.Name, err)
	}
	return attachmentOf(&network, n), nil
}

// ReadNetwork returns the definition of a libvirt network.
func (c *Client) ReadNetwork(ctx context.Context, name string) (network libvirtxml.Network, _ error) {
	text, err := call(ctx, c.slowCalls, "read network", func(_ context.Context, l *lv.Libvirt) (string, error) {
		n, err := l.NetworkLookupByName(name)
		if err != nil {
			return "", err
		}
		return l.NetworkGetXMLDesc(n, 0)
	})
	if err == nil {
		err = network.Unmarshal(text)
	}
	return network, err
}

// attachmentOf takes the VLAN as libvirt does: from the interface, else its portgroup, else the network.
func attachmentOf(network *libvirtxml.Network, n haven.GuestNetwork) Attachment {
	a, vlan := Attachment{Devices: ForwardDevices(network), VLAN: n.VLAN}, network.VLAN
	if f := network.Forward; f != nil && len(f.PFs) > 0 {
		a.Devices = []string{f.PFs[0].Dev}
	} else if f != nil && f.Mode == "bridge" && network.Bridge != nil && network.Bridge.Name != "" {
		a.Devices = []string{network.Bridge.Name}
	}
	for _, g := range network.PortGroups {
		if g.Name == n.PortGroup || (n.PortGroup == "" && g.Default == "yes") {
			vlan = cmp.Or(g.VLAN, vlan)
		}
	}
	if a.VLAN == 0 && vlan != nil && len(vlan.Tags) > 0 {
		a.VLAN = uint16(vlan.Tags[0].ID)
	}
	return a
}

// ForwardDevices returns the host's devices to which a network attaches guests, and which
// libvirt does not create. Such a network can be active without them.
func ForwardDevices(n *libvirtxml.Network) []string {
	if n.Forward == nil || !slices.Contains([]string{"bridge", "private", "vepa", "passthrough"}, n.Forward.Mode) {
		return nil
	}
	if n.Bridge != nil && n.Bridge.Name != "" {
		if n.VirtualPort != nil { // An Open vSwitch bridge need not be a device of the kernel.
			return nil
		}
		return []string{n.Bridge.Name}
	}
	var devices []string
	for _, i := range n.Forward.Interfaces {
		devices = append(devices, i.Dev)
	}
	return devices
}
