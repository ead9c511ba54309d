package imagelock

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/must"
)

const childArg = "child"

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == childArg {
		if err := (Files{sharedDir: os.Args[2]}).ChildMain(context.Background(), os.Args[3:], os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
		return
	}
	m.Run()
}

const qemuUser = 64055

// sharedImage returns an image that does not belong to root, and children that take it for shared.
func sharedImage(t *testing.T) (*image, *Children) {
	t.Helper()
	dir := t.TempDir()
	file, err := os.Create(filepath.Join(dir, "db.img"))
	must.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	if os.Geteuid() == 0 {
		must.NoError(t, file.Chown(qemuUser, qemuUser))
	}
	return &image{File: file}, NewChildren(os.Args[0], childArg, dir)
}

func lock(t *testing.T, img *image, kind int16, offset int64) {
	t.Helper()
	must.NoError(t, unix.FcntlFlock(img.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: offset, Len: 1}))
}

func TestOnlyLocksThatExcludeAWriterCountAsUse(t *testing.T) {
	for offset, want := range map[int64]bool{0: false, 1: false, 100: false, 101: true, 201: true, 203: false} {
		img, children := sharedImage(t)
		lock(t, img, unix.F_RDLCK, offset)
		got, err := children.InUse(t.Context(), []string{img.Name() + ".missing", t.TempDir(), img.Name()})
		if err != nil || (got == img.Name()) != want {
			t.Errorf("with a lock on byte %d, InUse() = %q, %v", offset, got, err)
		}
	}
}

func TestLockOutlastsItsContextUntilRelease(t *testing.T) {
	img, children := sharedImage(t)
	ctx, cancel := context.WithCancel(t.Context())
	release, err := children.KeepOwners(ctx, []string{img.Name() + ".missing", img.Name()})
	cancel()
	must.NoError(t, err)
	if !img.locked(metadataByte) || img.locked(writingByte) {
		t.Error("want libvirt's byte locked, and QEMU's free")
	}
	must.NoError(t, release())
	if img.locked(metadataByte) {
		t.Error("the lock is left")
	}
}

func TestKeepOwnersFailsWithoutTheLock(t *testing.T) {
	t.Parallel()
	img, children := sharedImage(t)
	lock(t, img, unix.F_WRLCK, metadataByte)
	if _, err := children.KeepOwners(t.Context(), []string{img.Name()}); err == nil || !strings.Contains(err.Error(), img.Name()) {
		t.Errorf("KeepOwners() = %v, want an error that names the image", err)
	}
}

func TestReleaseUndoesOnlyAChangeToRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing owners needs root")
	}
	for changed, want := range map[int]int{0: qemuUser, 1000: 1000} {
		img, children := sharedImage(t)
		release, err := children.KeepOwners(t.Context(), []string{img.Name()})
		must.NoError(t, err)
		must.NoError(t, img.Chown(changed, changed))
		must.NoError(t, release())
		if uid, gid, err := owner(img.File); err != nil || uid != want || gid != want {
			t.Errorf("after a change to %d the owner is %d:%d, %v; want %d", changed, uid, gid, err, want)
		}
	}
}

func TestLocalFileIsNotLockedAndCanBeLabelledAgain(t *testing.T) {
	img, children := sharedImage(t)
	nvram, _ := sharedImage(t) // It is in another directory.
	if err := unix.Setxattr(nvram.Name(), selinuxUsersAttr, []byte("1"), 0); err != nil || !(Files{}).local(nvram.Name()) {
		t.Skipf("this needs a local file system with trusted attributes: %v", err)
	}
	release, err := children.KeepOwners(t.Context(), []string{nvram.Name(), img.Name()})
	must.NoError(t, err)
	if nvram.locked(metadataByte) {
		t.Error("the local file is locked")
	}
	must.NoError(t, release())
	if _, err := unix.Getxattr(nvram.Name(), selinuxUsersAttr, nil); !errors.Is(err, unix.ENODATA) {
		t.Errorf("libvirt's count is left: %v", err)
	}
}

func TestHungChildrenAreLimitedAndBlockNoCaller(t *testing.T) {
	children := NewChildren("sh", "-c", "read never")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range maxChildren {
		p, err := children.start(opInUse, nil)
		must.NoError(t, err)
		defer p.kill()
		if _, err := p.await(ctx); err == nil {
			t.Fatal("a silent child has answered")
		}
	}
	if _, err := children.InUse(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "too many") {
		t.Errorf("InUse() = %v, want a refusal", err)
	}
}
