package diagnose

import (
	"errors"
	"io/fs"
	"os"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// onShutdown returns what libvirt-guests does with VMs at shutdown: "shutdown" or "suspend".
func (m *Machine) onShutdown() string {
	if libvirt.GuestsSetting(m.readText, "ON_SHUTDOWN") == "shutdown" {
		return "shutdown"
	}
	return "suspend" // The script treats all other values alike.
}

// autoShutdown reports whether libvirt's own daemon stops the guests at shutdown.
func (m *Machine) autoShutdown() haven.Tri {
	text, err := os.ReadFile(m.path("etc/libvirt/qemu.conf"))
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist): // Only root may read it.
		return haven.Unknown
	case libvirt.HasAutoShutdown(text):
		return haven.Yes
	}
	return haven.No
}
