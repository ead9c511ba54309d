package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestOffersAreSentOnce guards the master's work: what a host offers comes with one
// report and stays known, and is asked for when it is not.
func TestOffersAreSentOnce(t *testing.T) {
	e := evidence.NewStore()
	has := &haven.HostOffers{Networks: []string{"network:lan"}}
	id := peer.Identity{Host: "kvm-02", Boot: "b1"}
	take := func(r peer.Report) (bool, []string) {
		r.Identity = id
		known, _ := e.AddReport(&r, time.Now())
		rep := e.ReportOf("kvm-02")
		return known, rep.Capabilities.Networks
	}
	if known, _ := take(peer.Report{OffersSHA: "x"}); known {
		t.Error("nothing was told, and all is known")
	}
	if known, got := take(peer.Report{OffersSHA: "x", Offers: has}); !known || len(got) != 1 {
		t.Errorf("told: %t, %v", known, got)
	}
	if known, got := take(peer.Report{OffersSHA: "x"}); !known || len(got) != 1 {
		t.Errorf("not repeated: %t, %v", known, got)
	}
	if known, got := take(peer.Report{OffersSHA: "y"}); known || got != nil {
		t.Errorf("after a change that was not told: %t, %v", known, got)
	}
}

// hungOffers is a VM manager that does not say what it has.
type hungOffers struct {
	*world.Hypervisor
	hung chan struct{}
}

func (h hungOffers) Offers(ctx context.Context) (haven.HostOffers, error) {
	select {
	case <-h.hung:
		<-ctx.Done()
		return haven.HostOffers{}, errors.New("no answer")
	default:
		return h.Hypervisor.Offers(ctx)
	}
}

// TestOffersOfHungManager guards P5: what a VM manager does not tell any more is not
// known, and not missing.
func TestOffersOfHungManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := world.New(nil).Add("kvm-01", 1)
		machine.PowerOn()
		machine.Offer(haven.HostOffers{Networks: []string{"network:lan"}})
		h := hungOffers{machine.Hypervisor(), make(chan struct{})}
		a := unopened(Deps{Hypervisor: h}, func(part *Agent) {
			part.log = slog.New(slog.DiscardHandler)
			part.quiet = obs.NewThrottle()
		}, func(part *Agent) {
			part.inventory.Offers = inventory.NewOffering()
			part.report.Wakeups = make(chan struct{}, 1)
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go a.inventory.Run(ctx)
		synctest.Wait()
		if got, name := a.inventory.Offers.Get(); !slices.Equal(got.Networks, []string{"network:lan"}) || name == "" || len(a.report.Wakeups) != 1 {
			t.Errorf("told %+v", got)
		}
		close(h.hung)
		time.Sleep(inventory.OffersEvery + inventory.OffersTimeout + time.Second)
		if got, _ := a.inventory.Offers.Get(); got.Networks != nil {
			t.Errorf("of a manager that hangs: %+v", got)
		}
	})
}
