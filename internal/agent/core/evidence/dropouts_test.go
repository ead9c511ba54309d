package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

func TestEveryReportCountsForDropouts(t *testing.T) {
	store, now := NewStore(), time.Unix(1e9, 0)
	report := func(after time.Duration, works haven.Tri) bool {
		r := &peer.Report{Host: "a"}
		r.Observer.Stores = []peer.StoreView{{Store: "nfs", OwnReadBack: works}}
		now = now.Add(after)
		store.AddReport(r, now)
		return store.ReportOf("a").KeepsDroppingOut("nfs")
	}
	for range 100 {
		if report(time.Second, haven.No) {
			t.Fatal("one long failure counts as many")
		}
	}
	for range maxDropouts {
		report(time.Second, haven.Yes)
		report(time.Second, haven.No)
	}
	if !report(time.Second, haven.Yes) {
		t.Error("the store counts as reliable in a moment in which it works")
	}
	if report(DropoutWindow, haven.Yes) {
		t.Error("the store still counts as unreliable long after its last failure")
	}
}

func TestReportsAfterAGapBeginANewSeries(t *testing.T) {
	store, now := NewStore(), time.Unix(1e9, 0)
	for _, step := range []struct{ after, want time.Duration }{
		{0, 0}, {time.Second, time.Second}, {reportGap, reportGap + time.Second}, {reportGap + time.Second, 0}, {time.Second, time.Second},
	} {
		now = now.Add(step.after)
		store.AddReport(&peer.Report{Host: "a"}, now)
		if got := now.Sub(store.ReportOf("a").Since); got != step.want {
			t.Errorf("after a gap of %s, the host has reported for %s, want %s", step.after, got, step.want)
		}
	}
}
