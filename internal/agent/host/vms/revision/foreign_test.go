package revision

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// foreignImages is a master that knows these files as other VMs' disks.
func foreignImages(files ...string) peer.ImageLookup {
	return func(_ context.Context, q peer.ImageQuery) (answer peer.ForeignImages, _ error) {
		for _, image := range q.Images {
			if q.VM == vmID && slices.Contains(files, filepath.Base(image.Name)) {
				answer.Names = append(answer.Names, image.Name)
			}
		}
		return answer, nil
	}
}

func TestHeaderInAnotherGuestsDiskHoldsNoStart(t *testing.T) {
	const guest = "ann's.img"
	p, h := newPool(t, "a.img", "header>a.img")
	h.WritableDisks = func(_ context.Context, xml []byte) ([]haven.WritableDisk, error) {
		return vmneeds.WritableDisksByName(xml)
	}
	must.NoError(p.t, os.Rename(filepath.Join(p.dir, "header"), filepath.Join(p.dir, guest)))
	must.NoError(p.t, os.Truncate(filepath.Join(p.dir, guest), 1<<20))
	p.write(guest)
	xml := p.xml(1, "a.img")
	check := func(lookUp peer.ImageLookup) error {
		_, err := h.CheckDisks(t.Context(), haven.Order{VM: vmID, Name: "db"}, xml, peer.DiskCheck{}, lookUp)
		return err
	}
	must.NoError(p.t, check(foreignImages(guest)))
	must.NoError(p.t, h.CheckHandStart(t.Context(), xml, peer.LastRun{Disks: p.sum("a.img")}, "virsh start db", foreignImages(guest)))

	noMaster := func(context.Context, peer.ImageQuery) (peer.ForeignImages, error) {
		return peer.ForeignImages{}, haven.ErrNotMaster
	}
	if err := check(noMaster); err == nil || errors.Is(err, vmrestart.ErrSuperseded) {
		t.Errorf("without a master: %v, want an error after which the start is tried again", err)
	}
	p.write("a.1>a.img", guest)
	if err := check(foreignImages(guest)); !errors.Is(err, vmrestart.ErrSuperseded) || strings.Contains(err.Error(), guest) {
		t.Errorf("beside a real snapshot: %v", err)
	}
}
