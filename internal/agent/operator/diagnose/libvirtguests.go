package diagnose

import "github.com/haven-ha/haven/vmrestart/libvirt"

// onShutdown returns what libvirt-guests does with VMs at shutdown: "shutdown" or "suspend".
func (m *Machine) onShutdown() string {
	if libvirt.GuestsSetting(m.readText, "ON_SHUTDOWN") == "shutdown" {
		return "shutdown"
	}
	return "suspend" // The script treats all other values alike.
}
