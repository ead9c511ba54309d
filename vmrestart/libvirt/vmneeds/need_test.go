package vmneeds

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// Identities in the format of package fileid.
const (
	idOnNFS      = "f1:nfs4:1:::"
	otherIDOnNFS = "f1:nfs4:2:::"
	localID      = "f1:local:7:::"
)

const (
	procLookupByName = 23
	procPoolByName   = 84
	procPoolXML      = 88
	procSecretByUUID = 141
)

// fileTable maps paths to an identity, an error, or a function that answers. Other paths do not exist.
type fileTable map[string]any

func (f fileTable) Identify(ctx context.Context, path string) (string, error) {
	switch v := f[path].(type) {
	case string:
		return v, nil
	case error:
		return "", v
	case func(context.Context) (string, error):
		return v(ctx)
	}
	return "", fs.ErrNotExist
}

// fakeHost returns a fake libvirtd with capabilities, and its client.
func fakeHost(t *testing.T, changes ...func(*libvirt.Options)) (*libvirttest.Fake, *libvirt.Client) {
	t.Helper()
	f, sys := libvirttest.NewFakeWithCapabilities(t)
	o := libvirt.Options{Socket: f.Socket, Host: "h1", Boot: "b1", SysRoot: sys}
	for _, change := range changes {
		change(&o)
	}
	c := libvirt.New(o)
	t.Cleanup(c.Close)
	return f, c
}

// wantCheck asserts a result, and a part of its problem or remedy.
func wantCheck(t *testing.T, got haven.NeedCheck, met haven.Tri, text string) {
	t.Helper()
	explained := got.Problem != "" && got.Fix != ""
	if got.Met != met || explained == (met == haven.Yes) || !strings.Contains(got.Problem+": "+got.Fix, text) {
		t.Errorf("got %+v, want %v with %q", got, met, text)
	}
}

// listNeeds returns a definition's needs as text, without the two that every VM has.
func listNeeds(t *testing.T, n Needs, xml []byte) []string {
	t.Helper()
	needs, err := n.Of(t.Context(), xml)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, need := range needs {
		if need.Kind != NeedName && need.Kind != NeedEmulator {
			lines = append(lines, strings.TrimSpace(fmt.Sprint(need.Kind, " ", need.Name, " ", need.Value)))
		}
	}
	return lines
}

