package views

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// maxTimers is how many timers a status lists.
const maxTimers = 10

// withoutCountdown removes the time that is left from a hold in a stale view. Without a master, nothing happens when
// that time is over.
func withoutCountdown(h haven.Hold, stale bool) haven.Hold {
	if stale && h.Reason == haven.HoldGrace {
		h.Detail = "the cluster has just started; nothing is fenced without a master"
	}
	return h
}

// timers returns the waits that delay a restart. Only the master knows them.
func (vw *Views) timers(j *detect.Result, now time.Time) (out []client.Timer) {
	m := vw.d.Master.CurrentTerm()
	if m == nil || j == nil {
		return nil
	}
	all := slices.DeleteFunc(slices.Concat(j.Timers, m.Timers()), func(t recovery.Timer) bool { return !t.Until.After(now) })
	slices.SortStableFunc(all, func(a, b recovery.Timer) int { return cmp.Or(cmp.Compare(a.VM, b.VM), a.Until.Compare(b.Until)) })
	for _, t := range all[:min(len(all), maxTimers)] {
		left := max(time.Second, t.Until.Sub(now).Round(time.Second))
		out = append(out, client.Timer{
			Kind: string(t.Kind), Host: t.Host, Name: t.VM, Until: t.Until.UTC(),
			Text: fmt.Sprintf("In %s (%s UTC), %s.", plain.Duration(left), t.Until.UTC().Format(time.TimeOnly), t.ExpiryText()),
		})
	}
	return out
}
