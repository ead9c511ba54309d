package libvirttest

import (
	"os"
	"path/filepath"
	"testing"

	lv "github.com/digitalocean/go-libvirt"
)

// CapabilitiesXML is a shortened answer of a real libvirtd.
const CapabilitiesXML = `<capabilities><host/><guest><os_type>hvm</os_type><arch name='x86_64'><emulator>/usr/bin/qemu-system-x86_64</emulator>
  <machine maxCpus='255'>pc-i440fx-7.2</machine><machine canonical='pc-i440fx-7.2' maxCpus='255'>pc</machine>
  <machine canonical='pc-q35-7.2' maxCpus='288'>q35</machine><domain type='qemu'/>
  <domain type='kvm'><emulator>/usr/bin/kvm</emulator><machine>microvm</machine></domain></arch></guest></capabilities>`

// DomainCapabilitiesXML is a shortened answer of a real libvirtd.
const DomainCapabilitiesXML = `<domainCapabilities><path>/usr/bin/kvm</path><domain>kvm</domain><arch>x86_64</arch><cpu><mode name='host-passthrough' supported='yes'/>
  <mode name='custom' supported='yes'><model usable='yes'>qemu64</model><model usable='no'>Skylake-Server</model><model usable='unknown'>Haswell</model></mode>
  </cpu></domainCapabilities>`

// NewFakeWithCapabilities returns a fake with capabilities and one active network, and the root of a
// sysfs with network devices.
func NewFakeWithCapabilities(t *testing.T) (f *Fake, sys string) {
	t.Helper()
	f = NewFake(t)
	f.More = map[uint32]func([]byte) []byte{
		ProcCapabilities:       func([]byte) []byte { return PutString(nil, CapabilitiesXML) },
		ProcDomainCapabilities: func([]byte) []byte { return PutString(nil, DomainCapabilitiesXML) },
		ProcNetworks: func(args []byte) []byte {
			if args[7] != byte(lv.ConnectListNetworksActive|lv.ConnectListNetworksInactive) {
				t.Errorf("networks are listed with flags %v", args[4:])
			}
			return Put32(append(PutString(Put32(nil, 1), "lan"), make([]byte, 16)...), 1)
		},
	}
	sys = t.TempDir()
	for _, file := range []string{
		"br0/bridge/x", "br0/ifindex", "eth0/device/x", "eth0/ifindex", "vnet3/tun_flags", "vnet3/ifindex", "vethab/x",
	} {
		path := filepath.Join(sys, "class/net", file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return f, sys
}