func TestNeedsAreListedFromTheDefinition(t *testing.T) {
	files := fileTable{"/srv/a": idOnNFS, "/srv/b": otherIDOnNFS, "/local": localID, "/private": fs.ErrPermission}
	_, c := fakeHost(t)
	for name, tt := range map[string]struct {
		xml  []byte
		want []string
	}{
		"nothing": {libvirttest.DomainXML("", "<disk type='file' device='cdrom'><target dev='hdc'/></disk><serial type='pty'/>"), nil},
		"sorted, once each": {
			libvirttest.DomainXML("", libvirttest.CDROM("/local")+libvirttest.FileDisk("/srv/b", "raw", "")+libvirttest.FileDisk("/srv/a", "raw", "")+libvirttest.FileDisk("/srv/b", "raw", "")),
			[]string{"disk /srv/a " + idOnNFS, "disk /srv/b " + otherIDOnNFS, "medium /local " + localID},
		},
		"no identity": {libvirttest.DomainXML("", libvirttest.FileDisk("/gone", "raw", "startupPolicy='optional'")+libvirttest.FileDisk("/private", "raw", "")), []string{"disk /private", "optional-disk /gone"}},
		"layers": {
			libvirttest.DomainXML("", `<disk type='file'><source file='/srv/a'><dataStore type='block'><source dev='/local'/></dataStore></source>
  <backingStore type='network'><source protocol='rbd' name='p/i'><config file='/etc/c.conf'/><auth username='u'><secret type='ceph' usage='u'/></auth></source>
  <backingStore type='file'><source file='/srv/b'><encryption format='luks'><secret type='passphrase' uuid='AB'/></encryption></source><backingStore/></backingStore></backingStore></disk>`),
			[]string{"disk /local " + localID, "disk /srv/a " + idOnNFS, "disk /srv/b " + otherIDOnNFS, "file /etc/c.conf file", "secret ab volume", "secret ceph:u"},
		},
		"boot files": {
			libvirttest.WithOS(libvirttest.DomainXML("", ""), "<kernel>/k</kernel><initrd>/i</initrd><dtb>/d</dtb><acpi><table type='slic'>/s</table></acpi><loader type='rom'>/r</loader>"),
			[]string{"file /d boot file", "file /i boot file", "file /k boot file", "file /r boot file", "file /s boot file"},
		},
		"devices": {
			libvirttest.DomainXML("", `<filesystem type='mount'><driver type='virtiofs'/><binary path='/opt/fsd'/><source dir='/srv/a'/></filesystem>
  <tpm><backend type='emulator'><encryption secret='cd'/></backend></tpm><vsock model='virtio'/>
  <channel type='unix'><source mode='bind' path='/var/lib/libvirt/qemu/channel/target/domain-3-guest/agent'/></channel>
  <serial type='unix'><source mode='connect' path='/run/later'><reconnect enabled='yes' timeout='1'/></source></serial>
  <graphics type='vnc'><listen type='socket' socket='/run/vnc/guest'/></graphics>`),
			[]string{"directory /srv/a " + idOnNFS, "file /dev/vhost-vsock device", "file /opt/fsd program", "file /run/vnc directory", "secret cd vtpm"},
		},
		"interfaces": {
			libvirttest.DomainXML("", `<interface type='network'><source network='lan' portgroup='red'/><target dev='tap7'/><filterref filter='clean'/></interface>
  <interface type='direct'><source dev='eth1'/></interface><interface type='ethernet'><target dev='tap8' managed='no'/></interface>
  <interface type='vhostuser'><source type='unix' path='/run/ovs/a' mode='client'/></interface>
  <interface type='vhostuser'><source type='unix' path='/run/qemu/b' mode='server'/></interface>`),
			[]string{"file /run/ovs/a socket", "file /run/qemu directory", "interface eth1", "interface tap8", "network lan red", "nwfilter clean"},
		},
		"huge pages": {libvirttest.DomainXML("<memoryBacking><hugepages/></memoryBacking>", ""), []string{"hugepages 0 kib=16384"}},
		"huge pages by node": {
			libvirttest.DomainXML(`<memoryBacking><hugepages><page size='2' unit='M'/><page size='1' unit='G' nodeset='0-2,^1'/></hugepages></memoryBacking>
  <cpu><numa><cell id='0' memory='1' unit='GiB'/><cell id='1' memory='4096'/><cell id='2' memory='1' unit='GiB'/></numa></cpu>`, ""),
			[]string{"hugepages 1048576 kib=2097152", "hugepages 2048 kib=4096"},
		},
		"the host's CPU": {libvirttest.DomainXML("<cpu mode='host-passthrough'><feature policy='require' name='vmx'/></cpu>", ""), nil},
		"a CPU feature": {
			libvirttest.DomainXML("<cpu mode='host-model'><feature name='vmx'/><feature policy='disable' name='hle'/></cpu>", ""),
			[]string{"cpu arch=x86_64&machine=pc&type=qemu check=partial&require=vmx"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := listNeeds(t, Needs{Client: c, Files: files}, tt.xml); !slices.Equal(got, tt.want) {
				t.Errorf("got  %q\nwant %q", got, tt.want)
			}
		})
	}
}

func TestNeedsOfAnActiveVMIncludeItsLiveFiles(t *testing.T) {
	f, c := fakeHost(t)
	d := libvirttest.Running(1)
	d.XML = string(libvirttest.WithOS(libvirttest.DomainXML("", strings.Replace(libvirttest.FileDisk("/srv/a", "qcow2", ""), "</disk>",
		"<backingStore type='file'><source file='/base'/><backingStore/></backingStore></disk>", 1)),
		"<loader readonly='yes' type='pflash'>/code</loader><nvram template='/vars'>/state</nvram>"))
	f.Domains = append(f.Domains, d)
	n := Needs{Client: c, Files: fileTable{"/srv/a": idOnNFS, "/base": localID, "/code": idOnNFS, "/vars": idOnNFS}}
	xml := strings.Replace(string(libvirttest.DomainXML("", libvirttest.FileDisk("/srv/a", "qcow2", ""))), "<os>", "<os firmware='efi'>", 1)
	want := []string{"disk /base " + localID, "disk /srv/a " + idOnNFS, "firmware /code", "firmware /vars"}
	if got := listNeeds(t, n, []byte(xml)); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestNeedsOfFailsWithoutAnswers(t *testing.T) {
	f, c := fakeHost(t)
	xml := libvirttest.DomainXML("", libvirttest.FileDisk("/srv/a", "raw", ""))
	n := Needs{Client: c, Files: fileTable{"/srv/a": context.DeadlineExceeded}}
	if needs, err := n.Of(t.Context(), xml); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("hung storage: %v, %v", needs, err)
	}
	n.SharedPaths = []string{"/srv"}
	if got := listNeeds(t, n, xml); !slices.Equal(got, []string{"disk /srv/a"}) {
		t.Errorf("below a shared path: %q", got)
	}
	f.Stop()
	if needs, err := n.Of(t.Context(), xml); !errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("without libvirt: %v, %v", needs, err)
	}
}

