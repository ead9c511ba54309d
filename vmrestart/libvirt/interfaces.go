package libvirt

import (
	"cmp"
	"encoding/xml"
	"os"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// Connection is the way in which libvirt has connected an interface on the host.
type Connection int

// The ways to connect an interface.
const (
	NoDevice      Connection = iota // The host's kernel has no device for it, as with vhost-user or a passed-through card.
	BridgePort                      // Its tap is a port of a bridge that libvirt does not manage.
	NetworkPort                     // Its tap is a port of the bridge of libvirt's NAT, routed or isolated network.
	Macvtap                         // Its device is a macvtap on a device of the host.
	UnmanagedPort                   // Another program connects its device.
)

// Interface is a network interface of an active VM.
type Interface struct {
	// MAC is in lower case.
	MAC string
	// Network is the same on every host. For a trunk it has the first VLAN.
	Network    haven.GuestNetwork
	Connection Connection
	// Device is its tap or macvtap. It is empty with NoDevice.
	Device string
	// Bridge, OpenVSwitch and PortOptions are valid with BridgePort and NetworkPort.
	Bridge      string
	OpenVSwitch bool
	// PortOptions is set if libvirt has given the port VLANs, or has isolated it.
	PortOptions bool
}

// VMInterfaces are the interfaces of an active VM, without those whose link a user has set to down.
type VMInterfaces struct {
	Name string
	// List must not be modified.
	List []Interface
	// Settled is set if the VM runs and has not changed since List was read. Otherwise a device may be down or missing
	// for a good reason: libvirt takes the macvtaps of a paused VM down, for example.
	Settled bool
}

// Interfaces returns a VM's interfaces as the latest inventory read them. It does not call libvirt.
func (c *Client) Interfaces(id haven.VMID) (_ VMInterfaces, known bool) {
	active, found := c.activeDomainOf(id)
	if !found {
		return VMInterfaces{}, false
	}
	d := active.domain
	c.mu.Lock()
	def := c.defs[d.UUID]
	c.mu.Unlock()
	if def.domainID != d.ID || !def.interfaces.known {
		return VMInterfaces{}, false
	}
	settled := active.running && def.state == c.stateFile(d.Name)
	return VMInterfaces{Name: d.Name, List: def.interfaces.list, Settled: settled}, true
}

// Service returns the name of the systemd service that runs libvirt's QEMU driver.
func (c *Client) Service() string {
	_, err := os.Lstat(qemuSocket(c.opts.Socket))
	if err == nil || strings.HasSuffix(c.opts.Socket, "virtqemud-sock") {
		return "virtqemud"
	}
	return "libvirtd"
}

// inventoried is an active domain as the latest inventory found it.
type inventoried struct {
	domain  lv.Domain
	running bool
	// jobless is set if it is known to have no long job, such as a migration or a backup.
	jobless bool
}

// noteActiveDomains keeps the active domains of an inventory.
func (c *Client) noteActiveDomains(all []lv.Domain, vms []haven.VMInfo) {
	running := make(map[haven.VMID]bool, len(vms))
	for i := range vms {
		running[vms[i].ID] = vms[i].State == haven.VMRunning
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active = make(map[haven.VMID]inventoried, len(all))
	for _, d := range all {
		if d.ID == -1 {
			continue
		}
		id := VMIDOf(d.UUID)
		_, jobless := c.jobless[d.UUID]
		c.active[id] = inventoried{domain: d, running: running[id], jobless: jobless}
	}
}

func (c *Client) activeDomainOf(id haven.VMID) (_ inventoried, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	active, found := c.active[id]
	return active, found
}

// cachedInterfaces is the inventory's cache of a domain's interfaces.
type cachedInterfaces struct {
	known bool
	list  []Interface
	// sha is the checksum of the live definition that they come from.
	sha string
}

// updated returns the interfaces of source. It parses them only if they may have changed.
func (ci cachedInterfaces) updated(source Source) cachedInterfaces {
	sha := DefinitionSHA([]byte(source.full))
	if ci.known && ci.sha == sha {
		return ci
	}
	list, known := liveInterfaces(source.full, source.migratable)
	return cachedInterfaces{known: known, list: list, sha: sha}
}

// liveInterfaces takes the devices from the full live definition, and the networks from the migratable one. Only that
// names them as the user did: the full one has the bridge and the VLAN that a libvirt network has on this host.
func liveInterfaces(full, migratable string) (list []Interface, known bool) {
	actual, errActual := parseInterfaces(full)
	defined, errDefined := parseInterfaces(migratable)
	if errActual != nil || errDefined != nil || len(actual) != len(defined) {
		return nil, false
	}
	for i := range actual {
		nic := &actual[i]
		if macOf(nic) != macOf(&defined[i]) {
			return nil, false // An interface was replaced between the two reads.
		}
		if nic.Link != nil && nic.Link.State == "down" {
			continue
		}
		found := describeInterface(nic)
		networks := guestNetworks(defined[i : i+1])
		if len(networks) > 0 {
			found.Network = networks[0]
		}
		list = append(list, found)
	}
	return list, true
}

func parseInterfaces(text string) ([]libvirtxml.DomainInterface, error) {
	var domain struct {
		Interfaces []libvirtxml.DomainInterface `xml:"devices>interface"`
	}
	err := xml.Unmarshal([]byte(text), &domain)
	return domain.Interfaces, err
}

func macOf(nic *libvirtxml.DomainInterface) string {
	if nic.MAC == nil {
		return ""
	}
	return strings.ToLower(nic.MAC.Address)
}

// describeInterface returns all but the network of an interface in a full live definition.
func describeInterface(nic *libvirtxml.DomainInterface) Interface {
	found := Interface{MAC: macOf(nic)}
	if nic.Target == nil || nic.Target.Dev == "" {
		return found
	}
	source := cmp.Or(nic.Source, &libvirtxml.DomainInterfaceSource{})
	switch {
	case source.Bridge != nil:
		found.Connection, found.Bridge = BridgePort, source.Bridge.Bridge
	case source.Network != nil:
		found.Connection, found.Bridge = NetworkPort, source.Network.Bridge
	case source.Direct != nil:
		found.Connection = Macvtap
	case source.Ethernet != nil:
		found.Connection = UnmanagedPort
	default:
		return found
	}
	found.Device = nic.Target.Dev
	found.PortOptions = nic.VLan != nil || (nic.PortOptions != nil && nic.PortOptions.Isolated == "yes")

	port := nic.VirtualPort
	found.OpenVSwitch = port != nil && port.Params != nil && port.Params.OpenVSwitch != nil
	otherSwitch := port != nil && !found.OpenVSwitch
	if found.Connection != Macvtap && (otherSwitch || found.Bridge == "") {
		found.Connection = UnmanagedPort
	}
	return found
}
