package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestHostStopsOnlyAfterFreshAnswerOfCeph(t *testing.T) {
	for _, step := range []ledger.RollStep{ledger.RollPrepare, ledger.RollDrain, ledger.RollRun, ledger.RollReboot} {
		for _, c := range []struct {
			answer cephhost.Answer
			waits  bool
		}{
			{cephhost.Answer{}, false},
			{cephhost.Answer{State: cephhost.MayStop, Age: time.Second}, false},
			{cephhost.Answer{State: cephhost.MayStop, Age: 11 * time.Second}, true}, // from before the step
			{cephhost.Answer{State: cephhost.Needed}, true},
			{cephhost.Answer{State: cephhost.Recovering}, true},
			{cephhost.Answer{State: cephhost.NoAccess}, true},
			{cephhost.Answer{State: cephhost.Unknown}, true},
			{cephhost.Answer{State: "of-a-newer-agent"}, true},
		} {
			s := rollingAt(t, step)
			s.f.Now, s.f.Ceph = s.f.Now.Add(10*time.Second), map[haven.HostID]cephhost.Answer{"a": c.answer}
			d := StepRoll(s.State, s.f)
			if goesOn := d.Command != nil || d.Action != Nothing; goesOn == c.waits || d.WaitsForCeph != c.waits {
				t.Errorf("%s, %+v: got %+v", step, c.answer, d)
			}
		}
	}
}

func TestWaitForCephPausesAtRunTimeout(t *testing.T) {
	s := rollingAt(t, ledger.RollPrepare)
	s.f.Now, s.f.Ceph = s.f.Now.Add(time.Hour), map[haven.HostID]cephhost.Answer{"a": {State: cephhost.Recovering, Why: "Ceph is recovering"}}
	if s.apply(StepRoll(s.State, s.f).Command); s.Rollout.State != ledger.RollPaused || !strings.Contains(s.Rollout.Why, "Ceph is recovering") {
		t.Errorf("got %+v", s.Rollout.RollProgress)
	}
}

func TestWaitForCephLeavesTimeToReboot(t *testing.T) {
	s := rollingAt(t, ledger.RollReboot)
	s.f.Now = s.f.Now.Add(time.Hour)
	s.f.WaitedForCeph = s.f.Now.Add(-time.Second)
	if d := StepRoll(s.State, s.f); d.Action != Reboot {
		t.Errorf("got %+v", d)
	}
}

// The program itself may restart Ceph's daemons.
func TestBegunProgramIsFollowedWhileCephRefuses(t *testing.T) {
	s := rollingAt(t, ledger.RollRun)
	s.f.JobBegun, s.f.Ceph = true, map[haven.HostID]cephhost.Answer{"a": {State: cephhost.Recovering}}
	if d := StepRoll(s.State, s.f); d.Action != RunJob {
		t.Errorf("got %+v", d)
	}
}