func TestPathCheckComparesFileIdentities(t *testing.T) {
	n := Needs{
		Files:       fileTable{"/nfs": idOnNFS, "/local": localID, "/private": fs.ErrPermission, "/hung": context.DeadlineExceeded, "/p.in": "none", "/p.out": "none"},
		SharedPaths: []string{"/dev/vg0/"},
	}
	for _, tt := range []struct {
		kind        haven.NeedKind
		path, value string
		home        bool
		met         haven.Tri
		text        string
	}{
		{haven.NeedDisk, "/nfs", idOnNFS, false, haven.Yes, ""},
		{haven.NeedDisk, "/nfs", otherIDOnNFS, false, haven.No, "is not the one"},
		{haven.NeedDisk, "/nfs", otherIDOnNFS, true, haven.Yes, ""},
		{haven.NeedDisk, "/nfs", "", false, haven.No, "on the VM's host it is missing"},
		{haven.NeedDisk, "/local", localID, false, haven.No, "move it to shared storage"},
		{haven.NeedDisk, "/local", localID, true, haven.Yes, ""},
		{haven.NeedDisk, "/local", idOnNFS, true, haven.No, "mount or connect"},
		{haven.NeedDisk, "/gone", localID, true, haven.No, "does not exist"},
		{haven.NeedDisk, "/private", idOnNFS, false, haven.No, "root_squash"},
		{haven.NeedDisk, "/private", "", true, haven.Yes, ""},
		{haven.NeedDisk, "/hung", idOnNFS, true, haven.Unknown, "cannot check disk /hung"},
		{haven.NeedDisk, "/dev/vg0/lv", "", false, haven.Yes, ""},
		{haven.NeedDisk, "/dev/vg01/lv", "", false, haven.No, "add /dev/vg01 to restart.shared_paths, but Haven then cannot notice a stale replica"},
		{haven.NeedDisk, "/gone", idOnNFS, false, haven.No, "restore it, or mount its storage"},
		{haven.NeedDisk, "/dev/vg0/../sda", "", false, haven.No, "does not exist"},
		{NeedOptionalDisk, "/gone", idOnNFS, false, haven.Yes, ""},
		{NeedOptionalDisk, "/local", "", false, haven.No, "may not be the one"},
		{haven.NeedMedium, "/gone", localID, false, haven.No, "virsh change-media"},
		{NeedDirectory, "/local", localID, false, haven.No, "directory /local is not the one"},
		{NeedFile, "/local", useBoot, false, haven.Yes, ""},
		{NeedFile, "/p", usePipe, false, haven.Yes, ""},
		{NeedFile, "/it's", useDirectory, false, haven.No, `mkdir -p '/it'\''s'`},
		{NeedFile, "/hung", useBoot, false, haven.Unknown, "cannot check"},
		{NeedEmulator, "type=kvm", "future=1", false, haven.Unknown, "same version"},
		{"future", "x", "", false, haven.Unknown, "same version"},
	} {
		t.Run(fmt.Sprint(tt.kind, tt.path), func(t *testing.T) {
			wantCheck(t, n.Check(t.Context(), []haven.Need{{Kind: tt.kind, Name: tt.path, Value: tt.value}}, tt.home)[0], tt.met, tt.text)
		})
	}
}

