package fileid

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

const servedMounts = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:40 / /haven-test/vms rw - nfs4 nas:/vms rw,clientaddr=10.0.0.2,addr=10.0.0.1
3 1 0:41 / /haven-test/gluster rw - fuse.glusterfs kvm-01:/vms rw
4 1 8:2 / /haven-test/srv/own rw - xfs /dev/sda2 rw
`

func TestServersOfMounts(t *testing.T) {
	for name, want := range map[string]string{
		"/haven-test/vms":            "[10.0.0.1]",
		"/haven-test/vms/db.img":     "[10.0.0.1]",
		"/haven-test/gluster/db.img": "[]", // Its first server only provides the list of the others.
		"/haven-test/srv/db.img":     "[]",
	} {
		if got := fmt.Sprint(ParseMounts(servedMounts).Servers(name)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestPortalsAreFoundBelowOtherLayers(t *testing.T) {
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	write := func(name, text string) error {
		return errors.Join(os.MkdirAll(filepath.Dir(at(name)), 0o700), os.WriteFile(at(name), []byte(text+"\n"), 0o600))
	}
	link := func(name, target string) error {
		return errors.Join(os.MkdirAll(filepath.Dir(at(name)), 0o700), os.MkdirAll(at(target), 0o700), os.Symlink(at(target), at(name)))
	}
	const sdb, sdc = "host3/session1/target3:0:0/3:0:0:1/block/sdb", "host4/session2/target4:0:0/4:0:0:1/block/sdc"
	if err := errors.Join(
		write("class/iscsi_connection/connection1:0/persistent_address", "10.0.1.1"),
		write("class/iscsi_connection/connection2:0/persistent_address", "10.0.2.1"),
		link("dm-0/slaves/sdb", sdb), link("dm-0/slaves/sdc", sdc), link("dm-1/slaves/dm-0", "dm-0"),
		link("dm-2/slaves/sdb", sdb), link("dm-2/slaves/sda", "host0/block/sda"), write(sdb+"/sdb1/partition", "1"),
		write("ctl/nvme0/address", "traddr=10.0.3.1,trsvcid=4420,src_addr=10.0.3.2"), write("ctl/nvme0/nvme0n1/size", "8"),
		write("ctl/nvme1/address", "traddr=fd00::1,trsvcid=4420"), write("nvme-subsys1/nvme1n1/size", "8"),
		link("nvme-subsys1/nvme0", "ctl/nvme0"), link("nvme-subsys1/nvme1", "ctl/nvme1"),
		write("pci/nvme2/address", "0000:01:00.0"), write("pci/nvme2/nvme2n1/size", "8"),
	); err != nil {
		t.Fatal(err)
	}
	for device, want := range map[string]string{
		sdb:               "[10.0.1.1]",
		sdb + "/sdb1":     "[10.0.1.1]",
		"dm-1":            "[10.0.1.1 10.0.2.1]",
		"dm-2":            "[]",
		"host0/block/sda": "[]",

		"ctl/nvme0/nvme0n1":    "[10.0.3.1]",
		"nvme-subsys1/nvme1n1": "[10.0.3.1 fd00::1]",
		"pci/nvme2/nvme2n1":    "[]",
	} {
		if got := fmt.Sprint(sysfs(root).portals(at(device), 0)); got != want {
			t.Errorf("%s: got %s, want %s", device, got, want)
		}
	}
}

func TestExportOf(t *testing.T) {
	for _, tt := range []struct{ table, name, want string }{
		{"/haven-test/srv\t10.0.0.0/24(rw,sync,nocrossmnt)\n", "/haven-test/srv/qemu", "/haven-test/srv"},
		{"/haven-test/srv\t*(rw)\n", "/haven-test/srv2/qemu", ""},
		{"/haven-test/srv/images\t*(rw)\n", "/haven-test/srv", ""},
		{"/haven-test/my\\040vms\t*(rw)\n", "/haven-test/my vms/qemu", "/haven-test/my vms"},
		{"/haven-test/srv\t*(rw,sync,nocrossmnt)\n", "/haven-test/srv/own/qemu", ""},
		{"/haven-test/srv\t*(rw,sync,crossmnt)\n", "/haven-test/srv/own/qemu", "/haven-test/srv"},
		{"", "/haven-test/srv", ""},
	} {
		if got, found := ParseMounts(servedMounts).ExportOf(tt.name, kernelExports(tt.table)); got != tt.want || found != (tt.want != "") {
			t.Errorf("%+v: got %q, %v", tt, got, found)
		}
	}
}
