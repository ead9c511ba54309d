package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// CapabilitiesAge is how long machine types and CPU models are cached. They change only with QEMU's
// packages. The first query takes seconds, because libvirtd probes every QEMU on the host.
const CapabilitiesAge = 10 * time.Minute

// capabilities caches what libvirtd has reported about QEMU.
type capabilities struct {
	machines, cpus []string
	qemu, libvirt  string
	security       []string                     // the enabled security drivers
	emulators      map[Emulator]EmulatorSupport // filled on demand, guarded by Client.mu
	host           hostTraits
	read           time.Time
	driverStarted  time.Time // as of that reading
}

// Capabilities returns the host's capabilities: machine types with their aliases, fully usable CPU models,
// libvirt networks, and bridges. A list that could not be read is nil, and the error gives the
// reason. It may repeat the start of a network that a VM needed, and that failed to start.
func (c *Client) Capabilities(ctx context.Context) (haven.HostCapabilities, error) {
	o := haven.HostCapabilities{BlockDevicesSHA: c.blockDevicesSHA()}
	networks, err := call(ctx, c.slowCalls, "list networks", func(_ context.Context, l *lv.Libvirt) ([]string, error) { return c.usableNetworks(l) })
	errs := []error{WrapCallError("list networks", err)}
	if err == nil {
		var bridges []string
		bridges, err = hostBridges(filepath.Join(c.opts.SysRoot, "class/net"))
		errs = append(errs, err)
		if err == nil {
			o.Networks = sortedUnique(append(networks, bridges...))
		}
	}
	caps, err := c.capabilities(ctx)
	o.MachineTypes, o.CPUModels, o.QEMU, o.Libvirt = caps.machines, caps.cpus, caps.qemu, caps.libvirt
	o.HostUUIDSHA = caps.host.uuidSHA
	return o, errors.Join(append(errs, WrapCallError("read capabilities", err))...)
}

// SecurityDrivers returns the security drivers that are enabled in libvirt, from the cache if that is younger than maxAge.
func (c *Client) SecurityDrivers(ctx context.Context, maxAge time.Duration) ([]string, error) {
	caps, err := c.capabilitiesSince(ctx, maxAge)
	return caps.security, err
}

// TSC describes the host's time stamp counter. It is zero if libvirt could not probe it.
func (c *Client) TSC(ctx context.Context) (libvirtxml.CapsHostCPUCounter, error) {
	caps, err := c.capabilities(ctx)
	return caps.host.tsc, err
}

// sortedUnique sorts a list, and removes duplicates and empty names. It never returns nil.
func sortedUnique(all []string) []string {
	slices.Sort(all)
	all = slices.Compact(append([]string{}, all...))
	if len(all) > 0 && all[0] == "" {
		all = all[1:]
	}
	return all
}

// namesOrNil is like sortedUnique, for things that every host has. An empty list means unknown, and is returned as nil.
func namesOrNil(all []string) []string {
	if all = sortedUnique(all); len(all) == 0 {
		return nil
	}
	return all
}

// capabilities returns the machine types and CPU models, from the cache if that is recent.
func (c *Client) capabilities(ctx context.Context) (capabilities, error) {
	return c.capabilitiesSince(ctx, CapabilitiesAge)
}

