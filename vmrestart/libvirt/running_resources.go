package libvirt

import (
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
)

// This file lists and checks the host resources that a VM needs on the target of a live
// migration: listen addresses, TCP ports, tap device names, and pinned CPUs and NUMA nodes.
// A restart can change these settings to fit the host (see adapt), but a migration cannot.

// editAndRestartAdvice ends the remedy for something that cannot be changed while the VM runs.
const editAndRestartAdvice = " with 'virsh edit', then shut the VM down and start it"

// checkResource checks whether this host, as the target of a migration, has a resource that
// a resourceRecorder has recorded.
func (c *Client) checkResource(need haven.Need) haven.NeedCheck {
	host := &startHost{c: c}
	switch {
	case need.Kind == needListenAddress && !host.hasAddress(need.Name):
		return needUnmet(fmt.Sprintf("the address %s, on which the VM's console or another device listens, belongs to another host", need.Name),
			"change the listen address to 127.0.0.1"+editAndRestartAdvice)
	case need.Kind == needFreePort && c.portInUse(need.Value, need.Name):
		return needUnmet(fmt.Sprintf("port %s, on which the VM's console or another device listens, is in use", need.Name),
			"free the port there, or choose another port or autoport='yes'"+editAndRestartAdvice)
	case need.Kind == needFreeTap && c.hasInterface(need.Name):
		return needUnmet("the name of the VM's network device, "+need.Name+", is in use",
			"remove the interface's target element"+editAndRestartAdvice)
	case need.Kind == needHostCPUs && !host.hasCPUs(need.Name):
		return needUnmet("some of the CPUs "+need.Name+", to which the VM is pinned, do not exist",
			"pin it to CPUs that both hosts have, with 'virsh vcpupin' and 'virsh emulatorpin'")
	case need.Kind == needHostNodes && !host.hasNodes(need.Name):
		return needUnmet("some of the NUMA nodes "+need.Name+", to which the VM's memory is bound, do not exist",
			"choose nodes that both hosts have"+editAndRestartAdvice)
	}
	return needMet()
}

// portInUse reports whether a socket listens on a TCP port. It reads the kernel's socket
// table, because a test bind could make a starting QEMU fail.
func (c *Client) portInUse(address, port string) bool {
	if addr, err := netip.ParseAddr(address); err != nil || addr.IsUnspecified() {
		address = loopback
	}
	return c.checkAddress(haven.Need{Name: address, Value: "tcp/" + port}, false).Met == haven.Yes
}
