package diagnose

import (
	"context"
	"testing"
	"testing/fstest"

	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// ownedDirs gives the owner of each path.
type ownedDirs struct {
	detect.Disks
	owners map[string]uint32
}

func (d ownedDirs) Stat(_ context.Context, paths []string) []diskwatch.StatResult {
	return []diskwatch.StatResult{{Attr: blockio.Attr{Owner: d.owners[paths[0]]}}}
}

func TestStoreOfQEMUsUserIsMarked(t *testing.T) {
	const passwd = "root:x:0:0::/root:/bin/sh\nlibvirt-qemu:x:64055:64055::/:/bin/false\nvm:x:900:900::/:/bin/false\n"
	dr := New(Deps{Disks: ownedDirs{owners: map[string]uint32{"/default": 64055, "/vm": 900, "/root": 0}}})
	for conf, want := range map[string]string{
		`#user = "root"`: "/default",
		`user = "vm"`:    "/vm",
		`user = "+900"`:  "/vm",
		`user = "root"`:  "",
	} {
		machine := MountsOnly(fstest.MapFS{"etc/passwd": {Data: []byte(passwd)}, "etc/libvirt/qemu.conf": {Data: []byte(conf)}})
		mount := &doctor.Mount{}
		stores := []doctor.Store{{Place: "/default", Mount: mount}, {Place: "/vm", Mount: mount}, {Place: "/root", Mount: mount}}
		dr.markStoresOfQEMU(t.Context(), stores, machine.qemuUID())
		for _, s := range stores {
			if s.OwnedByQEMU != (s.Place == want) {
				t.Errorf("with %s: %+v", conf, s)
			}
		}
	}
}
