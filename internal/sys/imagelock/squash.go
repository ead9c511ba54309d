package imagelock

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// probePrefix begins the name of the empty file with which a host tests an export. The host's name follows.
const probePrefix = ".haven-owner-test@"

// ErrNothingAtRisk means that no image would be lost to its VM if it belonged to root.
var ErrNothingAtRisk = errors.New("no image depends on its owner")

// Unsquashed tests the export that holds some images. It returns an image that this host's root could take from
// its VM, or "" if the server does not let root own files. It touches no image, but creates and removes an empty
// file beside one.
func (f Files) Unsquashed(_ context.Context, host string, images []string) (string, error) {
	for _, image := range images {
		var st unix.Stat_t
		err := unix.Stat(f.Root+image, &st)
		if errors.Is(err, fs.ErrPermission) { // Only a squashed root is denied.
			return "", nil
		}
		dependsOnOwner := err == nil && st.Uid != 0 && st.Mode&unix.S_IWOTH == 0
		if !dependsOnOwner {
			continue
		}
		owns, err := rootCanOwn(filepath.Join(filepath.Dir(f.Root+image), probePrefix+host))
		if !owns {
			return "", err
		}
		return image, nil
	}
	return "", ErrNothingAtRisk
}

func rootCanOwn(probe string) (bool, error) {
	_ = os.Remove(probe) // A host that died during a test left its file behind.
	file, err := os.OpenFile(probe, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrPermission) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_ = file.Chown(0, 0) // Some servers give a new file the owner of its directory. The result shows below.
	uid, _, err := owner(file)
	_ = file.Close() // First, or NFS would keep the file under another name.
	_ = os.Remove(probe)
	return err == nil && uid == 0, err
}

// Unsquashed is [Files.Unsquashed].
func (c *Children) Unsquashed(ctx context.Context, host string, images []string) (string, error) {
	p, err := c.start(opUnsquashed, append([]string{host}, images...))
	if err != nil {
		return "", err
	}
	defer p.kill()
	return p.await(ctx)
}
