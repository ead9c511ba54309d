package libvirt

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// imageHook calls a function instead of locking anything.
type imageHook func(paths []string) error

func (h imageHook) InUse(_ context.Context, paths []string) (string, error) { return "", h(paths) }

func (h imageHook) KeepOwners(_ context.Context, paths []string) (func() error, error) {
	return func() error { return nil }, h(paths)
}

func (h imageHook) SetAside(context.Context, []string) (string, error) { return "", nil }

func (h imageHook) DeleteAside(context.Context, []string) error { return nil }

func withImages(h imageHook) func(*Options) { return func(o *Options) { o.Images = h } }

func TestStartGoesOnIfItsExclusiveImagesCannotBeTested(t *testing.T) {
	xml := strings.Replace(libvirttest.NumberedXML(1), "</domain>", `<devices>
		<disk type='file'><source file='/own'/><backingStore type='file'><source file='/base'/></backingStore><target dev='vda'/></disk>
		<disk type='file'><source file='/shareable'/><shareable/><target dev='vdb'/></disk>
		<disk type='file'><source file='/read-only'/><readonly/><target dev='vdc'/></disk>
		<disk type='file'><source file='/transient'/><transient/><target dev='vdd'/></disk>
		<disk type='file' device='cdrom'><source file='/iso'/><target dev='sda'/></disk>
	</devices></domain>`, 1)
	var tested []string
	c := newClient(t, libvirttest.NewFake(t), withImages(func(paths []string) error {
		tested = paths
		return errors.New("the storage does not answer")
	}))
	if err := c.Start(t.Context(), libvirttest.VMNumber(1), []byte(xml), StartOptions{}); err != nil || !slices.Equal(tested, []string{"/own"}) {
		t.Errorf("Start() = %v after a test of %q, want success after a test of /own", err, tested)
	}
}

func TestOldOverlayIsDeletedOnceItsVMRuns(t *testing.T) {
	for _, starts := range []bool{true, false} {
		dir := t.TempDir()
		disk := "<devices><disk type='file'><source file='" + dir + "/img'/><transient/><target dev='vda'/></disk></devices></domain>"
		xml := strings.Replace(libvirttest.NumberedXML(1), "</domain>", disk, 1)
		overlays := must.Value(TransientOverlays(xml))(t)
		must.NoError(t, os.WriteFile(overlays[0], nil, 0o600))
		f := libvirttest.NewFake(t)
		if !starts {
			f.Fail(libvirttest.ProcCreate, lv.ErrInternalError, "QEMU has failed")
		}
		c := newClient(t, f, func(o *Options) { o.Images = imagelock.Files{} })
		err := c.Start(t.Context(), libvirttest.VMNumber(1), []byte(xml), StartOptions{})
		if left, _ := os.ReadDir(dir); (err == nil) != starts || (len(left) == 0) != starts {
			t.Errorf("Start() = %v, and left %v", err, left)
		}
	}
}

func TestDiscardLeavesACopyThatItCannotSafelyDestroy(t *testing.T) {
	for _, tt := range []struct {
		name         string
		whileLocking func(*Client) error
		want         error
	}{
		{"no lock", func(*Client) error { return errors.New("the storage does not answer") }, ErrFailed},
		{"resumed", func(c *Client) error { return c.Resume(t.Context(), libvirttest.VMNumber(1)) }, ErrAlreadyRunning},
	} {
		d := libvirttest.Running(1)
		d.State, d.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedUser)
		f := libvirttest.NewFake(t, d)
		other := newClient(t, f)
		c := newClient(t, f, withImages(func([]string) error { return tt.whileLocking(other) }))
		if err := c.Discard(t.Context(), libvirttest.VMNumber(1)); !errors.Is(err, tt.want) || f.Count(libvirttest.ProcDestroy) != 0 {
			t.Errorf("%s: Discard() = %v after %d destroys, want %v after none", tt.name, err, f.Count(libvirttest.ProcDestroy), tt.want)
		}
	}
}
