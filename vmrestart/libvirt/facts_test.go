package libvirt

import (
	"reflect"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const factsXML = `<domain type='kvm'>
  <name>a</name><uuid>aaaaaaaa-2222-4333-8444-555555555555</uuid>
  %METADATA%
  <memory unit='GiB'>2</memory>
  <os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os>
  %CPU%
  <devices>
    <disk type='file' device='disk'><source file='/srv/a.qcow2'/><target dev='vda'/></disk>
    <disk type='file' device='cdrom'><source file='/srv/b.iso' startupPolicy='optional'/><target dev='sdb'/></disk>
    <interface type='network'><source network='default'/></interface>
    <interface type='bridge'><source bridge='br0'/></interface>
    <interface type='network'><source network='default'/></interface>
    <interface type='user'/>
  </devices>
</domain>`

func facts(t *testing.T, metadata, cpu string) haven.VMFacts {
	t.Helper()
	f, err := Facts([]byte(strings.NewReplacer("%METADATA%", metadata, "%CPU%", cpu).Replace(factsXML)))
	if err != nil {
		t.Fatal(err)
	}
	if f.Version != haven.FactsVersion {
		t.Errorf("version %d", f.Version)
	}
	return f
}

func TestFactsListTheNeedsOfADefinition(t *testing.T) {
	for cpu, model := range map[string]string{
		"": "",
		"<cpu mode='host-passthrough' check='none'/>": "",
		"<cpu mode='host-model'/>":                    "",
		"<cpu mode='custom' match='exact' check='partial'><model fallback='allow'>EPYC</model></cpu>": "EPYC",
		"<cpu match='exact'><model>EPYC</model></cpu>":                                                "EPYC",
		"<cpu><model>EPYC</model><feature policy='require' name='x2apic'/></cpu>":                     "EPYC",
		"<cpu><model>EPYC</model><feature policy='disable' name='monitor'/></cpu>":                    "",
		"<cpu mode='custom' check='none'><model>EPYC</model></cpu>":                                   "",
	} {
		got := facts(t, "", cpu).Needs
		want := haven.VMNeeds{MachineType: "pc-q35-7.2", CPUModel: model, Networks: []string{"network:default", "bridge:br0"}, Disks: []string{"/srv/a.qcow2"}}
		want.Connected = []haven.GuestNetwork{{Kind: haven.NetworkLibvirt, Name: "default"}, {Kind: haven.NetworkBridge, Name: "br0"}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: needs %+v, want %+v", cpu, got, want)
		}
	}
}

// An invalid policy is ignored, and the VM is still protected.
func TestInvalidPolicyIsIgnoredAndReported(t *testing.T) {
	const begin = "<metadata><haven:haven xmlns:haven='" + PolicyNamespace + "' priority='"
	if f := facts(t, begin+"high'/></metadata>", ""); !f.HasPolicy || f.Policy.Priority != haven.PriorityHigh || f.PolicyError != "" {
		t.Errorf("a valid policy: %+v", f)
	}
	f := facts(t, begin+strings.Repeat("ü", 1000)+"'/></metadata>", "")
	if !reflect.DeepEqual(f.Policy, haven.Policy{}) || !strings.Contains(f.PolicyError, "/domain/metadata/haven/@priority") || len(f.PolicyError) > maxPolicyError+3 {
		t.Errorf("an invalid policy: %+v", f)
	}
	if len(f.Needs.Disks) != 1 {
		t.Errorf("an invalid policy hides the other facts: %+v", f)
	}
	if f := facts(t, "", ""); f.HasPolicy || f.PolicyError != "" {
		t.Errorf("none: %+v", f)
	}
}

func TestUEFIAndEmulatedTPMHaveFirmwareState(t *testing.T) {
	efi := func(elements string) []byte {
		return []byte(strings.Replace(string(libvirttest.WithOS(libvirttest.DomainXML("", ""), elements)), "<os>", "<os firmware='efi'>", 1))
	}
	const flash = "<loader readonly='yes' type='pflash'>/code</loader>"
	for name, tt := range map[string]struct {
		xml  []byte
		want bool
	}{
		"BIOS":               {libvirttest.DomainXML("", ""), false},
		"selected firmware":  {efi(""), true},
		"secure boot":        {efi("<loader secure='yes'/>"), true},
		"stateless":          {efi("<loader stateless='yes'/>"), false},
		"loader only":        {libvirttest.WithOS(libvirttest.DomainXML("", ""), flash), true},
		"nvram file":         {libvirttest.WithOS(libvirttest.DomainXML("", ""), flash+"<nvram>/vars</nvram>"), true},
		"nvram on a network": {libvirttest.WithOS(libvirttest.DomainXML("", ""), flash+"<nvram type='network'><source protocol='iscsi' name='n'/></nvram>"), false},
		"ROM":                {libvirttest.WithOS(libvirttest.DomainXML("", ""), "<loader type='rom'>/bios</loader>"), false},
		"emulated TPM":       {libvirttest.DomainXML("", "<tpm><backend type='emulator'/></tpm>"), true},
		"the host's TPM":     {libvirttest.DomainXML("", "<tpm><backend type='passthrough'/></tpm>"), false},
	} {
		if facts, err := Facts(tt.xml); err != nil || facts.Needs.FirmwareState != tt.want {
			t.Errorf("%s: got %v, %v", name, facts.Needs.FirmwareState, err)
		}
	}
}
