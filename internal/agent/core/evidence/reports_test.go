package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// TestOffersAreSentOnce guards the master's work: what a host offers comes with one
// report and stays known, and is asked for when it is not.
func TestOffersAreSentOnce(t *testing.T) {
	e := NewStore()
	has := &haven.HostOffers{Networks: []string{"network:lan"}}
	id := peer.Identity{Host: "kvm-02", Boot: "b1"}
	take := func(r peer.Report) (bool, []string) {
		r.Identity = id
		known, _ := e.AddReport(&r, time.Now())
		rep := e.ReportOf("kvm-02")
		return known, rep.Capabilities.Networks
	}
	if known, _ := take(peer.Report{CapabilitiesSHA: "x"}); known {
		t.Error("nothing was told, and all is known")
	}
	if known, got := take(peer.Report{CapabilitiesSHA: "x", SentCapabilities: has}); !known || len(got) != 1 {
		t.Errorf("told: %t, %v", known, got)
	}
	if known, got := take(peer.Report{CapabilitiesSHA: "x"}); !known || len(got) != 1 {
		t.Errorf("not repeated: %t, %v", known, got)
	}
	if known, got := take(peer.Report{CapabilitiesSHA: "y"}); known || got != nil {
		t.Errorf("after a change that was not told: %t, %v", known, got)
	}
}