// capabilitiesSince is like capabilities, with a given maximum age of the cache.
func (c *Client) capabilitiesSince(ctx context.Context, maxAge time.Duration) (capabilities, error) {
	c.mu.Lock()
	known := c.caps
	c.mu.Unlock()
	started := c.driverStarted()
	restarted := !started.Equal(known.driverStarted) // libvirt may have another configuration now.
	if !known.read.IsZero() && time.Since(known.read) < maxAge && !restarted {
		return known, nil
	}
	caps, err := call(ctx, c.slowCalls, "read capabilities", func(_ context.Context, l *lv.Libvirt) (capabilities, error) {
		text, err := l.ConnectGetCapabilities()
		if err != nil {
			return capabilities{}, err
		}
		caps := capabilities{read: time.Now(), qemu: version(l.ConnectGetVersion), libvirt: version(l.ConnectGetLibVersion)}
		if caps.machines, err = machineTypes(text); err != nil {
			return capabilities{}, err
		}
		caps.security, caps.emulators = securityDrivers(text), map[Emulator]EmulatorSupport{}
		caps.host, caps.driverStarted = parseHostTraits(text), started
		// Without arguments this describes the host's architecture, with KVM if available.
		text, err = l.ConnectGetDomainCapabilities(nil, nil, nil, nil, 0)
		if err != nil && FromLibvirt(err) {
			return caps, nil
		}
		if err != nil {
			return capabilities{}, err
		}
		caps.cpus, err = cpuModels(text)
		return caps, err
	})
	if err != nil {
		return capabilities{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.caps = caps
	return caps, nil
}

// version formats a version that libvirt encodes as 1,000,000 * major + 1,000 * minor + release. It is
// only for display, so an error yields "".
func version(ask func() (uint64, error)) string {
	v, err := ask()
	if err != nil || v == 0 {
		return ""
	}
	return fmt.Sprintf("%d.%d.%d", v/1e6, v/1e3%1e3, v%1e3)
}

// machineTypes lists the machine types of all architectures: short names such as
// "pc", and those that libvirt puts in their place, such as "pc-i440fx-7.2".
func machineTypes(text string) ([]string, error) {
	var caps libvirtxml.Caps
	if err := caps.Unmarshal(text); err != nil {
		return nil, fmt.Errorf("parse capabilities: %w", err)
	}
	var all []string
	for _, guest := range caps.Guests {
		machines := guest.Arch.Machines
		for _, d := range guest.Arch.Domains {
			machines = append(machines, d.Machines...)
		}
		for _, m := range machines {
			all = append(all, m.Name)
			if m.Canonical != "" {
				all = append(all, m.Canonical)
			}
		}
	}
	return namesOrNil(all), nil
}

// securityDrivers lists the security models in capabilities that machineTypes has accepted.
func securityDrivers(text string) []string {
	var caps libvirtxml.Caps
	_ = caps.Unmarshal(text)
	var all []string
	for _, m := range caps.Host.SecModel {
		all = append(all, m.Name)
	}
	return all
}

// cpuModels lists the CPU models, except those that libvirt marks as unusable on this host. It returns
// nil if libvirt reports no models.
func cpuModels(text string) ([]string, error) {
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return nil, fmt.Errorf("parse domain capabilities: %w", err)
	}
	var all []string
	if caps.CPU == nil {
		return nil, nil
	}
	for _, mode := range caps.CPU.Modes {
		if mode.Name != "custom" {
			continue
		}
		for _, m := range mode.Models {
			if m.Usable != "no" {
				all = append(all, m.Name)
			}
		}
	}
	return namesOrNil(all), nil
}

// tunPersist is IFF_PERSIST in a device's tun_flags.
const tunPersist = 0x0800

// hostBridges lists the host's bridges. The kernel does not mark those of Open vSwitch, so every device
// that could be one is listed: with the kernel datapath, virtual devices without another end, and with
// the userspace datapath, persistent tap devices. The tap devices that libvirt creates are not persistent.
func hostBridges(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list bridges: %w", err)
	}
	there := func(parts ...string) bool {
		_, err := os.Stat(filepath.Join(append([]string{dir}, parts...)...))
		return err == nil
	}
	text := func(device, file string) string {
		data, _ := os.ReadFile(filepath.Join(dir, device, file)) // A device may vanish at any time.
		return strings.TrimSpace(string(data))
	}
	persistentTap := func(device string) bool {
		flags, err := strconv.ParseUint(text(device, "tun_flags"), 0, 32)
		return err == nil && flags&tunPersist != 0
	}
	kernelOVS, userspaceOVS := there("ovs-system"), there("ovs-netdev")
	var all []string
	for _, e := range entries {
		device := e.Name()
		internal := kernelOVS && !there(device, "device") && !there(device, "tun_flags") && text(device, "iflink") == text(device, "ifindex")
		if there(device, "bridge") || internal || (userspaceOVS && persistentTap(device)) {
			all = append(all, "bridge:"+device)
		}
	}
	return all, nil
}

// blockDevicesSHA returns a checksum of the names and sizes of this host's block devices, or "" if they cannot be read.
func (c *Client) blockDevicesSHA() string {
	table, err := os.ReadFile(filepath.Join(c.opts.ProcRoot, "partitions"))
	if err != nil {
		return ""
	}
	return DefinitionSHA(table)[:16]
}

// hostTraits is what libvirt's capabilities say about the machine itself.
type hostTraits struct {
	uuidSHA string
	tsc     libvirtxml.CapsHostCPUCounter // zero if libvirt could not probe it
}

// parseHostTraits reads capabilities that machineTypes has accepted.
func parseHostTraits(text string) (t hostTraits) {
	var caps libvirtxml.Caps
	_ = caps.Unmarshal(text)
	if caps.Host.UUID != "" { // Only root may read the machine's UUID, so it is not passed on.
		t.uuidSHA = DefinitionSHA([]byte(caps.Host.UUID))[:16]
	}
	if cpu := caps.Host.CPU; cpu != nil && cpu.Counter != nil && cpu.Counter.Name == "tsc" {
		t.tsc = *cpu.Counter
	}
	return t
}

// driverStarted returns when libvirt's QEMU driver last started and read its configuration, or zero if that is unknown.
func (c *Client) driverStarted() time.Time {
	info, err := os.Stat(filepath.Join(c.opts.StateDir, "driver.pid"))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
