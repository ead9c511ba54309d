//go:build scsi

// Package volumes tests the identities of files on real OCFS2 and GFS2. "make scsi" runs it in a VM; see run.sh.
package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const imagesPerVolume = 5

// identifyImages mounts a disk, creates the images that it lacks, and returns their identities.
func identifyImages(t *testing.T, fs, disk string) (ids []string) {
	t.Helper()
	dir := t.TempDir()
	must.NoError(t, syscall.Mount("/disks/"+fs+"-"+disk, dir, fs, 0, ""))
	defer func() { must.NoError(t, syscall.Unmount(dir, 0)) }()
	for i := range imagesPerVolume {
		image := filepath.Join(dir, fmt.Sprintf("vm%d.img", i))
		must.NoError(t, os.WriteFile(image, nil, 0o600))
		id, err := fileid.Of(image)
		must.NoError(t, err)
		ids = append(ids, id)
	}
	return ids
}

func TestTwoVolumesOfOneSize(t *testing.T) {
	for _, fs := range []string{"ocfs2", "gfs2"} {
		t.Run(fs, func(t *testing.T) {
			first := identifyImages(t, fs, "a")
			second := identifyImages(t, fs, "b")
			firstAgain := identifyImages(t, fs, "a-again")
			sameInodes := 0
			for i, id := range first {
				if fileid.Same(id, second[i]) {
					t.Errorf("images on two volumes pass for one: %s and %s", id, second[i])
				}
				if !fileid.Same(id, firstAgain[i]) || fileid.Ambiguous(id, firstAgain[i]) {
					t.Errorf("an image is not recognised through another device: %s and %s", id, firstAgain[i])
				}
				if slices.Equal(fileid.Keys(id), fileid.Keys(second[i])) {
					sameInodes++
				}
			}
			t.Logf("%d of %d pairs of images have the same inode number", sameInodes, imagesPerVolume)
			if sameInodes == 0 {
				t.Error("the inode numbers alone tell the volumes apart, so this test shows nothing")
			}
		})
	}
}
