package diagnose

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// This file reads what guests get from this host without naming it in their definitions.

// maxNetworks bounds the facts of a host with many containers.
const maxNetworks = 1024

// networks describes the host's bridges and other devices. peers are addresses in its management and storage networks.
func (m *Machine) networks(nets subnets, peers []netip.Addr) (all []doctor.Network) {
	var hostDevices []string
	for name, prefixes := range nets {
		if slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return slices.ContainsFunc(peers, p.Contains) }) {
			hostDevices = append(hostDevices, name)
		}
	}
	byBridge := map[string]libvirt.OwnNetwork{}
	active, _ := os.ReadDir(m.path("run/libvirt/network")) // It is missing without libvirt's network driver.
	for _, e := range active {
		if !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		own, found := libvirt.ParseOwnNetwork([]byte(m.readText("run/libvirt/network/" + e.Name())))
		if found {
			byBridge[own.Bridge] = own
		}
	}
	reader := uplink.Reader{Dir: m.path("sys/class/net")}
	for _, device := range reader.ReadSettings(hostDevices) {
		own := byBridge[device.Name]
		if device.Bridge || len(all) < maxNetworks {
			all = append(all, doctor.Network{Settings: device, Libvirt: own.Name, Addressing: own.Addressing, Reservations: own.Reservations})
		}
	}
	return all
}

func (m *Machine) traits() doctor.Traits {
	t := doctor.Traits{TimeZone: m.timeZone(time.Now().Year()), CPULevel: cpuLevel(m.readText("proc/cpuinfo"))}
	for _, module := range []string{"kvm_intel", "kvm_amd"} {
		if value := strings.TrimSpace(m.readText("sys/module/" + module + "/parameters/nested")); value != "" {
			t.Nested = haven.TriOf(value == "Y" || value == "1")
		}
	}
	return t
}

// timeZone returns the value of doctor.Traits.TimeZone. It reads the file again, which may have changed since the
// agent started.
func (m *Machine) timeZone(year int) string {
	data, err := os.ReadFile(m.path("etc/localtime"))
	zone := time.UTC
	if !errors.Is(err, fs.ErrNotExist) {
		zone, err = time.LoadLocationFromTZData("", data)
		if err != nil {
			return ""
		}
	}
	offset := func(month time.Month) string { return time.Date(year, month, 15, 0, 0, 0, 0, zone).Format("-07:00") }
	return "UTC" + strings.Join(slices.Compact([]string{offset(time.January), offset(time.July)}), "/")
}

// cpuLevel returns the value of doctor.Traits.CPULevel.
func cpuLevel(cpuinfo string) (level int) {
	_, rest, _ := strings.Cut(cpuinfo, "\nflags")
	line, _, _ := strings.Cut(rest, "\n")
	flags := strings.Fields(line)
	// The kernel calls SSE3 pni, and LZCNT abm.
	for _, required := range []string{"lm sse2", "cx16 lahf_lm popcnt pni ssse3 sse4_1 sse4_2", "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave"} {
		if slices.ContainsFunc(strings.Fields(required), func(flag string) bool { return !slices.Contains(flags, flag) }) {
			break
		}
		level++
	}
	return level
}

// addInheritance adds a VM to the list if it inherits anything.
func addInheritance(all []doctor.Inheritance, xml []byte) []doctor.Inheritance {
	p, err := libvirt.Parse(xml)
	if err != nil || p.Inherited == (libvirt.Inherited{}) {
		return all
	}
	return append(all, doctor.Inheritance{
		VM: p.ID, Name: p.Name, LocalTime: p.Inherited.LocalTime, CPU: p.Inherited.CPU, SMBIOS: p.Inherited.SMBIOS,
	})
}

// withoutPinned removes the VMs that their policy keeps on this host.
func (dr *Doctor) withoutPinned(all []doctor.Inheritance) []doctor.Inheritance {
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		all = slices.DeleteFunc(all, func(i doctor.Inheritance) bool { return s.VMs[i.VM] != nil && s.Pinned(s.VMs[i.VM]) })
	})
	return all
}
