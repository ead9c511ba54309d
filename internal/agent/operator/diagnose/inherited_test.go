package diagnose

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

func machineWith(t *testing.T, files map[string]string) *Machine {
	t.Helper()
	m := NewMachine(t.TempDir())
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(m.path(name)), 0o700), os.WriteFile(m.path(name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestTraitsOfAHost(t *testing.T) {
	const (
		nehalem = "processor\t: 0\nflags\t\t: lm sse2 cx16 lahf_lm popcnt pni ssse3 sse4_1 sse4_2"
		haswell = nehalem + " avx avx2 bmi1 bmi2 f16c fma abm movbe xsave"
		intel   = "sys/module/kvm_intel/parameters/nested"
		amd     = "sys/module/kvm_amd/parameters/nested"
	)
	for _, tt := range []struct {
		files map[string]string
		want  doctor.Traits
	}{
		{map[string]string{"proc/cpuinfo": haswell, intel: "Y\n"}, doctor.Traits{TimeZone: "UTC+00:00", CPULevel: 3, Nested: haven.Yes}},
		{map[string]string{"proc/cpuinfo": nehalem + " avx\n", amd: "0\n"}, doctor.Traits{TimeZone: "UTC+00:00", CPULevel: 2, Nested: haven.No}},
		{map[string]string{"proc/cpuinfo": "processor\t: 0\nFeatures\t: fp asimd", "etc/localtime": "damaged"}, doctor.Traits{}},
	} {
		if got := machineWith(t, tt.files).traits(); got != tt.want {
			t.Errorf("got %+v, want %+v", got, tt.want)
		}
	}
}

func TestTimeZoneHasSummerTime(t *testing.T) {
	paris, err := os.ReadFile("/usr/share/zoneinfo/Europe/Paris")
	if err != nil {
		t.Skip("needs tzdata:", err)
	}
	if got := machineWith(t, map[string]string{"etc/localtime": string(paris)}).timeZone(2024); got != "UTC+01:00/+02:00" {
		t.Errorf("got %q", got)
	}
}

func TestNetworksKnowTheirUse(t *testing.T) {
	m := machineWith(t, map[string]string{
		"sys/class/net/br0/bridge/stp_state":    "1",
		"sys/class/net/br0.7/lower_br0":         "",
		"sys/class/net/virbr0/bridge/stp_state": "1",
		"run/libvirt/network/default.xml":       "<networkstatus><network><name>default</name><bridge name='virbr0'/></network></networkstatus>",
	})
	nets := subnets{"br0.7": {netip.MustParsePrefix("10.7.0.1/24")}, "virbr0": {netip.MustParsePrefix("192.168.122.1/24")}}
	got := m.networks(nets, []netip.Addr{netip.MustParseAddr("10.7.0.9")})
	if len(got) != 2 || !got[0].CarriesHost || got[0].Libvirt != "" || got[1].CarriesHost || got[1].Libvirt != "default" {
		t.Errorf("got %+v", got)
	}
}