func TestHungPathsDoNotBlockOtherChecks(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := Needs{Files: fileTable{
		"/hung": func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() },
		"/last": func(context.Context) (string, error) { cancel(); return idOnNFS, nil },
	}}
	needs := slices.Repeat([]haven.Need{{Kind: haven.NeedDisk, Name: "/hung"}}, checksAtOnce-1)
	results := n.Check(ctx, append(needs, haven.Need{Kind: haven.NeedDisk, Name: "/last", Value: idOnNFS}), false)
	for _, r := range results[:len(needs)] {
		wantCheck(t, r, haven.Unknown, "/hung")
	}
	wantCheck(t, results[len(needs)], haven.Yes, "")
}

func TestLibvirtErrorsInACheckAreClassified(t *testing.T) {
	need := []haven.Need{{Kind: NeedSecret, Name: string(libvirttest.VMNumber(1)), Value: "volume"}}
	for _, tt := range []struct {
		code    lv.ErrorNumber
		message string
		met     haven.Tri
		text    string
	}{
		{lv.ErrNoSecret, "Secret not found", haven.No, "virsh secret-define"},
		{lv.ErrNoSupport, "this function is not supported", haven.No, "no secret driver"},
		{lv.ErrSystemError, "Failed to connect socket to '/run/libvirt/virtsecretd-sock'", haven.No, "virtsecretd.socket"},
		{lv.ErrInternalError, "client socket is closed", haven.Unknown, "cannot check"},
	} {
		f, c := fakeHost(t)
		f.Fail(procSecretByUUID, tt.code, tt.message)
		wantCheck(t, Needs{Client: c}.Check(t.Context(), need, false)[0], tt.met, tt.text)
	}
}

// withPool makes a host whose libvirt has one storage pool, and no list of its volumes.
func withPool(t *testing.T, kind, source string, active uint32, files fileTable, changes ...func(*libvirt.Options)) (*libvirttest.Fake, Needs) {
	t.Helper()
	f, c := fakeHost(t, changes...)
	f.More[procPoolByName] = func([]byte) []byte { return append(libvirttest.PutString(nil, "p"), make([]byte, 16)...) }
	f.More[libvirttest.ProcPoolIsActive] = func([]byte) []byte { return libvirttest.Put32(nil, active) }
	f.More[procPoolXML] = func([]byte) []byte {
		return libvirttest.PutString(nil, "<pool type='"+kind+"'><name>p</name><source>"+source+"</source><target><path>/p</path></target></pool>")
	}
	const procVolumeByName = 95
	f.Fail(procVolumeByName, lv.ErrNoStorageVol, "no such volume")
	f.Fail(procSecretByUUID, lv.ErrNoSecret, "no such secret")
	return f, Needs{Client: c, Files: files}
}

func TestVolumeCheckComparesPoolSources(t *testing.T) {
	const nas, ceph = "<host name='nas'/><dir path='/vm'/>", "<name>vms</name><host name='a'/><host name='b'/>"
	auth := "<auth type='ceph' username='u'><secret uuid='" + string(libvirttest.VMNumber(1)) + "'/></auth>"
	for name, tt := range map[string]struct {
		kind, home, target string
		active             uint32
		file               any
		met                haven.Tri
		text               string
	}{
		"same export, inactive":     {"netfs", nas, nas, 0, nil, haven.Yes, ""},
		"same export, file deleted": {"netfs", nas, nas, 1, nil, haven.No, "does not exist"},
		"same export, unmounted":    {"netfs", nas, nas, 1, localID, haven.No, "is local here"},
		"server by another name":    {"netfs", nas, "<host name='10.0.0.1'/><dir path='/vm'/>", 1, idOnNFS, haven.Yes, ""},
		"other export":              {"netfs", nas, "<host name='nas'/><dir path='/old'/>", 0, nil, haven.No, "pool-start p"},
		"each host its own server":  {"netfs", "<host name='localhost'/>", "<host name='localhost'/>", 0, nil, haven.No, "not active"},
		"local directory":           {"dir", "", "", 1, localID, haven.No, "is local here"},
		"inactive logical volume":   {"logical", "<name>vg</name>", "<name>vg</name>", 1, nil, haven.No, "restart.shared_paths"},
		"a monitor in common":       {"rbd", ceph, "<name>vms</name><host name='b'/>", 1, nil, haven.Yes, ""},
		"other Ceph cluster":        {"rbd", ceph, "<name>vms</name><host name='c'/>", 1, nil, haven.No, "same source"},
		"the pool's secret":         {"rbd", ceph, ceph + auth, 0, nil, haven.No, "secret"},
	} {
		t.Run(name, func(t *testing.T) {
			_, home := withPool(t, tt.kind, tt.home, 1, fileTable{"/p/v": idOnNFS})
			_, target := withPool(t, tt.kind, tt.target, tt.active, fileTable{"/p/v": tt.file})
			needs, err := home.Of(t.Context(), libvirttest.DomainXML("", libvirttest.VolumeDisk("p", "v")))
			if err != nil {
				t.Fatal(err)
			}
			needs = slices.DeleteFunc(needs, func(n haven.Need) bool { return n.Kind != NeedVolume })
			wantCheck(t, target.Check(t.Context(), needs, false)[0], tt.met, tt.text)
			wantCheck(t, home.Check(t.Context(), needs, true)[0], haven.Yes, "")
		})
	}
}

