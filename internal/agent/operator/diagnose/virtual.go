package diagnose

import (
	"slices"
	"strings"
)

// IsVirtual reports whether this host is a virtual machine. The CPU flag exists only on x86, and
// can be hidden, so the firmware's description counts too.
func (m *Machine) IsVirtual() bool {
	for line := range strings.Lines(m.readText("proc/cpuinfo")) {
		if strings.HasPrefix(line, "flags") && slices.Contains(strings.Fields(line), "hypervisor") {
			return true
		}
	}
	firmware := m.readText("sys/class/dmi/id/sys_vendor") + m.readText("sys/class/dmi/id/product_name") + m.readText("sys/firmware/devicetree/base/compatible")
	hypervisors := []string{"QEMU", "qemu", "dummy-virt", "KVM", "OpenStack", "KubeVirt", "VMware", "VirtualBox", "Virtual Machine", "Parallels", "Xen"}
	return slices.ContainsFunc(hypervisors, func(name string) bool { return strings.Contains(firmware, name) })
}
