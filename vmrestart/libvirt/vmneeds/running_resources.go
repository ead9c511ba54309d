package vmneeds

import (
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// This file checks the host resources that a VM needs on the target of a live
// migration: listen addresses, TCP ports, tap device names, and pinned CPUs and NUMA nodes.
// A restart can change these settings to fit the host, but a migration cannot.

// editAndRestartAdvice ends the remedy for something that cannot be changed while the VM runs.
const editAndRestartAdvice = " with 'virsh edit', then shut the VM down and start it"

// checkResource checks whether this host, as the target of a migration, has a resource that
// libvirt.ResourceNeeds has listed.
func (n Needs) checkResource(need haven.Need) haven.NeedCheck {
	switch {
	case need.Kind == libvirt.NeedListenAddress && !n.Client.HasAddress(need.Name):
		return needUnmet(fmt.Sprintf("the address %s, on which the VM's console or another device listens, belongs to another host", need.Name),
			"change the listen address to 127.0.0.1"+editAndRestartAdvice)
	case need.Kind == libvirt.NeedFreePort && n.portInUse(need.Value, need.Name):
		return needUnmet(fmt.Sprintf("port %s, on which the VM's console or another device listens, is in use", need.Name),
			"free the port there, or choose another port or autoport='yes'"+editAndRestartAdvice)
	case need.Kind == libvirt.NeedFreeTap && n.hasInterface(need.Name):
		return needUnmet("the name of the VM's network device, "+need.Name+", is in use",
			"remove the interface's target element"+editAndRestartAdvice)
	case need.Kind == libvirt.NeedHostCPUs && !n.Client.HasCPUs(need.Name):
		return needUnmet("some of the CPUs "+need.Name+", to which the VM is pinned, do not exist",
			"pin it to CPUs that both hosts have, with 'virsh vcpupin' and 'virsh emulatorpin'")
	case need.Kind == libvirt.NeedHostNodes && !n.Client.HasNodes(need.Name):
		return needUnmet("some of the NUMA nodes "+need.Name+", to which the VM's memory is bound, do not exist",
			"choose nodes that both hosts have"+editAndRestartAdvice)
	}
	return needMet()
}

// portInUse reports whether a socket listens on a TCP port. It reads the kernel's socket
// table, because a test bind could make a starting QEMU fail.
func (n Needs) portInUse(address, port string) bool {
	if addr, err := netip.ParseAddr(address); err != nil || addr.IsUnspecified() {
		address = "127.0.0.1"
	}
	return n.checkAddress(haven.Need{Name: address, Value: "tcp/" + port}, false).Met == haven.Yes
}
