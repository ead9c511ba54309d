package vmneeds

import (
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func servedDisk(protocol, name, hosts string) string {
	return "<disk type='network'><driver name='qemu' type='raw'/><source protocol='" + protocol + "' name='" + name + "'>" + hosts + "</source><target dev='vda' bus='virtio'/></disk>"
}

func TestEndpointsOnTheOwnHostAreNeeds(t *testing.T) {
	proc := libvirttest.WriteTree(t, map[string]string{"sys/kernel/hostname": "kvm-01\n"})
	_, c := fakeHost(t, func(o *libvirt.Options) { o.ProcRoot = proc })
	const local, own, remote = "<host name='localhost'/>", "<host name='kvm-01'/>", "<host name='nas.example'/>"
	const reconnect = "<reconnect enabled='yes' timeout='1'/>"
	for _, tt := range []struct{ device, want string }{
		{servedDisk("nbd", "", local), "local-export localhost:10809"},
		{servedDisk("nbd", "a", "<host name='::1' port='77'/>"), "address ::1 tcp/77"},
		{servedDisk("nbd", "", own), "address kvm-01 tcp/10809"},
		{servedDisk("nbd", "", remote), ""},
		{servedDisk("rbd", "p/a", own+remote), ""},
		{servedDisk("gluster", "v/a", own+local), "address localhost tcp/24007"},
		{"<disk type='file'><source file='/a'/><backingStore type='network'><source protocol='http' name='b'>" + local + "</source></backingStore></disk>", "address localhost tcp/80; disk /a"},
		{"<disk type='vhostuser'><source type='unix' path='/run/a'>" + reconnect + "</source></disk>", "file /run/a socket"},
		{"<hostdev mode='subsystem' type='scsi'><source protocol='iscsi' name='iqn/1'>" + local + "</source></hostdev>", "address localhost tcp/3260"},
		{"<serial type='tcp'><source mode='connect' host='127.0.0.1' service='77'/></serial>", "address 127.0.0.1 tcp/77"},
		{"<serial type='tcp'><source mode='connect' host='127.0.0.1' service='77'>" + reconnect + "</source></serial>", ""},
		{"<serial type='tcp'><source mode='bind' host='kvm-01' service='77'/></serial>", ""},
		{"<serial type='udp'><source mode='bind' host='kvm-01' service='77'/></serial>", "address kvm-01"},
		{"<rng><backend model='egd' type='tcp'><source mode='connect' host='localhost' service='77'/></backend></rng>", "address localhost tcp/77"},
		{"<interface type='client'><source address='127.0.0.1' port='77'/></interface>", "address 127.0.0.1 tcp/77"},
		{"<interface type='server'><source address='0.0.0.0' port='77'/></interface>", ""},
		{"<interface type='server'><source address='kvm-01' port='77'/></interface>", "address kvm-01"},
		{"<interface type='udp'><source address='127.0.0.1' port='77'><local address='kvm-01' port='78'/></source></interface>", "address 127.0.0.1 udp/77; address kvm-01"},
	} {
		if got := strings.Join(listNeeds(t, Needs{Client: c, Files: fileTable{}}, libvirttest.DomainXML("", tt.device)), "; "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.device, got, tt.want)
		}
	}

	var pool libvirtxml.StoragePool
	if err := pool.Unmarshal("<pool type='netfs'><source>" + own + "<format type='nfs'/></source></pool>"); err != nil {
		t.Fatal(err)
	}
	l := needList{Client: c}
	l.poolServers(&pool)
	if err := l.addHostLocalAddresses(); err != nil || !slices.Equal(l.all, []haven.Need{{Kind: NeedAddress, Name: "kvm-01", Value: "tcp/2049"}}) {
		t.Errorf("a pool that the host serves needs %v, %v", l.all, err)
	}
}

func TestOtherHostMustHaveTheAddressAndItsServer(t *testing.T) {
	proc := libvirttest.WriteTree(t, map[string]string{"sys/kernel/hostname": "kvm-02\n", "net/tcp": "0: 00000000:2A39 00000000:0000 0A\n"})
	_, c := fakeHost(t, func(o *libvirt.Options) { o.ProcRoot = proc })
	n := Needs{Client: c}
	for _, tt := range []struct {
		kind        haven.NeedKind
		name, value string
		met         haven.Tri
		text        string
	}{
		{NeedAddress, "localhost", "tcp/10809", haven.Yes, ""},
		{NeedAddress, "localhost", "tcp/3300,6789", haven.No, "nothing listens on TCP port 3300 or 6789"},
		{NeedAddress, "kvm-01", "tcp/10809", haven.No, "belongs to the VM's host"},
		{NeedAddress, "localhost", "udp/77", haven.Unknown, "cannot check"},
		{NeedLocalExport, "localhost:10809", "", haven.No, "may serve another disk"},
	} {
		need := haven.Need{Kind: tt.kind, Name: tt.name, Value: tt.value}
		wantCheck(t, n.check(t.Context(), need, false), tt.met, tt.text)
		wantCheck(t, n.check(t.Context(), need, true), haven.Yes, "")
		if need.HoldsData() != (tt.kind == NeedLocalExport) {
			t.Errorf("%v: HoldsData() = %v", need, need.HoldsData())
		}
	}
}
