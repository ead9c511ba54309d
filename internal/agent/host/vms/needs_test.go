package vms

import (
	"context"
	"io/fs"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// P5, P8: examine reports which disks are readable, reports hung storage as unknown after a timeout, and refuses
// relative, unclean or too many paths.
func TestExamineReportsReadableDisksWithinATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePool{file: "/pool/a"}
		orders := newParts(Deps{
			Disks: p, Hypervisor: world.New(nil).Add("kvm-01", 1).Hypervisor(), Capabilities: inventory.New(inventory.Deps{}),
			DiskProbe: detect.New(detect.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))}).DiskProbe,
		}).Orders

		q := peer.ExamineRequest{Disks: []string{"/pool/a", "/pool/b"}}
		got, err := orders.examine(t.Context(), q)
		if err != nil || !slices.Equal(got.Readable, []haven.Tri{haven.Yes, haven.No}) || got.Why == "" {
			t.Errorf("got %+v, %v", got, err)
		}
		p.hung = true
		begun := time.Now()
		got, err = orders.examine(t.Context(), q)
		if err != nil || !slices.Equal(got.Readable, []haven.Tri{haven.Unknown, haven.Unknown}) || time.Since(begun) > ExamineTimeout {
			t.Errorf("with hung storage: %+v, %v after %s", got, err, time.Since(begun))
		}
		for _, disks := range [][]string{{"pool/a"}, {"/pool/../etc/shadow"}, make([]string, recovery.MaxDisksPerCheck+1)} {
			if _, err := orders.examine(t.Context(), peer.ExamineRequest{Disks: disks}); err == nil {
				t.Errorf("%.40q is accepted", disks)
			}
		}
	})
}

// fakePool is storage with one file, which can hang.
type fakePool struct {
	detect.Disks
	file string
	hung bool
}

func (p *fakePool) Read(ctx context.Context, paths []string) []error {
	errs := make([]error, len(paths))
	for i, path := range paths {
		if p.hung {
			<-ctx.Done()
			errs[i] = ctx.Err()
		} else if path != p.file {
			errs[i] = fs.ErrNotExist
		}
	}
	return errs
}
