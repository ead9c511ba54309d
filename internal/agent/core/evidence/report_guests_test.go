package evidence

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

func TestGuestsAreKeptOnlyWhileTheirDigestIsReported(t *testing.T) {
	working := []gueststatus.Report{{VM: "web", Status: gueststatus.Status{State: gueststatus.Working}}}
	hung := []gueststatus.Report{{VM: "web", Status: gueststatus.Status{State: gueststatus.NotWorking, Reason: gueststatus.QEMUHangs}}}
	ev := NewStore()
	for _, step := range []struct {
		name        string
		sha         string
		sent, want  []gueststatus.Report
		known, news bool
	}{
		{"a new master gets only the digest", "a", nil, nil, false, true},
		{"it asks for the list", "a", working, working, true, true},
		{"nothing has changed", "a", nil, working, true, false},
		{"the guest hangs", "b", hung, hung, true, true},
		{"the report with the next change was lost", "a", nil, nil, false, true},
		{"it is sent again", "a", working, working, true, true},
		{"the observer is stuck, or the agent is older", "", nil, nil, true, true},
		{"it stays so", "", nil, nil, true, false},
	} {
		known, news := ev.AddReport(&peer.Report{Host: "kvm-02", Boot: "b", GuestsSHA: step.sha, SentGuests: step.sent}, time.Now())
		got := ev.ReportOf("kvm-02").Guests
		same := slices.EqualFunc(got, step.want, func(a, b gueststatus.Report) bool { return a.Status == b.Status })
		if !same || known != step.known || news != step.news {
			t.Errorf("%s: the guests are %+v, known %t, news %t; want %+v, %t, %t", step.name, got, known, news, step.want, step.known, step.news)
		}
	}
}
