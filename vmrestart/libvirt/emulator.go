package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// Emulator selects a QEMU and how it runs. libvirt chooses what is empty.
type Emulator struct{ Path, Arch, Machine, Virt string }

// OptString returns an optional argument of a call, which is absent if s is empty.
func OptString(s string) lv.OptString {
	if s == "" {
		return nil
	}
	return lv.OptString{s}
}

// EmulatorRefused reports whether libvirt answered that it has no such emulator.
func EmulatorRefused(err error) bool {
	return HasErrorCode(err, lv.ErrInvalidArg, lv.ErrSystemError, lv.ErrInternalError, lv.ErrConfigUnsupported) &&
		!DriverMissing(err) && !strings.Contains(err.Error(), "socket is closed")
}

// EmulatorSupport returns what an emulator supports, from the cache if that is younger than
// maxAge. The cache is dropped with the host's capabilities.
func (c *Client) EmulatorSupport(ctx context.Context, e Emulator, maxAge time.Duration) (EmulatorSupport, error) {
	host, err := c.capabilities(ctx)
	if err != nil {
		return EmulatorSupport{}, err
	}
	c.mu.Lock()
	known, ok := host.emulators[e]
	c.mu.Unlock()
	if ok && time.Since(known.read) < maxAge {
		return known, nil
	}
	known, err = call(ctx, c.slowCalls, "read domain capabilities", func(_ context.Context, l *lv.Libvirt) (EmulatorSupport, error) {
		text, err := l.ConnectGetDomainCapabilities(OptString(e.Path), OptString(e.Arch), OptString(e.Machine), OptString(e.Virt), 0)
		if EmulatorRefused(err) && e.Machine != "" {
			// If only the machine type is missing, HostCapabilities reports that, and nothing more is known.
			_, err = l.ConnectGetDomainCapabilities(OptString(e.Path), OptString(e.Arch), nil, OptString(e.Virt), 0)
			return EmulatorSupport{}, err
		}
		if err != nil {
			return EmulatorSupport{}, err
		}
		return parseSupport(text)
	})
	if err != nil {
		return EmulatorSupport{}, err
	}
	known.read = time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	host.emulators[e] = known
	return known, nil
}

// EmulatorSupport lists the features that a QEMU supports, according to libvirt's domain
// capabilities. values maps a category, such as "video", to its supported values. A category
// that this libvirt does not report is absent, and then rules out no VM.
type EmulatorSupport struct {
	values map[string][]string
	vcpus  uint
	read   time.Time
}

// Lacks reports whether libvirt is known not to support a value of a category. For the category
// "vcpus", the value is a count.
func (s EmulatorSupport) Lacks(key, value string) bool {
	if key == "vcpus" {
		n, _ := strconv.ParseUint(value, 10, 32)
		return s.vcpus > 0 && uint(n) > s.vcpus
	}
	have, reported := s.values[key]
	return reported && !slices.Contains(have, value)
}

func parseSupport(text string) (EmulatorSupport, error) {
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return EmulatorSupport{}, fmt.Errorf("parse domain capabilities: %w", err)
	}
	s := EmulatorSupport{values: map[string][]string{}}
	if caps.VCPU != nil {
		s.vcpus = caps.VCPU.Max
	}
	if o := caps.OS; o != nil {
		s.enum("firmware", o.Supported, o.Enums, "firmware")
		if o.Loader != nil {
			s.enum("secure-boot", o.Loader.Supported, o.Loader.Enums, "secure")
		}
	}
	if m := caps.MemoryBacking; m != nil {
		s.enum("memory", m.Supported, m.Enums, "sourceType")
	}
	d := cmp.Or(caps.Devices, &libvirtxml.DomainCapsDevices{})
	for _, e := range []struct {
		key    string
		device *libvirtxml.DomainCapsDevice
		enum   string
	}{
		{"bus", d.Disk, "bus"},
		{"graphics", d.Graphics, "type"},
		{"video", d.Video, "modelType"},
		{"rng", d.RNG, "backendModel"},
		{"fs", d.FileSystem, "driverType"},
		{"tpm", d.TPM, "model"},
		{"tpm-backend", d.TPM, "backendModel"},
		{"tpm-version", d.TPM, "backendVersion"},
		{"redirdev", d.Redirdev, "bus"},
		{"channel", d.Channel, "type"},
		{"net", d.Interface, "backendType"},
		{"panic", d.Panic, "model"},
	} {
		if e.device != nil {
			s.enum(e.key, e.device.Supported, e.device.Enums, e.enum)
		}
	}
	s.features(cmp.Or(caps.Features, &libvirtxml.DomainCapsFeatures{}))
	return s, nil
}

func (s EmulatorSupport) features(f *libvirtxml.DomainCapsFeatures) {
	if f.GIC != nil {
		s.enum("gic", f.GIC.Supported, f.GIC.Enums, "version")
	}
	if f.HyperV != nil && f.HyperV.Supported == "yes" { // "no" also means that libvirt could not probe.
		s.enum("hyperv", "yes", f.HyperV.Enums, "features")
	}
	if f.LaunchSecurity != nil {
		s.enum("launch", f.LaunchSecurity.Supported, f.LaunchSecurity.Enums, "sectype")
		return
	}
	s.values["launch"] = nil // Before libvirt 10.5 there are these two.
	if f.SEV != nil && f.SEV.Supported == "yes" {
		s.values["launch"] = append(s.values["launch"], "sev")
	}
	if f.S390PV != nil && f.S390PV.Supported == "yes" {
		s.values["launch"] = append(s.values["launch"], "s390-pv")
	}
}

func (s EmulatorSupport) enum(key, supported string, enums []libvirtxml.DomainCapsEnum, name string) {
	if supported == "no" {
		s.values[key] = nil
	} else if i := slices.IndexFunc(enums, func(e libvirtxml.DomainCapsEnum) bool { return e.Name == name }); i >= 0 {
		s.values[key] = enums[i].Values
	}
}
