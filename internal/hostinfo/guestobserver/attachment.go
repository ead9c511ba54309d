package guestobserver

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// attachment says whether an interface is connected on the host. problem and fix are set only if attached is No, and
// fix only if a safe command is known.
type attachment struct {
	attached haven.Tri
	problem  string
	fix      string
}

func detached(fix, format string, args ...any) attachment {
	return attachment{attached: haven.No, problem: fmt.Sprintf(format, args...), fix: fix}
}

// wiring is how the host's devices are connected at one moment.
type wiring struct {
	devices
	openVSwitch *uplink.Reader
	// service returns the name of libvirt's systemd service.
	service func() string
}

// attachmentOf checks one interface of the VM with the given name.
func (w wiring) attachmentOf(ctx context.Context, vm string, nic libvirt.Interface) attachment {
	tap := w.byName[nic.Device]
	switch {
	case nic.Connection == libvirt.NoDevice:
		return attachment{}
	case tap == nil && nic.Connection == libvirt.UnmanagedPort:
		return attachment{} // The program that connects it may have moved it to another network namespace.
	case tap == nil:
		return detached(migrateCommand(vm), "its interface %s no longer exists on the host", nic.Device)
	}

	var port attachment
	switch nic.Connection {
	case libvirt.BridgePort, libvirt.NetworkPort:
		port = w.bridgePort(ctx, vm, nic, tap)
	case libvirt.Macvtap:
		port = w.macvtap(tap)
	case libvirt.NoDevice, libvirt.UnmanagedPort:
	}
	if port.attached != haven.No && !tap.up {
		return detached(upCommand(tap), "its interface %s is down on the host", tap.name)
	}
	return port
}

func (w wiring) macvtap(tap *device) attachment {
	parent := w.byIndex[tap.parent]
	switch {
	case tap.kind != kindMacvtap || parent == nil:
		return attachment{}
	case !parent.up:
		return detached(upCommand(parent), "its interface %s is on %s, which is down", tap.name, parent.name)
	}
	return attachment{attached: haven.Yes}
}

func (w wiring) bridgePort(ctx context.Context, vm string, nic libvirt.Interface, tap *device) attachment {
	bridge := w.byName[nic.Bridge]
	switch {
	case nic.OpenVSwitch, bridge != nil && bridge.kind == kindOpenVSwitch:
		return w.openVSwitchPort(ctx, vm, nic)
	case bridge == nil:
		return detached(startNetworkCommand(nic), "the bridge %s of its interface %s does not exist", nic.Bridge, tap.name)
	case bridge.kind != kindBridge:
		return attachment{}
	case tap.master != bridge.index:
		fix := "ip link set " + plain.ShellQuote(tap.name) + " master " + plain.ShellQuote(bridge.name) + " up"
		if nic.PortOptions || bridge.filtersVLANs {
			fix = w.reattachCommand(vm, nic)
		}
		return detached(fix, "its interface %s is not a port of bridge %s", tap.name, bridge.name)
	case !bridge.up:
		return detached(upCommand(bridge), "the bridge %s of its interface %s is down", bridge.name, tap.name)
	}
	return attachment{attached: haven.Yes}
}

func (w wiring) openVSwitchPort(ctx context.Context, vm string, nic libvirt.Interface) attachment {
	isPort := w.openVSwitch.HasOVSPort(ctx, nic.Bridge, nic.Device)
	if isPort != haven.No {
		return attachment{attached: isPort}
	}
	return detached(w.reattachCommand(vm, nic), "its interface %s is not a port of bridge %s", nic.Device, nic.Bridge)
}

// reattachCommand returns the repair for a port that may need VLANs, which a plain command would leave out.
func (w wiring) reattachCommand(vm string, nic libvirt.Interface) string {
	if nic.PortOptions {
		// When libvirt starts, it attaches such taps again as the definition says. The VMs keep running.
		return "systemctl restart " + w.service()
	}
	// A hook may have set the port's VLANs, and only a new tap gets them again.
	return migrateCommand(vm)
}

func migrateCommand(vm string) string { return "haven vm migrate " + plain.ShellQuote(vm) }

func upCommand(d *device) string { return "ip link set " + plain.ShellQuote(d.name) + " up" }

// startNetworkCommand returns "" for a bridge that is not libvirt's, because only the site knows how to create it.
func startNetworkCommand(nic libvirt.Interface) string {
	if nic.Connection != libvirt.NetworkPort {
		return ""
	}
	return "virsh net-start " + plain.ShellQuote(nic.Network.Name)
}

// routes reports whether the host is the router of an interface, so that all traffic comes from the host's address.
func (w wiring) routes(nic libvirt.Interface, tap *device) bool {
	switch nic.Connection {
	case libvirt.NetworkPort:
		return true
	case libvirt.BridgePort:
		bridge := w.byName[nic.Bridge]
		return bridge != nil && bridge.kind == kindBridge && !bridge.hasUplink
	case libvirt.UnmanagedPort:
		return tap.kind == kindTap && tap.master == 0
	default:
		return false
	}
}
