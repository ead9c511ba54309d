package libvirt

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// cloudStackName matches the domains of CloudStack's guests, load balancers, routers and system
// VMs. The last part is its setting instance.name.
var cloudStackName = regexp.MustCompile(`^(i-[0-9]+-[0-9]+|[brsv]-[0-9]+)-[A-Za-z0-9]+$`)

// ManagerOf returns the cloud manager that owns the VM of a definition, if any. CloudStack's
// domains are transient: a persistent one with its marks was handed over by "unmanage".
func ManagerOf(definition []byte, persistent bool) haven.Manager {
	var d struct {
		Name     string `xml:"name"`
		Metadata struct {
			Elements []struct{ XMLName xml.Name } `xml:",any"`
		} `xml:"metadata"`
		SMBIOS []string `xml:"sysinfo>system>entry"`
	}
	if len(definition) > maxDefinition || xml.Unmarshal(definition, &d) != nil {
		return ""
	}
	cloudStack := cloudStackName.MatchString(d.Name) || slices.Contains(d.SMBIOS, "CloudStack KVM Hypervisor")
	for _, e := range d.Metadata.Elements {
		switch space := e.XMLName.Space; {
		case strings.HasPrefix(space, "http://openstack.org/xmlns/libvirt/nova/"):
			return haven.ManagerNova
		case strings.HasPrefix(space, "http://ovirt.org/vm/") && e.XMLName.Local == "vm":
			return haven.ManagerOVirt
		case strings.HasPrefix(space, "http://opennebula.org/xmlns/libvirt/"):
			return haven.ManagerOpenNebula
		case space == "http://kubevirt.io":
			return haven.ManagerKubeVirt
		case space == "http://cloudstack.apache.org/instance":
			cloudStack = true
		}
	}
	if cloudStack && !persistent {
		return haven.ManagerCloudStack
	}
	return ""
}

// refuseManaged returns an error for a stored definition that belongs to a cloud manager.
// The ledger may still have such a VM from an old version.
func refuseManaged(op string, definition []byte) error {
	if m := ManagerOf(definition, true); m != "" {
		return &Error{Op: op, Kind: ErrUnsuitable, Err: fmt.Errorf("it belongs to %s", m.Title())}
	}
	return nil
}