func TestInactivePoolWithTheSameSourceMeetsTheNeed(t *testing.T) {
	host := func(server string, active uint32, file any) Needs {
		source := "<host name='" + server + "'/><dir path='/vm'/>"
		etc := libvirttest.WriteTree(t, map[string]string{
			"storage/p.xml": "<pool type='netfs'><name>p</name><source>" + source + "</source><target><path>/p</path></target></pool>",
		})
		_, n := withPool(t, "netfs", source, active, fileTable{"/p/v": file}, func(o *libvirt.Options) { o.ConfigDir = etc + "/qemu" })
		return n
	}
	needs, err := host("nas", 1, idOnNFS).Of(t.Context(), libvirttest.DomainXML("", libvirttest.FileDisk("/p/v", "raw", "")))
	if err != nil {
		t.Fatal(err)
	}
	check := func(n Needs) haven.NeedCheck { return n.Check(t.Context(), needs[:1], false)[0] }
	wantCheck(t, check(host("nas", 1, idOnNFS)), haven.Yes, "")
	wantCheck(t, check(host("nas", 0, nil)), haven.Yes, "")
	wantCheck(t, check(host("nas", 1, nil)), haven.No, "does not exist")
	wantCheck(t, check(host("nas", 0, localID)), haven.No, "is local here")
	wantCheck(t, check(host("other", 0, nil)), haven.No, "does not exist")
}

// A hung pool costs libvirtd one worker, and does not hold up other checks (P8).
func TestCheckLeavesHungPoolAlone(t *testing.T) {
	f, n := withPool(t, "dir", "", 1, nil)
	f.Fail(procLookupByName, lv.ErrNoDomain, "no such domain")
	entered, _ := f.Hang(procPoolByName)
	volume := haven.Need{Kind: NeedVolume, Name: "p/v"}
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-entered; cancel() }()
	wantCheck(t, n.Check(ctx, []haven.Need{volume}, false)[0], haven.Unknown, "storage pool p")

	results := n.Check(t.Context(), []haven.Need{volume, {Kind: NeedName, Name: "guest", Value: string(libvirttest.VMNumber(1))}}, false)
	wantCheck(t, results[0], haven.Unknown, "earlier query")
	wantCheck(t, results[1], haven.Yes, "")
	if calls := f.Count(procPoolByName); calls != 1 {
		t.Errorf("the hung pool got %d calls", calls)
	}
}

func TestEmulatorCheckUsesCachedCapabilities(t *testing.T) {
	f, c := fakeHost(t)
	f.More[libvirttest.ProcDomainCapabilities] = func([]byte) []byte {
		return libvirttest.PutString(nil, `<domainCapabilities><vcpu max='8'/><devices><tpm supported='no'/>
  <graphics supported='yes'><enum name='type'><value>vnc</value></enum></graphics></devices></domainCapabilities>`)
	}
	check := func(value string) haven.NeedCheck {
		return Needs{Client: c}.Check(t.Context(), []haven.Need{{Kind: NeedEmulator, Name: "type=kvm", Value: value}}, false)[0]
	}
	wantCheck(t, check("graphics=vnc&vcpus=8&video=unreported"), haven.Yes, "")
	calls := f.Count(libvirttest.ProcDomainCapabilities)
	wantCheck(t, check("graphics=vnc"), haven.Yes, "")
	if more := f.Count(libvirttest.ProcDomainCapabilities) - calls; more != 0 {
		t.Errorf("%d more calls despite the cache", more)
	}
	wantCheck(t, check("graphics=spice&vcpus=9"), haven.No, "spice graphics, 9 vCPUs")
	wantCheck(t, check("tpm-backend=emulator"), haven.No, "install swtpm")
}

