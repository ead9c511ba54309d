package agent

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestExamine guards P5 and P8: what the storage says is told, what hangs is
// unknown after a bound, and nobody is shown around by odd or very many paths.
func TestExamine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{times: map[string]int64{"/pool/a": 1}}
		a := unopened(Deps{Disks: p, Hypervisor: world.New(nil).Add("kvm-01", 1).Hypervisor()}, nil, func(part *Agent) {
			part.detect.DiskProbe.Reads = detect.NewDiskWatches(time.Minute, 3)
			part.inventory.Offers = inventory.NewOffering()
		})
		q := peer.ExamineRequest{Disks: []string{"/pool/a", "/pool/b"}}
		got, err := a.vms.Orders.Examine(t.Context(), q)
		if err != nil || !slices.Equal(got.Readable, []haven.Tri{haven.Yes, haven.No}) || got.Why == "" {
			t.Errorf("got %+v, %v", got, err)
		}
		p.hung = true
		begun := time.Now()
		got, err = a.vms.Orders.Examine(t.Context(), q)
		if err != nil || !slices.Equal(got.Readable, []haven.Tri{haven.Unknown, haven.Unknown}) || time.Since(begun) > vms.ExamineTimeout {
			t.Errorf("of hung storage: %+v, %v after %s", got, err, time.Since(begun))
		}
		for _, disks := range [][]string{{"pool/a"}, {"/pool/../etc/shadow"}, make([]string, recovery.MaxExamined+1)} {
			if _, err := a.vms.Orders.Examine(t.Context(), peer.ExamineRequest{Disks: disks}); err == nil {
				t.Errorf("%.40q is taken", disks)
			}
		}
	})
}
