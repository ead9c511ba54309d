package inventory

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// hungCapabilities is a libvirt whose capability query hangs once hung is closed.
type hungCapabilities struct {
	*world.Hypervisor
	hung chan struct{}
}

func (h hungCapabilities) Capabilities(ctx context.Context) (haven.HostCapabilities, error) {
	select {
	case <-h.hung:
		<-ctx.Done()
		return haven.HostCapabilities{}, errors.New("no answer")
	default:
		return h.Hypervisor.Capabilities(ctx)
	}
}

// P5: the capabilities of a hung libvirt are unknown, not missing.
func TestCapabilitiesOfHungManagerAreUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := world.New(nil).Add("kvm-01", 1)
		machine.PowerOn()
		machine.Offer(haven.HostCapabilities{Networks: []string{"network:lan"}})
		h := hungCapabilities{machine.Hypervisor(), make(chan struct{})}
		var reports atomic.Int32
		a := New(Deps{Hypervisor: h, Log: slog.New(slog.DiscardHandler), Throttle: obs.NewThrottle(), ReportSoon: func() { reports.Add(1) }})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go a.Run(ctx)
		synctest.Wait()
		if got, name := a.Cache.Get(); !slices.Equal(got.Networks, []string{"network:lan"}) || name == "" || reports.Load() != 1 {
			t.Errorf("got the capabilities %+v", got)
		}
		close(h.hung)
		time.Sleep(capabilitiesInterval + capabilitiesTimeout + time.Second)
		if got, _ := a.Cache.Get(); got.Networks != nil {
			t.Errorf("with a hung manager: %+v", got)
		}
	})
}
