package libvirt

import (
	"os"
	"path/filepath"
	"testing"

	lv "github.com/digitalocean/go-libvirt"
)

// capabilitiesXML is a shortened answer of a real libvirtd.
const capabilitiesXML = `<capabilities><host/><guest><os_type>hvm</os_type><arch name='x86_64'><emulator>/usr/bin/qemu-system-x86_64</emulator>
  <machine maxCpus='255'>pc-i440fx-7.2</machine><machine canonical='pc-i440fx-7.2' maxCpus='255'>pc</machine>
  <machine canonical='pc-q35-7.2' maxCpus='288'>q35</machine><domain type='qemu'/>
  <domain type='kvm'><emulator>/usr/bin/kvm</emulator><machine>microvm</machine></domain></arch></guest></capabilities>`

const domainCapabilitiesXML = `<domainCapabilities><path>/usr/bin/kvm</path><domain>kvm</domain><arch>x86_64</arch><cpu><mode name='host-passthrough' supported='yes'/>
  <mode name='custom' supported='yes'><model usable='yes'>qemu64</model><model usable='no'>Skylake-Server</model><model usable='unknown'>Haswell</model></mode>
  </cpu></domainCapabilities>`

// fakeWithCapabilities returns a fake with one active network, and a client on a host with network devices.
func fakeWithCapabilities(t *testing.T) (*fakeLibvirtd, *Client) {
	t.Helper()
	f := newFake(t)
	f.more = map[uint32]func([]byte) []byte{
		procCapabilities:       func([]byte) []byte { return putString(nil, capabilitiesXML) },
		procDomainCapabilities: func([]byte) []byte { return putString(nil, domainCapabilitiesXML) },
		procNetworks: func(args []byte) []byte {
			if args[7] != byte(lv.ConnectListNetworksActive|lv.ConnectListNetworksInactive) {
				t.Errorf("networks are listed with flags %v", args[4:])
			}
			return put32(append(putString(put32(nil, 1), "lan"), make([]byte, 16)...), 1)
		},
	}
	sys := t.TempDir()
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
	c := New(Options{Socket: f.socket, Host: "h1", Boot: "b1", SysRoot: sys})
	t.Cleanup(c.Close)
	return f, c
}
