package fileid

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSharedPlace(t *testing.T) {
	link := filepath.Join(t.TempDir(), "qemu")
	if err := os.Symlink("/nas/libvirt", link); err != nil {
		t.Fatal(err)
	}
	const disk = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
	const diskless = "1 0 0:40 / / rw - nfs4 nas:/roots/h1 rw\n"
	const nas = "2 1 0:40 / /nas rw - nfs4 10.0.0.9:/export rw\n"
	first, found := ParseMounts(disk + nas).SharedPlace(link)
	if !found || first.Point != "/nas" {
		t.Fatalf("a link to the NAS is at %+v, %v", first, found)
	}
	for _, tt := range []struct {
		name, table, path string
		shared, same      bool
	}{
		{"mounted directly, by the server's name", disk + "2 1 0:41 / /defs rw - nfs nas:/export/libvirt rw,addr=10.0.0.9\n", "/defs", true, true},
		{"a bind mount", disk + "2 1 0:41 /libvirt /defs rw - nfs4 10.0.0.9:/export rw\n", "/defs", true, true},
		{"a directory for each host", disk + nas, "/nas/h2/libvirt", true, false},
		{"a cluster file system", disk + "2 1 253:1 / /gfs rw - gfs2 /dev/mapper/a rw\n", "/gfs/x", true, false},
		{"the local disk", disk + nas, "/defs", false, false},
		{"a local disk below the NAS", disk + nas + "3 2 8:2 / /nas/libvirt rw - xfs /dev/sdb rw\n", link, false, false},
		{"a union of local disks", disk + "2 1 0:41 / /defs rw - fuse.mergerfs a:b rw\n", "/defs", false, false},
		{"a diskless host", diskless, "/defs", false, false},
		{"a diskless host in systemd's sandbox", diskless + "2 1 0:40 /defs /defs rw - nfs4 nas:/roots/h1 rw\n", "/defs", false, false},
		{"a diskless host with a link to its server", diskless + nas, link, true, true},
		{"no mount table", "", link, false, false},
	} {
		got, shared := ParseMounts(tt.table).SharedPlace(tt.path)
		if shared != tt.shared || (got.Key == first.Key) != tt.same {
			t.Errorf("%s: %+v, %v; want shared %v, the same place %v", tt.name, got, shared, tt.shared, tt.same)
		}
	}
}

func TestSharedPlaceIsEqualOnlyIfKnown(t *testing.T) {
	for _, tt := range []struct {
		one, other string // the end of a line in the mount table
		same       bool
	}{
		{"nfs4 [fd00::9]:/a rw,addr=fd00::9", "nfs nas:/a rw,addr=fd00::9", true},
		{"nfs4 nas:/a rw,addr=10.0.0.1", "nfs4 nas:/a rw,addr=10.0.0.2", false},
		{"nfs4 self:/a rw,addr=127.0.1.1", "nfs4 self:/a rw,addr=127.0.1.1", false},
		{"cifs //nas/a rw,addr=10.0.0.9", "smb3 //10.0.0.9/a rw,addr=10.0.0.9", true},
		{"cifs //nas/h1 rw,addr=10.0.0.9", "cifs //nas/h2 rw,addr=10.0.0.9", false},
		{"fuse.glusterfs g:a rw", "fuse.glusterfs g:/a rw", true},
		{"fuse.glusterfs g:h1 rw", "fuse.glusterfs g:h2 rw", false},
		{"fuse.glusterfs localhost:a rw", "fuse.glusterfs localhost:a rw", false},
		{"ceph 10.0.0.9:6789:/a rw", "ceph 10.0.0.9:6789:/a rw", true},
		{"ceph 10.0.0.9:/ rw,mds_namespace=h1", "ceph 10.0.0.9:/ rw,mds_namespace=h2", false},
		{"ceph h1@f00d.fs=/a rw", "ceph h2@f00d.fs=/a rw", true},
		{"ceph u@f00d.fs=/h1 rw", "ceph u@f00d.fs=/h2 rw", false},
		{"fuse.ceph-fuse ceph-fuse rw", "fuse.ceph-fuse ceph-fuse rw", false},
		{"virtiofs data rw", "virtiofs data rw", false},
		{"gfs2 /dev/sdb rw", "gfs2 /dev/sdb rw", false},
	} {
		key := func(mount string) string {
			place, shared := ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:41 / /defs rw - " + mount).SharedPlace("/defs/x")
			if !shared {
				t.Errorf("%s is not shared", mount)
			}
			return place.Key
		}
		if one, other := key(tt.one), key(tt.other); (one != "" && one == other) != tt.same {
			t.Errorf("%+v: the keys are %q and %q", tt, one, other)
		}
	}
}
