package vmneeds

import (
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestPassthroughGuestNeedsItsHostsFeatures(t *testing.T) {
	source := hostCPU{features: []string{"aes", "avx2", "hle", "invtsc"}}
	cpu := &libvirtxml.DomainCPU{Mode: "host-passthrough", Migratable: "on", Features: []libvirtxml.DomainCPUFeature{{Policy: "disable", Name: "hle"}}}
	for name, tt := range map[string]struct {
		target       []string
		thereAndBack [2]haven.Tri
	}{
		"same":                    {source.features, [2]haven.Tri{haven.Yes, haven.Yes}},
		"without hidden features": {[]string{"aes", "avx2"}, [2]haven.Tri{haven.Yes, haven.Yes}},
		"older":                   {[]string{"aes"}, [2]haven.Tri{haven.No, haven.Yes}},
		"newer":                   {[]string{"aes", "avx2", "avx512f"}, [2]haven.Tri{haven.Yes, haven.No}},
	} {
		for i, need := range passedThrough(libvirt.Emulator{Virt: "kvm"}, cpu, source) {
			_, want, _ := parseEmulatorNeed(need)
			if got := (hostCPU{features: tt.target}).check(need.Kind, want); got.Met != tt.thereAndBack[i] {
				t.Errorf("%s: %s: %+v", name, need.Kind, got)
			}
		}
	}
}

func TestDefinitionDecidesWhenLibvirtCannot(t *testing.T) {
	const share = "<filesystem><driver type='virtiofs'/><target dir='data'/></filesystem>"
	const invtsc = "<cpu><feature policy='require' name='invtsc'/></cpu>"
	c := libvirt.New(libvirt.Options{ConfigDir: t.TempDir()})
	t.Cleanup(c.Close)
	n := Needs{Client: c}
	for _, tt := range []struct {
		top, devices string
		trial        libvirt.MigrationPrecheck
		met          haven.Tri
	}{
		{"", share, libvirt.MigrationPrecheck{Version: 9_000_000}, haven.No},
		{"", share, libvirt.MigrationPrecheck{Version: 9_000_000, Conclusive: true}, haven.Yes},
		{"", share, libvirt.MigrationPrecheck{Version: 11_003_000}, haven.Yes},
		{invtsc, "", libvirt.MigrationPrecheck{}, haven.No},
		{invtsc + "<clock><timer name='tsc' frequency='1000'/></clock>", "", libvirt.MigrationPrecheck{}, haven.Yes},
	} {
		s, err := domxml.NewSplicer(string(libvirttest.DomainXML(tt.top, tt.devices)))
		if err != nil {
			t.Fatal(err)
		}
		if got := n.explainTrial(t.Context(), s.Root, tt.trial); got.Met != tt.met {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}
