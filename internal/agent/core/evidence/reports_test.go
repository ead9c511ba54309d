package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// A host's capabilities come with one report and are remembered. The master asks for them when the digest is
// unknown.
func TestCapabilitiesAreSentOnce(t *testing.T) {
	e := NewStore()
	capabilities := &haven.HostOffers{Networks: []string{"network:lan"}}
	id := peer.Identity{Host: "kvm-02", Boot: "b1"}
	add := func(r peer.Report) (bool, []string) {
		r.Identity = id
		known, _ := e.AddReport(&r, time.Now())
		rep := e.ReportOf("kvm-02")
		return known, rep.Capabilities.Networks
	}
	if known, _ := add(peer.Report{CapabilitiesSHA: "x"}); known {
		t.Error("capabilities that were never sent count as known")
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "x", SentCapabilities: capabilities}); !known || len(got) != 1 {
		t.Errorf("sent: %t, %v", known, got)
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "x"}); !known || len(got) != 1 {
		t.Errorf("not repeated: %t, %v", known, got)
	}
	if known, got := add(peer.Report{CapabilitiesSHA: "y"}); known || got != nil {
		t.Errorf("after a change that was not sent: %t, %v", known, got)
	}
}
