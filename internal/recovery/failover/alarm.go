package failover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// AlarmDelay is how long a change of failover readiness must last before operators are notified. A start-up, a
// change of master and an ordinary failover are over by then.
const AlarmDelay = time.Minute

// Alarm decides when to notify people that readiness has changed. The zero value is that of a
// new master, which notifies only if the cluster is not ready.
type Alarm struct {
	lostAt   time.Time                  // since when the cluster is not ready
	readyAt  time.Time                  // since when it is ready
	seen     map[client.Cause]time.Time // since when each cause blocks
	notified []client.Cause             // the causes reported since the cluster was last ready
}

// Step takes the current readiness and returns the notice that is due, if any. Each cause is reported only
// once until the cluster is ready again.
func (a *Alarm) Step(now time.Time, r client.Readiness) (recovery.Notice, bool) {
	problems := slices.DeleteFunc(slices.Clone(r.Problems), func(p client.ReadinessProblem) bool {
		return p.Level != client.LevelBlocking || p.Cause == client.CauseVMNetwork // That has its own notification.
	})
	seen, news := map[client.Cause]time.Time{}, false
	for _, p := range problems {
		since, known := a.seen[p.Cause]
		if !known {
			since = now
		}
		seen[p.Cause] = since
		news = news || (now.Sub(since) >= AlarmDelay && !slices.Contains(a.notified, p.Cause))
	}
	a.seen = seen
	if r.State != client.ReadinessReady {
		a.readyAt = time.Time{}
	} else if a.readyAt.IsZero() {
		a.readyAt = now
	}
	switch {
	case news:
		return a.lost(now, problems), true
	case len(a.notified) > 0 && !a.readyAt.IsZero() && now.Sub(a.readyAt) >= AlarmDelay:
		n := recovery.Notice{Kind: notify.KindReady, DedupKey: a.episode(), Text: "Failover works again. " + r.Summary}
		a.notified, a.lostAt = nil, time.Time{}
		return n, true
	}
	return recovery.Notice{}, false
}

// lost returns one notice for all blocking problems, including those that have not yet lasted for AlarmDelay.
func (a *Alarm) lost(now time.Time, problems []client.ReadinessProblem) recovery.Notice {
	if a.lostAt.IsZero() {
		a.lostAt = now
	}
	n := recovery.Notice{Kind: notify.KindNotReady, Alarm: true}
	parts := []string{"Failover would not work."}
	if i := slices.IndexFunc(problems, func(p client.ReadinessProblem) bool { return p.Cause == client.CauseVMStorage }); i >= 0 {
		problems[0], problems[i] = problems[i], problems[0] // This is an outage now, and not a risk.
		n.Title, n.Advice = "VM storage has failed", "Repair the storage now. For details, run: haven status"
		parts[0] = "VMs cannot use their disks."
	}
	if len(problems) == 1 && problems[0].Cause == client.CauseStartGuard {
		n.Title, parts[0] = "The start guard does not work", "A start by hand could run a VM twice."
	}
	for i, p := range problems {
		if !slices.Contains(a.notified, p.Cause) {
			a.notified = append(a.notified, p.Cause)
		}
		if i < noticeProblems {
			parts = append(parts, "Problem: "+p.Text()+".")
			if p.Fix != "" {
				parts = append(parts, "Fix: "+p.Fix+".")
			}
		}
	}
	if more := len(problems) - noticeProblems; more > 0 {
		parts = append(parts, "And "+plain.Count(more, "more problem")+".")
	}
	n.DedupKey, n.Text = a.episode()+fmt.Sprint(a.notified), strings.Join(parts, " ")
	return n
}

// noticeProblems is how many problems a notice spells out.
const noticeProblems = 3

// episode returns an identifier for the current loss of readiness, so that its notices are not dropped as
// duplicates of earlier ones.
func (a *Alarm) episode() string { return a.lostAt.UTC().Format("20060102T1504Z") + " " }
