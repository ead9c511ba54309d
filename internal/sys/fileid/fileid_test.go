package fileid

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

func of(t *testing.T, path string) string {
	t.Helper()
	id, err := Of(path)
	must.NoError(t, err)
	return id
}

func TestLocalFiles(t *testing.T) {
	dir := t.TempDir()
	must.NoError(t, errors.Join(os.WriteFile(dir+"/a", nil, 0o600), os.WriteFile(dir+"/b", nil, 0), os.Symlink("a", dir+"/link")))
	a := of(t, dir+"/a")
	must.NoError(t, os.WriteFile(dir+"/a", []byte("written"), 0))
	if of(t, dir+"/link") != a || of(t, dir+"/b") == a {
		t.Error("the identity does not belong to the file alone")
	}
	for _, id := range []string{a, of(t, dir), of(t, os.DevNull), "", "f2:nfs:1:::", "f1:nfs::::", "b1:x:"} {
		if Shared(id) || Same(id, id) {
			t.Errorf("%q passes for shared", id)
		}
	}
	if _, err := Of(dir + "/missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
}

func TestSameFile(t *testing.T) {
	for _, tc := range []struct {
		name, a, b string // type:inode:birth:generation:handle
		same       bool
	}{
		{"two NFS clients", "nfs4:7::g:h", "nfs4:7::g:h", true},
		{"one kernel reports birth times", "nfs4:7:b:g:h", "nfs4:7::g:h", true},
		{"two NFS servers", "nfs4:7::g:h", "nfs4:7::g:i", false},
		{"NFS v3 and v4", "nfs:7:::h", "nfs4:7:::i", true},
		{"NFS v3 and v4, inode reused", "nfs:7::g:h", "nfs4:7::x:i", false},
		{"NFS server and client", "local:7:b:g:", "nfs:7::g:h", true},
		{"local copy with the same inode number", "local:7:b:x:", "nfs:7::g:h", false},
		{"local copy of a file on a NAS", "local:7:b:g:", "nfs:7:::h", false},
		{"local copy of a file on GFS2", "local:7:b:g:", "gfs2:7:::", false},
		{"cloned hosts", "local:7:b:g:", "local:7:b:g:", false},
		{"GlusterFS", "fuse.glusterfs:7:::", "fuse.glusterfs:7:::", true},
		{"another file", "ocfs2:7:::", "ocfs2:8:::", false},
		{"two OCFS2 volumes", "ocfs2:7:::a", "ocfs2:7:::b", false},
		{"one identity lacks its volume", "ocfs2:7:::", "ocfs2:7:::a", true},
		{"CephFS by kernel and by FUSE", "ceph:7:b::", "fuse.ceph-fuse:7:::", true},
		{"another CephFS", "ceph:7:b::", "ceph:7:c::", false},
	} {
		if a, b := "f1:"+tc.a, "f1:"+tc.b; Same(a, b) != tc.same || Same(b, a) != tc.same {
			t.Errorf("%s: want %t", tc.name, tc.same)
		}
	}
}

func TestGenerationOnServerAndClient(t *testing.T) {
	for name, tc := range map[string]struct {
		inode  uint64
		handle string
	}{
		"ext4":             {12, "0c000000" + "a1b2c3d4"},
		"XFS":              {131, "8300000000000000" + "a1b2c3d4"},
		"XFS, large inode": {2<<32 | 131, "8300000002000000" + "a1b2c3d4"},
	} {
		own, err := hex.DecodeString(tc.handle)
		must.NoError(t, err)
		server := slices.Concat([]byte{1, 0, 6, 1}, []byte("file system UUID"), own)
		client := slices.Concat(make([]byte, 12), binary.NativeEndian.AppendUint16(nil, uint16(len(server))), server, []byte{0, 0})
		want := digest("\xa1\xb2\xc3\xd4")[:8]
		if a, b := generation(own, tc.inode), generation(serverHandle(client), tc.inode); a != want || b != want {
			t.Errorf("%s: %q on the server and %q on the client, want %q", name, a, b, want)
		}
	}
}

func TestRemote(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must.NoError(t, err)
	must.NoError(t, errors.Join(os.Mkdir(dir+"/n as", 0o700), os.Symlink("n as/vms", dir+"/link"), os.Symlink(dir+"/link", dir+"/second"), os.Symlink("loop", dir+"/loop")))
	mounts := ParseMounts(strings.ReplaceAll(`1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:50 / DIR/n\040as rw shared:1 - nfs4 nas:/ rw
3 1 0:51 / DIR/pool rw - fuse.mergerfs a:b rw
4 1 0:52 / DIR/auto rw - autofs systemd-1 rw
`, "DIR", dir))
	for path, want := range map[string]bool{
		"/n as": true, "/n as/new/file": true, "/second/file": true, "/auto/file": true,
		"/n ascii": false, "/pool/file": false, "/new/file": false, "/loop/file": false,
	} {
		if mounts.Remote(dir+path) != want {
			t.Errorf("%s: want %t", path, want)
		}
	}
}

// host returns the identity of the device that is named first in the entries of newSysfs.
func host(t *testing.T, entries string) (string, error) {
	t.Helper()
	d, err := deviceOf(sysfs(newSysfs(t, entries)), 8, 0)
	return d.String(), err
}

// newSysfs builds a sysfs from "path=value" and "device>member" entries. The device that is named first is 8:0.
func newSysfs(t *testing.T, entries string) string {
	t.Helper()
	sys, fields := t.TempDir(), strings.Fields(entries)
	link := func(target, name string) {
		must.NoError(t, errors.Join(os.MkdirAll(target, 0o700), os.MkdirAll(filepath.Dir(name), 0o700), os.Symlink(target, name)))
	}
	link(sys+"/"+fields[0], sys+"/dev/block/8:0")
	for _, e := range fields[1:] {
		if upper, member, found := strings.Cut(e, ">"); found {
			link(sys+"/"+member, sys+"/"+upper+"/slaves/"+filepath.Base(member))
			continue
		}
		path, value, _ := strings.Cut(sys+"/"+e, "=")
		must.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(value+"\n"), 0o600)))
	}
	return sys
}

