package ledger

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// P7: since when a VM waits for its start is in the ledger. It outlives refusals,
// failures and the death of targets, and ends when the VM runs.
func TestQueuedSince(t *testing.T) {
	later := func(c ReportOrder) ReportOrder { c.At = stamp.Add(time.Hour); return c }
	bc := []Absence{not("b", "b1"), not("c", "c1")}
	died := proved("i2", "b", "b1")
	died.Proof.At = stamp.Add(time.Hour)
	for name, tt := range map[string]struct {
		cmds []Command
		want time.Time
	}{
		"runs":             {cmds: three()},
		"owner dead":       {cmds: dead(), want: stamp},
		"ordered":          {cmds: ordered(), want: stamp},
		"refused":          {cmds: with(ordered(), later(report(vm1, 2, "b", "b1", haven.OrderRefused))), want: stamp},
		"failed":           {cmds: with(ordered(), later(report(vm1, 2, "b", "b1", haven.OrderFailed))), want: stamp},
		"target dead":      {cmds: with(ordered(), opened("i2", "b", "b1"), note("i2", haven.StepConfirmed), died), want: stamp},
		"started":          {cmds: with(ordered(), report(vm1, 2, "b", "b1", haven.OrderStarted))},
		"found elsewhere":  {cmds: with(dead(), MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1", Absent: bc})},
		"ended by itself":  {cmds: with(three(), FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", At: stamp.Add(time.Minute)}), want: stamp.Add(time.Minute)},
		"started and lost": {cmds: with(ordered(), report(vm1, 2, "b", "b1", haven.OrderStarted), FreeVM{VM: vm1, Epoch: 2, Host: "b", Boot: "b1", At: stamp.Add(time.Minute)}), want: stamp.Add(time.Minute)},
	} {
		if got := build(t, tt.cmds...).VMs[vm1].QueuedAt; !got.Equal(tt.want) {
			t.Errorf("%s: queued since %s, want %s", name, got, tt.want)
		}
	}
}
