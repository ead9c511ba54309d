package imagechain

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// overlayOf returns the start of an image whose backing file has this name.
func overlayOf(name string) []byte {
	const nameAt = 512
	image, be := make([]byte, headerBytes), binary.BigEndian
	copy(image, qcow2Magic)
	be.PutUint64(image[offBackingOffset:], nameAt)
	be.PutUint32(image[offBackingSize:], uint32(copy(image[nameAt:], name)))
	be.PutUint32(image[headerLengthV2:], extBackingFormat)
	be.PutUint32(image[headerLengthV2+4:], uint32(copy(image[headerLengthV2+8:], "qcow2")))
	return image
}

func TestHeaderThatNamesItsOwnFileIsFollowedOnce(t *testing.T) {
	const name = "guest.img"
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, overlayOf(name), 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := Read(path, "qcow2"); err != nil || c.Complete || len(c.Backing) != 1 {
		t.Errorf("%d backing files, complete: %t, %v", len(c.Backing), c.Complete, err)
	}
}

// With root_squash, root has the permissions of nobody.
func TestCloneThatRootMayNotReadIsReadAsItsOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const qemu, nobody = 64055, 65534
	for _, mode := range []os.FileMode{0o755, 0o700} {
		dir := t.TempDir()
		must.NoError(t, os.Chmod(filepath.Dir(dir), 0o755))
		must.NoError(t, os.Chmod(dir, mode))
		must.NoError(t, os.Chown(dir, qemu, qemu))
		clone, template := filepath.Join(dir, "clone.qcow2"), filepath.Join(dir, "template.qcow2")
		for path, backing := range map[string]string{clone: template, template: ""} {
			must.NoError(t, os.WriteFile(path, overlayOf(backing), 0o600))
			must.NoError(t, os.Chown(path, qemu, qemu))
		}
		var c Chain
		err := blockio.AsUser(nobody, nobody, func() (err error) {
			c, err = Read(clone, "qcow2")
			return err
		})
		if err != nil || !c.Complete || len(c.Backing) != 1 || c.Backing[0].Path != template {
			t.Errorf("in a directory with mode %o: %+v, %v", mode, c, err)
		}
	}
}
