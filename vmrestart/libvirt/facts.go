package libvirt

import (
	"context"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// maxPolicyError limits the length of VMFacts.PolicyError, in bytes.
const maxPolicyError = 500

// Facts derives the requirements, obstacles and policy of a persistent VM from its definition. An
// invalid haven element is reported in PolicyError, not as an error: the VM is still protected, as if
// it had no such element.
func Facts(definition []byte) (haven.VMFacts, error) {
	p, err := Parse(definition)
	if err != nil {
		return haven.VMFacts{}, err
	}
	f := haven.VMFacts{Version: haven.FactsVersion, Needs: p.Needs, Obstacles: p.Fixed}
	if f.Policy, f.HasPolicy, err = Policy(definition); err != nil {
		f.HasPolicy = true
		f.PolicyError = plain.Abbreviate(strings.TrimPrefix(err.Error(), "read policy: "), maxPolicyError)
	}
	return f, nil
}

// Facts is like the function [Facts], and adds the paths of disks that are volumes in this host's
// pools. If libvirt does not return them, the facts get an older version, so that they are read again.
func (h Hypervisor) Facts(ctx context.Context, xml []byte) (haven.VMFacts, error) {
	f, err := Facts(xml)
	if err != nil {
		return f, err
	}
	p, err := Parse(xml)
	if err != nil || len(p.Volumes) == 0 {
		return f, err
	}
	paths, err := h.VolumePaths(ctx, p.Volumes)
	if err != nil {
		f.Version--
	}
	f.Needs.Disks = append(f.Needs.Disks, paths...)
	return f, nil
}

// needs collects what a host must have for the VM, besides its disks.
func (p *Parsed) needs(d *libvirtxml.Domain) {
	if d.OS != nil && d.OS.Type != nil {
		p.Needs.MachineType = d.OS.Type.Machine
	}
	p.Needs.FirmwareState = keepsFirmwareState(d)
	if d.Type == "kvm" {
		p.Needs.CPUModel = cpuModel(d.CPU)
	}
	if d.Devices == nil {
		return
	}
	p.Needs.Connected = guestNetworks(d.Devices.Interfaces)
	for i := range d.Devices.Interfaces {
		name := ""
		switch s := d.Devices.Interfaces[i].Source; {
		case s == nil:
		case s.Network != nil && s.Network.Network != "":
			name = "network:" + s.Network.Network
		case s.Bridge != nil && s.Bridge.Bridge != "":
			name = "bridge:" + s.Bridge.Bridge
		}
		if name != "" && !slices.Contains(p.Needs.Networks, name) {
			p.Needs.Networks = append(p.Needs.Networks, name)
		}
	}
}

// keepsFirmwareState reports whether the VM has an emulated TPM, or UEFI variables in a file
// or device of its host. libvirt 9 stores no nvram element when it selects the firmware.
func keepsFirmwareState(d *libvirtxml.Domain) bool {
	emulated := func(t libvirtxml.DomainTPM) bool { return t.Backend != nil && t.Backend.Emulator != nil }
	if d.Devices != nil && slices.ContainsFunc(d.Devices.TPMs, emulated) {
		return true
	}
	switch o := d.OS; {
	case o == nil, o.Loader != nil && o.Loader.Stateless == "yes":
		return false
	case o.NVRam != nil:
		return o.NVRam.Source == nil || o.NVRam.Source.Network == nil
	case o.VarStore != nil:
		return true
	case o.Loader != nil && o.Loader.Path != "":
		return o.Loader.Type == "pflash" && (o.Loader.Readonly == "yes" || o.Firmware == "efi")
	default:
		return o.Firmware == "efi"
	}
}

// cpuModel returns the CPU model that a host must support in full, or "". There is no such model with
// check='none', where the guest gets what the host has, or if features are disabled, because the host
// may then lack them.
func cpuModel(c *libvirtxml.DomainCPU) string {
	if c == nil || c.Model == nil || (c.Mode != "" && c.Mode != "custom") || c.Check == "none" {
		return ""
	}
	if slices.ContainsFunc(c.Features, func(f libvirtxml.DomainCPUFeature) bool { return f.Policy == "disable" }) {
		return ""
	}
	return c.Model.Value
}
