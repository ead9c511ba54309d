package libvirt

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Inherited says what a definition leaves to the host that starts the VM.
type Inherited struct {
	LocalTime, CPU, SMBIOS bool
}

func inheritedBy(d *libvirtxml.Domain) (i Inherited) {
	if c := d.Clock; c != nil {
		i.LocalTime = c.Offset == "localtime" || (c.Offset == "variable" && c.Basis == "localtime")
	}
	if c := d.CPU; c != nil && d.Type == "kvm" {
		i.CPU = c.Mode == "host-model" || c.Mode == "host-passthrough" || c.Mode == "maximum"
	}
	i.SMBIOS = d.OS != nil && d.OS.SMBios != nil && d.OS.SMBios.Mode == "host"
	return i
}

// OwnNetwork is an active network for which libvirt has created a bridge: a NAT, routed or isolated one.
type OwnNetwork struct {
	Name, Bridge string
	// Addressing is the forward mode with the host's addresses, such as "nat 192.168.122.1/24".
	Addressing string
	// Reservations are the fixed addresses of its DHCP server, such as "192.168.122.5 for 52:54:00:00:00:05".
	Reservations []string
}

// ParseOwnNetwork reads one of libvirt's status files in /run/libvirt/network. found is false if the network uses a
// device of the host, or the file is invalid.
func ParseOwnNetwork(status []byte) (own OwnNetwork, found bool) {
	var file struct {
		Network libvirtxml.Network `xml:"network"`
	}
	if xml.Unmarshal(status, &file) != nil {
		return OwnNetwork{}, false
	}
	n, mode := &file.Network, "isolated"
	if n.Forward != nil {
		mode = cmp.Or(n.Forward.Mode, "nat")
	}
	if n.Bridge == nil || mode == "bridge" {
		return OwnNetwork{}, false
	}
	own = OwnNetwork{Name: n.Name, Bridge: n.Bridge.Name}
	parts := []string{mode}
	for i := range n.IPs {
		ip := &n.IPs[i]
		parts = append(parts, addressWithPrefix(ip))
		for _, h := range cmp.Or(ip.DHCP, &libvirtxml.NetworkDHCP{}).Hosts {
			own.Reservations = append(own.Reservations, fmt.Sprintf("%s for %s", h.IP, cmp.Or(strings.ToLower(h.MAC), h.ID, h.Name)))
		}
	}
	own.Addressing = strings.Join(parts, " ")
	return own, true
}

func addressWithPrefix(ip *libvirtxml.NetworkIP) string {
	maskBits, _ := net.IPMask(net.ParseIP(ip.Netmask).To4()).Size()
	bits := cmp.Or(int(ip.Prefix), maskBits)
	if bits == 0 {
		return ip.Address
	}
	return ip.Address + "/" + strconv.Itoa(bits)
}
