package takeover

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

func TestStalledRecoveryRaisesAnAlarm(t *testing.T) {
	b := newFixture(t)
	b.progress = stranded
	b.run(5 * time.Second)
	b.fixed = map[string]vmrestart.Progress{"g": {Phase: vmrestart.PhaseWorking, Stalled: true, Detail: "check the broker"}}
	b.run(2 * slowAfter)
	b.wantHold(haven.HoldPlatform, "check the broker")
	if b.want(ledger.GuestPending, 1); b.alarms("check the broker") != 1 {
		t.Errorf("notices %+v", b.notices)
	}
	b.fixed["g"] = vmrestart.Progress{Phase: vmrestart.PhaseWorking}
	b.run(slowAfter)
	b.wantHold("", "")
}

func TestGuestThatCannotResumeRaisesAnAlarm(t *testing.T) {
	b := newFixture(t)
	b.progress, b.fail, b.guests[0].ImageDisk = stranded, notSent, true
	b.run(10 * time.Second)
	b.reports("a", "2")
	b.s.Hosts["a"].Fenced = nil
	if b.run(5 * time.Minute); b.alarms("HTTP 503") != 1 {
		t.Errorf("notices %+v", b.notices)
	}
}
