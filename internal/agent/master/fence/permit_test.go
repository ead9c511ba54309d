package fence

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// The permit is checked again right before a power command. It is refused if the BMC turns out to be another
// host's during this attempt (P2), or if an operator has put the host into maintenance meanwhile.
func TestPermitIsRecheckedBeforeThePowerCommand(t *testing.T) {
	const uuidA, uuidB = "a1234567-89ab-cdef-a123-456789abcd01", "b1234567-89ab-cdef-a123-456789abcd02"
	for _, tt := range []struct {
		name string
		guid fencing.GUID
		then ledger.Command
		want string // in the refusal; empty if the command is sent
	}{
		{name: "its own BMC", guid: "a123456789abcdefa123456789abcd01"},
		{name: "another host's BMC", guid: "b123456789abcdefa123456789abcd02", want: "is the UUID " + uuidB},
		{name: "maintenance", guid: "a123456789abcdefa123456789abcd01", then: ledger.SetMaintenance{Host: "a", On: true, By: "maria", At: time.Now()}, want: "no longer current"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := &fakeSupply{guid: tt.guid}
			fences := map[haven.HostID][][]power.Device{"a": {{{Name: "bmc", Key: "ka", Address: "ka", Driver: b}}}}
			master := newTestMaster(config.Default(config.ProfileNormal), fences)
			index := uint64(0)
			apply := func(cmds ...ledger.Command) {
				t.Helper()
				data, err := ledger.Encode(cmds...)
				if err != nil {
					t.Fatal(err)
				}
				index++
				errs, ok := master.ledger.Apply(index, 1, data).([]error)
				if err := errors.Join(errs...); err != nil || !ok {
					t.Fatal(err)
				}
			}
			now := time.Now()
			entry := ledger.Entry{At: now, Term: haven.Term{Generation: 1, Term: 1}, By: "m"}
			apply(ledger.Found{Cluster: "c", Generation: 1, By: "m", At: now},
				ledger.RegisterHost{Host: "a", Boot: "a1", State: "s", Incarnation: 1, UUID: uuidA},
				ledger.RegisterHost{Host: "b", Boot: "b1", State: "s", Incarnation: 1, UUID: uuidB},
				ledger.OpenIncident{ID: "i", Host: "a", Boot: "a1", Verdict: haven.VerdictFailed, Entry: entry},
				ledger.NoteIncident{ID: "i", Step: haven.StepConfirmed, Verdict: haven.VerdictFailed, Entry: entry},
				ledger.BeginFence{ID: "i", Attempt: ledger.FenceAttempt{N: 1, Action: haven.ActionOff, Term: entry.Term, By: "m", BegunAt: now}})
			if tt.then != nil {
				apply(tt.then)
			}
			result := &detect.Result{At: now, Hosts: map[haven.HostID]int{"a": 0}, Boots: map[haven.HostID]haven.BootID{"a": "a1"}}
			result.Output.Hosts = []detector.HostResult{{Host: "a", Verdict: haven.VerdictFailed, FenceAllowed: true}}
			master.detect.Loop.Result.Store(result)
			action := recovery.Fence{Incident: "i", N: 1, Host: "a", Boot: "a1"}
			out, err := fencing.ExecuteClimb(t.Context(), fencing.DefaultClimbPolicy(), master.fence.Levels("a"), func(context.Context) error { return master.fence.checkAttempt(action) })
			if err != nil {
				t.Fatal(err)
			}
			if tt.want == "" {
				if b.sent != 1 {
					t.Errorf("%d commands: %s", b.sent, out.Detail)
				}
				return
			}
			if b.sent > 0 || !errors.Is(out.Err, fencing.ErrNotPermitted) || !strings.Contains(out.Detail, tt.want) {
				t.Errorf("%d commands, %v, want %q: %s", b.sent, out.Err, tt.want, out.Detail)
			}
		})
	}
}
