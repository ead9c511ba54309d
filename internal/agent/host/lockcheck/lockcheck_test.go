package lockcheck

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestStepsRunOnlyTheirTests(t *testing.T) {
	c := New(Deps{Step: func(_ *config.Config, step config.LockRelease, _ haven.HostID) (func(context.Context) (string, error), error) {
		if step.Command[0] == "missing" {
			return nil, errors.New("no program")
		}
		return func(context.Context) (string, error) {
			switch step.Command[0] {
			case "release":
				t.Error("a test released locks")
			case "fail":
				return "", errors.New("no key\xff")
			}
			return "", nil
		}, nil
	}})
	step := func(name string, commands ...string) config.LockRelease {
		return config.LockRelease{Name: name, Command: commands[:1], TestCommand: commands[1:]}
	}
	got, failed := c.testSteps(t.Context(), &config.Config{LockRelease: []config.LockRelease{
		step("a", "release"), step("b", "release", "pass"), step("c", "release", "fail"), step("d", "missing", "pass"),
	}})
	want := []ledger.StepTest{{Name: "a"}, {Name: "b", Passed: true}, {Name: "c", Problem: "no key"}, {Name: "d", Problem: "no program"}}
	if !failed || !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTestsRunWhenDueOrAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s schedule
		for i, tt := range []struct {
			after       time.Duration
			input       string
			runs, fails bool
		}{
			{0, "a", true, false},
			{retryInterval, "a", false, false},
			{testInterval, "a", true, true},
			{time.Second, "a", false, false},
			{retryInterval, "a", true, false},
			{0, "b", true, false},
		} {
			time.Sleep(tt.after)
			ran := false
			if s.runIfDue(func() bool { ran = true; return tt.fails }, tt.input); ran != tt.runs {
				t.Errorf("step %d: ran %t", i, ran)
			}
		}
	})
}