func TestOnlyUnshareableDevicesAreLocal(t *testing.T) {
	const (
		zvol = "virtual/block/zd16"
		sata = "pci/ata3/host2/target2/block/sda"
		lun  = "platform/host3/session1/target3/block/sdb"
	)
	for entries, want := range map[string]bool{
		zvol: true,
		zvol + "/zd16p1 " + zvol + "/zd16p1/partition=1": true,
		"dm-0 dm-0>md0 md0>" + sata:                      true,
		lun:                                              false,
		"pci/nvme/nvme0/nvme0n1":                         false,
		"dm-0":                                           false,
		"dm-0 dm-0>" + sata + " dm-0>" + lun:             false,
		"dm-0 dm-0>drbd0 drbd0>" + zvol:                  false,
	} {
		first, _, _ := strings.Cut(entries, " ")
		got := blockDeviceAt(newSysfs(t, entries+" "+first+"/size=8") + "/dev/block/8:0")
		if got != (BlockDevice{Bytes: 4096, Local: want}) {
			t.Errorf("%s: got %+v, want local %t", entries, got, want)
		}
	}
}

func TestSameDevice(t *testing.T) {
	const (
		lun   = " sda/device/wwid=naa.600140512345678900000000000000aa"
		other = " sda/device/wwid=naa.600140512345678900000000000000bb"
		again = " sdb/device/wwid=naa.600140512345678900000000000000aa"
		mpath = " dm-0/dm/uuid=mpath-3600 dm-0>sda dm-0>sdb" + lun + again
		lv    = "dm-1 dm-1/dm/uuid=LVM-one"
		rbd   = "rbd0 bus/rbd/devices/0/cluster_fsid=f bus/rbd/devices/0/pool_id=2 bus/rbd/devices/0/image_id="
	)
	for _, tc := range []struct {
		name, a, b string // b is a when empty
		same       bool
	}{
		{"LUN under two names", "sda" + lun, "sdb" + again, true},
		{"two LUNs", "sda" + lun, "sda" + other, false},
		{"no identifier", "sda", "", false},
		{"emulated disks", "sda sda/device/wwid=t10.ATA_QEMU_HARDDISK_QM00001", "", false},
		{"zeros", "nvme0n1 nvme0n1/wwid=eui.0000000000000000", "", false},
		{"NVMe namespace", "nvme0n1 nvme0n1/wwid=uuid.5b1d0c1e-0000-4000-8000-000000000004", "", true},
		{"multipath and one path", "dm-0" + mpath, "sda" + lun, true},
		{"partition and disk", "sda/sda1 sda/sda1/partition=1" + lun, "sda" + lun, false},
		{"kpartx and partition", "dm-1 dm-1/dm/uuid=part1-mpath-3600 dm-1>dm-0" + mpath, "sda/sda1 sda/sda1/partition=1" + lun, true},
		{"shared LVM", lv + " dm-1>dm-0" + mpath, lv + " dm-1>sda" + lun, true},
		{"cloned LVM", lv + " dm-1>sda" + lun, lv + " dm-1>sda" + other, false},
		{"cloned LVM without identifiers", lv + " dm-1>sda", "", false},
		{"two volumes", lv + " dm-1>sda" + lun, "dm-1 dm-1/dm/uuid=LVM-two dm-1>sda" + lun, false},
		{"unknown mapping", "dm-1 dm-1>sda" + lun, "", false},
		{"LUKS", "dm-1 dm-1/dm/uuid=CRYPT-LUKS2-u-a dm-1/dm/name=a dm-1>sda" + lun, "dm-1 dm-1/dm/uuid=CRYPT-LUKS2-u-b dm-1/dm/name=b dm-1>sda" + lun, true},
		{"md", "md0 md0>sda" + lun, "md127 md127>sdb" + again, true},
		{"md and its member", "md0 md0>sda" + lun, "sda" + lun, false},
		{"RBD image", rbd + "i", "", true},
		{"two RBD images", rbd + "i", rbd + "j", false},
	} {
		if tc.b == "" {
			tc.b = tc.a
		}
		a, errA := host(t, tc.a)
		b, errB := host(t, tc.b)
		if errA != nil || errB != nil || Same(a, b) != tc.same || tc.same && !Shared(a) {
			t.Errorf("%s: %q (%v) and %q (%v), want %t", tc.name, a, errA, b, errB, tc.same)
		}
	}
	// An outage must not turn a shared disk into an unidentified one.
	if id, err := host(t, lv+" dm-1>dm-0 dm-0/dm/uuid=mpath-3600"); err == nil {
		t.Errorf("multipath without paths: %q", id)
	}
}
