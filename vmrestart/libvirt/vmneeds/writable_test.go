package vmneeds

import (
	"cmp"
	"context"
	"os"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// tableOrDisk identifies the paths that its table lacks in the real file system.
type tableOrDisk struct{ fileTable }

func (f tableOrDisk) Identify(ctx context.Context, path string) (string, error) {
	if f.fileTable[path] != nil {
		return f.fileTable.Identify(ctx, path)
	}
	return fileid.Of(path)
}

func TestWritableDisksConflictOnlyOnTheSameData(t *testing.T) {
	dir := libvirttest.WriteTree(t, map[string]string{"a": "", "b": ""})
	if err := os.Symlink(dir+"/a", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	files := fileTable{"/p/v": idOnNFS, "/mnt/v": idOnNFS, "/dev/sdx": "b1:v:x", "/dev/mapper/lun": "b1:v:x", "/dev/drbd9": "none"}
	file := func(path, more string) string {
		return "<disk type='file'><source file='" + path + "'/>" + more + "</disk>"
	}
	block := func(path string) string { return "<disk type='block'><source dev='" + path + "'/></disk>" }
	source := func(protocol, name, host string) string {
		return "<source protocol='" + protocol + "' name='" + name + "'>" + host + "</source>"
	}
	network := func(protocol, name, host string) string {
		return "<disk type='network'>" + source(protocol, name, host) + "</disk>"
	}
	memory := func(model, access, target string) string {
		return "<memory model='" + model + "' access='" + access + "'><source><path>/p/v</path></source><target>" + target + "</target></memory>"
	}
	const dimm = "<memory model='dimm'><source><nodemask>0</nodemask></source></memory>"
	const one, two, base = "<host name='one'/>", "<host name='two'/>", "<backingStore type='file'><source file='/p/v'/></backingStore>"
	const never, oneHost, anyHost = 0, 1, 2
	for name, tt := range map[string]struct {
		a, b         string
		conflict     int
		pool, source string
	}{
		"other mount point":    {a: file("/p/v", ""), b: file("/mnt/v", ""), conflict: anyHost},
		"local file":           {a: file(dir+"/a", ""), b: file(dir+"/a", ""), conflict: oneHost},
		"symbolic link":        {a: file(dir+"/a", ""), b: file(dir+"/link", ""), conflict: oneHost},
		"common backing file":  {a: file(dir+"/a", base), b: file(dir+"/b", base), conflict: never},
		"read-only":            {a: file("/p/v", ""), b: file("/p/v", "<readonly/>"), conflict: never},
		"CD":                   {a: libvirttest.CDROM("/p/v"), b: libvirttest.CDROM("/p/v"), conflict: never},
		"transient disk":       {a: file("/p/v", "<transient/>"), b: file("/p/v", ""), conflict: never},
		"shareable":            {a: file("/p/v", "<shareable/>"), b: file("/p/v", "<shareable/>"), conflict: never},
		"shareable for one":    {a: file("/p/v", "<shareable/>"), b: file("/p/v", ""), conflict: anyHost},
		"NVDIMM":               {a: memory("nvdimm", "shared", ""), b: memory("nvdimm", "shared", ""), conflict: anyHost},
		"virtio-pmem and disk": {a: memory("virtio-pmem", "shared", ""), b: file("/mnt/v", ""), conflict: anyHost},
		"private NVDIMM":       {a: memory("nvdimm", "private", ""), b: file("/p/v", ""), conflict: never},
		"read-only NVDIMM":     {a: memory("nvdimm", "shared", "<readonly/>"), b: file("/p/v", ""), conflict: never},
		"plain memory":         {a: dimm, b: dimm, conflict: never},
		"LUN":                  {a: block("/dev/sdx"), b: block("/dev/mapper/lun"), conflict: anyHost},
		"local device":         {a: block("/dev/null"), b: block("/dev/null"), conflict: oneHost},
		"two local devices":    {a: block("/dev/null"), b: block("/dev/zero"), conflict: never},
		"restart.shared_paths": {a: block("/dev/drbd9"), b: block("/dev/drbd9"), conflict: anyHost},
		"volume":               {a: libvirttest.VolumeDisk("p", "v"), b: file("/mnt/v", ""), conflict: anyHost},
		"RBD":                  {a: network("rbd", "vms/v", one+two), b: network("rbd", "vms/v", two), conflict: anyHost},
		"RBD by ceph.conf":     {a: network("rbd", "vms/v", one), b: network("rbd", "vms/v", ""), conflict: anyHost},
		"other Ceph cluster":   {a: network("rbd", "vms/v", one), b: network("rbd", "vms/v", two), conflict: never},
		"RBD volume":           {libvirttest.VolumeDisk("p", "v"), network("rbd", "vms/v", one), anyHost, "rbd", "<name>vms</name>" + one},
		"other iSCSI portal":   {a: network("iscsi", "iqn.x", one), b: network("iscsi", "iqn.x/0", two), conflict: anyHost},
		"other iSCSI unit":     {a: network("iscsi", "iqn.x/1", one), b: network("iscsi", "iqn.x/2", one), conflict: never},
		"iSCSI volume":         {libvirttest.VolumeDisk("p", "unit:0:0:1"), network("iscsi", "iqn.x/1", one), anyHost, "iscsi-direct", "<device path='iqn.x'/>" + one},
		"iSCSI hostdev":        {a: "<hostdev mode='subsystem' type='scsi'>" + source("iscsi", "iqn.x/1", one) + "</hostdev>", b: network("iscsi", "iqn.x/1", one), conflict: anyHost},
		"NBD on loopback":      {a: network("nbd", "v", "<host name='::1'/>"), b: network("nbd", "v", "<host name='::1'/>"), conflict: oneHost},
		"other NBD port":       {a: network("nbd", "v", one), b: network("nbd", "v", "<host name='one' port='1'/>"), conflict: never},
	} {
		t.Run(name, func(t *testing.T) {
			_, n := withPool(t, cmp.Or(tt.pool, "dir"), tt.source, 1, files)
			n.Files, n.SharedPaths = tableOrDisk{files}, []string{"/dev/drbd9"}
			writers := func(vm haven.VMID, device string) (all []haven.DiskWriter) {
				disks, err := n.WritableDisks(t.Context(), libvirttest.DomainXML("", device))
				if err != nil {
					t.Fatal(err)
				}
				for _, disk := range disks {
					all = append(all, haven.DiskWriter{VM: vm, Disk: disk})
				}
				return all
			}
			a, b := writers("a", tt.a), writers("b", tt.b)
			for host, want := range map[haven.HostID]bool{"h1": tt.conflict >= oneHost, "h2": tt.conflict == anyHost} {
				var x diskid.Index[int]
				x.Set(1, "h1", a, time.Time{})
				got := false
				for _, w := range x.Set(2, host, b, time.Time{}) {
					got = got || len(x.Conflicts(w)) > 0
				}
				if got != want {
					t.Errorf("%v on h1 and %v on %s conflict: %t", a, b, host, got)
				}
			}
		})
	}
}

func TestTransientDisksConflictOnlyUnderOneVMName(t *testing.T) {
	overlay := func(name string) haven.WritableDisk {
		xml := "<domain><name>" + name + "</name><devices><disk type='file'><source file='/p/v'/><transient/></disk></devices></domain>"
		disks, err := Needs{SharedPaths: []string{"/p"}}.WritableDisks(t.Context(), []byte(xml))
		if err != nil || len(disks) != 1 {
			t.Fatalf("WritableDisks() = %v, %v", disks, err)
		}
		return disks[0]
	}
	if got := overlay("web"); got.ID != diskid.Remote("/p/v.TRANSIENT-web") || got.ID == overlay("db").ID {
		t.Errorf("the overlay is %+v", got)
	}
}

func TestUEFIVariablesCountAsADiskUnlessInAFile(t *testing.T) {
	for nvram, want := range map[string]int{
		"<nvram>/p/v</nvram>":                                                     0,
		"<nvram type='file'><source file='/p/v'/></nvram>":                        0,
		"<nvram type='network'><source protocol='iscsi' name='iqn.x/1'/></nvram>": 1,
	} {
		disks, err := Needs{}.WritableDisks(t.Context(), []byte("<domain><os>"+nvram+"</os></domain>"))
		if err != nil || len(disks) != want {
			t.Errorf("%s: %v, %v; want %d disks", nvram, disks, err, want)
		}
	}
}
