package vmneeds

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestDisksAreNamedWithoutLibvirt(t *testing.T) {
	pools := t.TempDir()
	for name, pool := range map[string]string{
		"nfs":  "<pool type='netfs'><name>nfs</name><target><path>/srv/nfs</path></target></pool>",
		"ceph": "<pool type='rbd'><name>ceph</name><source><name>vms</name></source></pool>",
	} {
		if err := os.WriteFile(filepath.Join(pools, name+".xml"), []byte("<poolstate>"+pool+"</poolstate>"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	disks, err := writableDisksByName([]byte(`<domain><devices>
		<disk type='block'><source dev='/dev/vg/db'/></disk>
		<disk type='volume'><source pool='nfs' volume='db.img'/></disk>
		<disk type='volume'><source pool='ceph' volume='db'/></disk>
		<disk type='volume'><source pool='inactive' volume='db'/></disk>
		<disk type='network'><source protocol='iscsi' name='iqn.2026-01.example:db/1'/></disk></devices></domain>`), pools)
	var names []string
	for _, disk := range disks {
		names = append(names, disk.Name)
	}
	if want := []string{"/dev/vg/db", "/srv/nfs/db.img", "rbd:vms/db", "iscsi:iqn.2026-01.example:db/1"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("got %v, %v; want %v", names, err, want)
	}
}
