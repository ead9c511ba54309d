package diagnose

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/localnet"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

func TestSetupNamesTheServersOfNetworkDisks(t *testing.T) {
	s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{}}
	add := func(owner haven.HostID, protocol, name, server string) *ledger.VM {
		definition, err := new(ledger.Packer).Pack(fmt.Appendf(nil, `<domain><devices><disk type='network' device='disk'>
			<source protocol='%s' name='%s'><host name='%s'/></source></disk></devices></domain>`, protocol, name, server))
		if err != nil {
			t.Fatal(err)
		}
		vm := &ledger.VM{Name: name, Owner: owner, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Definition: definition}
		s.VMs[haven.VMID(name)] = vm
		return vm
	}
	add("h2", "nbd", "db", "10.0.1.1")
	add("h2", "iscsi", "iqn.t/1", "H1.example")
	add("h2", "nbd", "unknown-server", "nas.example")
	add("h2", "rbd", "pool/any-monitor-will-do", "10.0.0.1")
	add("h3", "nbd", "of-another-host", "10.0.0.1")
	add("h2", "nbd", "unprotected", "10.0.0.1").Unprotected = true

	cfg := config.Default(config.ProfileNormal)
	cfg.Hosts = map[haven.HostID]config.Host{"h1": {Address: netip.MustParseAddr("10.0.0.1")}}
	disks := ServedDisks{ViewLedger: func(view func(*ledger.State, ledger.Position)) { view(s, ledger.Position{}) }}
	for _, source := range []string{"the definitions", "the cache"} {
		setup := MountsOnly(fstest.MapFS{}).Setup(cfg, "h2", nil, disks.Of("h2"))
		if got, want := fmt.Sprint(setup.RemoteStorage), "[{ iscsi:iqn.t/1 [10.0.0.1]} { nbd:db [10.0.1.1]}]"; got != want {
			t.Errorf("from %s: got %s, want %s", source, got, want)
		}
	}
}

func TestReadOnlyDisksAndPoolVolumesAreServedDisks(t *testing.T) {
	definition, err := new(ledger.Packer).Pack([]byte(`<domain><devices>
		<disk type='file' device='disk'><source file='/srv/top.img'/>
			<backingStore type='network'><source protocol='nbd' name='base'><host name='a'/></source></backingStore></disk>
		<disk type='network' device='disk'><source protocol='iscsi' name='iqn.t/1'><host name='b'/></source><readonly/></disk>
		<disk type='network' device='cdrom'><source protocol='nbd' name='iso'><host name='c'/></source></disk>
		</devices></domain>`))
	if err != nil {
		t.Fatal(err)
	}
	vm := &ledger.VM{Name: "db", Owner: "h2", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Definition: definition}
	vm.Facts.Needs.Host = []haven.Need{
		{Kind: vmneeds.NeedVolume, Name: "san/unit:0:0:1", Value: "server=d&source=iscsi-direct:iqn.p"},
		{Kind: vmneeds.NeedVolume, Name: "ceph/db", Value: "server=e&source=rbd:vms"},
	}
	vm.Facts.Needs.Backing = []haven.WritableDisk{
		{Name: "nbd:base", ID: diskid.Remote("nbd:base", "a:10809")},
		{Name: "nbd:in-header", ID: diskid.Remote("nbd:in-header", "f:10809")},
	}
	s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{"db": vm}}
	disks := ServedDisks{ViewLedger: func(view func(*ledger.State, ledger.Position)) { view(s, ledger.Position{}) }}
	const want = "[{{iscsi:iqn.t/1 [b] 3260} db} {{nbd:base [a] 10809} db} {{nbd:in-header [f] 10809} db} {{san/unit:0:0:1 [d] 3260} db}]"
	if got := fmt.Sprint(disks.Of("h2")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestManyDisksOfOneServerHideNoOtherServer(t *testing.T) {
	var disks []ServedDisk
	for i := range 2 * maxRemoteStorage {
		disks = append(disks, servedDisk(fmt.Sprint("nbd:", i), "10.0.0.9", "10809"))
	}
	disks = append(disks, servedDisk("nbd:last", "10.0.0.1", "10809"))
	got := MountsOnly(fstest.MapFS{}).servedStorage(config.Default(config.ProfileNormal), localnet.Host{}, disks)
	if len(got) != maxRemoteStorage || got[1].Path != "nbd:last" {
		t.Errorf("got %v", got)
	}
}

func servedDisk(name, server, port string) ServedDisk {
	return ServedDisk{Name: name, Servers: []string{server}, Port: port, VM: "db"}
}

// The test's process stands for QEMU.
func TestServerThatOnlyDNSKnowsIsFoundByItsConnection(t *testing.T) {
	server := must.Value(net.Listen("tcp", "127.0.0.2:0"))(t)
	defer server.Close()
	connection := must.Value(net.Dial("tcp", server.Addr().String()))(t)
	defer connection.Close()
	_, port, _ := net.SplitHostPort(server.Addr().String())

	root := t.TempDir()
	pidFile := filepath.Join(root, "run/libvirt/qemu/db.pid")
	must.NoError(t, os.MkdirAll(filepath.Dir(pidFile), 0o700))
	must.NoError(t, os.WriteFile(pidFile, fmt.Append(nil, os.Getpid()), 0o600))
	must.NoError(t, os.Symlink("/proc", filepath.Join(root, "proc")))

	disks := []ServedDisk{servedDisk("nbd:db", "storage.example", port), servedDisk("nbd:not-connected", "storage.example", "1")}
	got := NewMachine(root).servedStorage(config.Default(config.ProfileNormal), localnet.Host{}, disks)
	if want := "[{ nbd:db [127.0.0.2]}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
