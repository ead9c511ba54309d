package vmneeds

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"

	"libvirt.org/go/libvirtxml"
)

// supportName returns a format that names a value of a key in messages, or "" for an unknown key.
func supportName(key string) string {
	return map[string]string{
		"vcpus": "%s vCPUs", "firmware": "%s firmware", "secure-boot": "firmware with Secure Boot (%s)", "memory": "memory source %s",
		"bus": "disk bus %s", "graphics": "%s graphics", "video": "video model %s", "rng": "RNG backend %s",
		"fs": "file system driver %s", "tpm": "TPM model %s", "tpm-backend": "TPM backend %s", "tpm-version": "TPM version %s",
		"redirdev": "%s redirection", "channel": "channel type %s", "net": "network backend %s", "panic": "panic device %s",
		"launch": "launch security %s", "hyperv": "Hyper-V feature %s", "gic": "GIC version %s",
	}[key]
}

func supportFix(key string) string {
	switch key {
	case "vcpus":
		return "lower the VM's maximum: virsh setvcpus VM COUNT --maximum --config"
	case "firmware", "secure-boot":
		return "install the firmware package (ovmf, edk2-ovmf)"
	case "tpm-backend", "tpm-version":
		return "install swtpm and swtpm-tools"
	case "launch":
		return "enable it in the host's firmware and kernel (virt-host-validate qemu)"
	}
	return "install the QEMU packages and kernel that the VM's host has, or remove it from the VM (virsh edit VM)"
}

// supportList collects what a definition uses.
type supportList url.Values

// add records a value if it is used and not empty.
func (w supportList) add(used bool, key, value string) {
	if used && value != "" {
		w[key] = append(w[key], value)
	}
}

// wantedSupport lists what a definition uses of the things that domain capabilities report.
func wantedSupport(d *libvirtxml.Domain) url.Values {
	w := supportList{}
	if d.VCPU != nil {
		w.add(d.VCPU.Value > 1, "vcpus", strconv.FormatUint(uint64(d.VCPU.Value), 10))
	}
	if loader := d.OS.Loader; d.OS.Firmware != "" && (loader == nil || loader.Path == "") {
		w.add(true, "firmware", d.OS.Firmware)
		secure := libvirtxml.DomainOSFirmwareFeature{Name: "secure-boot", Enabled: "yes"}
		w.add((loader != nil && loader.Secure == "yes") || (d.OS.FirmwareInfo != nil && slices.Contains(d.OS.FirmwareInfo.Features, secure)), "secure-boot", "yes")
	}
	if m := d.MemoryBacking; m != nil && m.MemorySource != nil {
		w.add(true, "memory", m.MemorySource.Type)
	}
	if s := d.LaunchSecurity; s != nil {
		w.add(s.SEV != nil, "launch", "sev")
		w.add(s.SEVSNP != nil, "launch", "sev-snp")
		w.add(s.S390PV != nil, "launch", "s390-pv")
		w.add(s.TDX != nil, "launch", "tdx")
	}
	if f := d.Features; f != nil && f.GIC != nil {
		w.add(f.GIC.Version != "host", "gic", f.GIC.Version)
	}
	if f := d.Features; f != nil && f.HyperV != nil && d.Type == "kvm" {
		w.hyperV(f.HyperV)
	}
	w.devices(d.Devices)
	w.display(d.Devices)
	return url.Values(w)
}

// hyperV lists the enlightenments that depend on the host's kernel or CPU.
func (w supportList) hyperV(h *libvirtxml.DomainFeatureHyperV) {
	for name, f := range map[string]*libvirtxml.DomainFeatureState{
		"vpindex": h.VPIndex, "runtime": h.Runtime, "synic": h.Synic, "reset": h.Reset, "frequencies": h.Frequencies,
		"reenlightenment": h.ReEnlightenment, "ipi": h.IPI, "evmcs": h.EVMCS,
	} {
		w.add(f != nil && f.State == "on", "hyperv", name)
	}
}

func (w supportList) devices(d *libvirtxml.DomainDeviceList) {
	for i := range d.Disks {
		if t := d.Disks[i].Target; t != nil {
			w.add(true, "bus", t.Bus)
		}
	}
	for _, r := range d.RNGs {
		w.add(r.Backend != nil && r.Backend.BuiltIn != nil, "rng", "builtin")
	}
	for _, f := range d.Filesystems {
		driver := cmp.Or(f.Driver, &libvirtxml.DomainFilesystemDriver{})
		w.add(true, "fs", cmp.Or(driver.Type, "path"))
	}
	for _, t := range d.TPMs {
		w.add(true, "tpm", t.Model)
		if t.Backend != nil && t.Backend.Emulator != nil {
			w.add(true, "tpm-backend", "emulator")
			w.add(true, "tpm-version", t.Backend.Emulator.Version)
		}
	}
	for i := range d.Interfaces {
		b := d.Interfaces[i].Backend
		w.add(b != nil && b.Type == "passt", "net", "passt")
	}
	for _, p := range d.Panics {
		w.add(true, "panic", p.Model)
	}
}

func (w supportList) display(d *libvirtxml.DomainDeviceList) {
	for _, g := range d.Graphics {
		w.add(g.VNC != nil, "graphics", "vnc")
		w.add(g.Spice != nil, "graphics", "spice")
		w.add(g.SDL != nil, "graphics", "sdl")
		w.add(g.RDP != nil, "graphics", "rdp")
		w.add(g.DBus != nil, "graphics", "dbus")
		w.add(g.EGLHeadless != nil, "graphics", "egl-headless")
	}
	for _, v := range d.Videos {
		w.add(v.Model.Type != "none", "video", v.Model.Type)
	}
	for _, r := range d.RedirDevs {
		w.add(true, "redirdev", r.Bus)
	}
	for _, c := range d.Channels {
		w.add(c.Source != nil && c.Source.SpiceVMC != nil, "channel", "spicevmc")
	}
}
