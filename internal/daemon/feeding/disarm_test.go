package feeding

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
)

// P2: the device stops only after its deadline is withdrawn, and never once it is overdue.
func TestDisarmWithdrawsBeforeItStops(t *testing.T) {
	deadline := haven.Watchdog{Bound: silence + 2*timeout, Stores: []string{"s1"}}
	terms := &watchdog.Terms{Device: "dev", Timeout: timeout, Silence: silence, KeepOpen: true}
	for _, tt := range []struct {
		name, fails     string
		agentRuns, pill bool
		writeTakes      time.Duration
		want            string
	}{
		{name: "it works", want: "lock save withdraw end stop save unlock"},
		{name: "the agent runs", agentRuns: true},
		{name: "an agent starts", fails: "lock", want: "lock"},
		{name: "poison pill", pill: true, want: "lock unlock"},
		{name: "the record is not saved", fails: "save", want: "lock save unlock"},
		{name: "no store", fails: "withdraw", want: "lock save withdraw unlock"},
		{name: "overdue meanwhile", writeTakes: overdue, want: "lock save withdraw unlock"},
		{name: "the device refuses", fails: "stop", want: "lock save withdraw end stop unlock"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now, state := lastEvent, declared()
			state.Suspend(tt.pill)
			record := watchdog.Record{
				PID: 1, Armed: true, Held: true, Shared: true, Checked: true, Device: "dev", RequestedTimeout: timeout, Timeout: timeout, Silence: silence,
				Declared: deadline, Guarantees: []haven.Watchdog{deadline},
			}
			var steps []string
			step := func(name string) error {
				if steps = append(steps, name); name == tt.fails {
					return errors.New("it fails")
				}
				return nil
			}
			b := &BackupFeeder{
				Feeder: Feeder{Now: func() time.Duration { return now }, PID: 2, HasExited: func(int, uint64) bool { return !tt.agentRuns }},
				Record: func() watchdog.Record { return record }, State: func() *State { return state },
			}
			stopped, err := b.Disarm(t.Context(), Disarmer{
				ExcludeAgents: func() (func(), error) { return func() { _ = step("unlock") }, step("lock") },
				Save:          func(r watchdog.Record) error { record = r; return step("save") },
				Withdraw: func(_ context.Context, counts func(string) bool) error {
					if !counts("s1") || counts("s2") {
						t.Error("only the declared store counts")
					}
					if next := watchdog.NewKeeper(now, terms, watchdog.Record{PID: 3}, record).Step(now, watchdog.Input{}); next.Heartbeat != 0 || next.Declare.Armed() {
						t.Errorf("after an interruption here, the next agent would declare the deadline again: %+v", next)
					}
					now += tt.writeTakes
					return step("withdraw")
				},
				StopDevice: func(string) error { return step("stop") },
				EndFeeding: func() { _ = step("end") },
			})
			works := strings.Contains(tt.want, "stop save")
			if got := strings.Join(steps, " "); got != tt.want || stopped != works || record.Armed == works {
				t.Errorf("steps %q, want %q; stopped: %v, record: %+v", got, tt.want, stopped, record)
			}
			if (err == nil) != (works || tt.agentRuns) {
				t.Errorf("error: %v", err)
			}
		})
	}
}
