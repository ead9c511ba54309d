package storagebeat

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/plain"
)

// An NFS client answers the mkdir of an existing directory with EACCES if it may not write
// to the parent.
func TestRefusedMkdirOfExistingDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := unlessExists(dir, syscall.EACCES); err != nil {
		t.Errorf("the directory exists: %v", err)
	}
	if err := unlessExists(filepath.Join(dir, "missing"), syscall.EACCES); !errors.Is(err, syscall.EACCES) {
		t.Errorf("the directory is missing: %v", err)
	}
}

func TestServerPath(t *testing.T) {
	const mountinfo = `22 1 8:1 / / rw - ext4 /dev/sda1 rw
30 22 0:40 / /mnt/v4 rw shared:3 - nfs4 filer:/srv/vms rw,vers=4.2
31 30 0:41 / /mnt/v4/my\040disks rw - nfs [fd00::1]:/it's\040here rw,vers=3
32 22 0:42 / /mnt/root rw - nfs4 10.0.0.1:/ rw
33 22 0:43 / /mnt/gluster rw - fuse.glusterfs g1:volume rw
`
	for _, tt := range []struct{ path, server, word string }{
		{"/mnt/v4/.haven", "filer", "/srv/vms/.haven"},
		{"/mnt/v4", "filer", "/srv/vms"},
		{"/mnt/v4/my disks/a", "[fd00::1]", `'/it'\''s here/a'`},
		{"/mnt/root/a/b", "10.0.0.1", "/a/b"},
		{"/mnt/v4x/a", "", "''"},
		{"/mnt/gluster/a", "", "''"},
	} {
		if server, path := serverPath(mountinfo, tt.path); server != tt.server || plain.ShellQuote(path) != tt.word {
			t.Errorf("%s: %q on %q, want %s on %q", tt.path, path, server, tt.word, tt.server)
		}
	}
}