func TestMissingBlockDriverIsReported(t *testing.T) {
	prefix := libvirttest.WriteTree(t, map[string]string{"lib64/qemu-kvm/block-rbd.so": ""})
	qemu := prefix + "/libexec/qemu-kvm"
	_, c := fakeHost(t)
	n := Needs{Client: c, Files: fileTable{qemu: localID}}
	xml := libvirttest.DomainXML("", "<emulator>"+qemu+"</emulator><disk type='network'><source protocol='rbd' name='a'/></disk><disk type='network'><source protocol='nbd'/></disk>")
	if got := listNeeds(t, n, xml); !slices.Equal(got, []string{"block-driver rbd " + qemu}) {
		t.Errorf("got %q", got)
	}
	results := n.Check(t.Context(), []haven.Need{{Kind: NeedBlockDriver, Name: "rbd", Value: qemu}, {Kind: NeedBlockDriver, Name: "curl", Value: qemu}}, false)
	wantCheck(t, results[0], haven.Yes, "")
	wantCheck(t, results[1], haven.No, "qemu-block-extra")
}

func TestHugePagesMustBeFreeAndMounted(t *testing.T) {
	const small, large = "kernel/mm/hugepages/hugepages-2048kB/", "kernel/mm/hugepages/hugepages-1048576kB/"
	root := libvirttest.WriteTree(t, map[string]string{
		"meminfo": "MemTotal: 1 kB\nHugepagesize:       2048 kB\n", "mounts": "hugetlbfs /dev/hugepages hugetlbfs rw,relatime,pagesize=2M 0 0\n",
		small + "nr_hugepages": "20\n", small + "free_hugepages": "10\n", small + "resv_hugepages": "2\n", large + "free_hugepages": "1\n",
	})
	c := libvirt.New(libvirt.Options{ProcRoot: root, SysRoot: root})
	defer c.Close()
	check := func(size, value string, home bool) haven.NeedCheck {
		return Needs{Client: c}.Check(t.Context(), []haven.Need{{Kind: NeedHugePages, Name: size, Value: value}}, home)[0]
	}
	wantCheck(t, check("0", "kib=16384", false), haven.Yes, "")
	wantCheck(t, check("2048", "kib=16385", false), haven.No, "8 huge pages of 2048 KiB are free, and the VM needs 9")
	wantCheck(t, check("2048", "kib=40960", true), haven.Yes, "")
	wantCheck(t, check("1048576", "kib=1048576", false), haven.No, "no hugetlbfs")
	wantCheck(t, check("1048576", "kib=1048576&source=memfd", false), haven.Yes, "")
}

// A pool takes a raw image for qcow2 if its guest has written such a header.
func TestPooledChainEndsAtARawImage(t *testing.T) {
	const procVolumeByPath, procVolumeXML = 97, 99
	backing := map[string]string{
		"/top":   "<path>/mid</path><format type='qcow2'/>",
		"/mid":   "<path>/guest</path><format type='raw'/>",
		"/guest": "<path>/neighbour</path><format type='raw'/>",
	}
	firstString := func(args []byte) string { return string(args[4 : 4+binary.BigEndian.Uint32(args)]) }
	f := libvirttest.NewFake(t)
	f.More = map[uint32]func([]byte) []byte{
		procVolumeByPath: func(args []byte) []byte { return slices.Repeat(libvirttest.PutString(nil, firstString(args)), 3) }, // pool, name, key
		procVolumeXML: func(args []byte) []byte {
			return libvirttest.PutString(nil, "<volume><backingStore>"+backing[firstString(args)]+"</backingStore></volume>")
		},
	}
	c := libvirt.New(libvirt.Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
	t.Cleanup(c.Close)
	got, err := libvirt.QueryStorage(t.Context(), c, "read backing chain", func(l *lv.Libvirt) ([]string, error) {
		return backingPaths(l, &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/top"}})
	})
	if err != nil || !slices.Equal(got, []string{"/mid", "/guest"}) {
		t.Errorf("%v, %v", got, err)
	}
}
