package imagelock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// With root_squash, only the image's owner may open it.
func TestUsageIsTestedAsAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const qemu, nobody = 64055, 65534
	dir := t.TempDir()
	path := filepath.Join(dir, "db.img")
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_RDLCK, Start: writingByte, Len: 1}
	err = errors.Join(os.Chmod(filepath.Dir(dir), 0o755), file.Chown(qemu, qemu), unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &lock))
	if err != nil {
		t.Fatal(err)
	}
	err = blockio.AsUser(nobody, nobody, func() error {
		_, err := testUsage(path)
		return err
	})
	if !errors.Is(err, fs.ErrPermission) {
		t.Errorf("as another user: %v", err)
	}
	var u Usage
	err = blockio.AsUser(nobody, nobody, func() (err error) {
		u, err = UsageOf(path)
		return err
	})
	if err != nil || !u.Written {
		t.Errorf("as its owner: %+v, %v", u, err)
	}
}

// A reader on the testing host must not make a dead host's image look like a backing file.
func TestLocksAreIgnoredWhereTheyCanMislead(t *testing.T) {
	dir := must.Value(filepath.EvalSymlinks(t.TempDir()))(t)
	path := filepath.Join(dir, "db.img")
	file := must.Value(os.Create(path))(t)
	defer file.Close()
	must.NoError(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: readingByte, Len: 1}))
	for fileSystem, tested := range map[string]bool{"nfs4": true, "ceph": true, "beegfs": false, "gpfs": false, "virtiofs": false} {
		mounts := fileid.ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / " + dir + " rw - " + fileSystem + " storage rw\n")
		u, err := usageOn(mounts, path)
		if err != nil || u.Read != tested || (u.Mount != "") != tested {
			t.Errorf("%s: %+v, %v", fileSystem, u, err)
		}
	}
}
