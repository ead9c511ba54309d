package imageowner

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestOnlySharedFilesOfUnprivilegedVMsAreWatched(t *testing.T) {
	w := New(Deps{Machine: &Machine{
		ChangesOwners: func() bool { return true },
		Mounts: func() (fileid.Mounts, error) {
			return fileid.ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /nfs rw - nfs4 nas:/ rw\n"), nil
		},
	}})
	files := libvirt.VMFiles{Owned: []string{"/nfs/db.img", "/local/vars.fd"}}
	got := w.sharedFiles([]libvirt.ActiveVM{
		{VMFiles: files, PID: 1, UID: 107, GID: 108, Relabelled: true},
		{VMFiles: files, PID: 2, UID: 107, GID: 108},
		{VMFiles: files, PID: 3, AsRoot: true, Relabelled: true},
	})
	want := []imagelock.Watched{
		{Path: "/nfs/db.img", Mount: "/nfs", PID: 1, UID: 107, GID: 108},
		{Path: "/nfs/db.img", Mount: "/nfs", PID: 2},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
