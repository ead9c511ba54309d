package readiness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
)

// Settle is how long an answer must last before people are notified. A start-up, a change of
// master and an ordinary failover are over by then.
const Settle = time.Minute

// Alarm decides when to notify people that readiness has changed. The zero value is that of a
// new master, which notifies only if the cluster is not ready.
type Alarm struct {
	lostAt   time.Time                  // since when the cluster is not ready
	readyAt  time.Time                  // since when it is ready
	seen     map[client.Cause]time.Time // since when each cause blocks
	notified []client.Cause             // the causes reported since the cluster was last ready
}

// Step takes the present answer and returns the notice that is due, if any. Each cause is
// reported once, until the cluster is ready again.
func (a *Alarm) Step(now time.Time, r client.Readiness) (recovery.Notice, bool) {
	seen := map[client.Cause]time.Time{}
	var lines, causes []string
	news := false
	for _, p := range r.Problems {
		if p.Level != client.LevelBlocking {
			continue
		}
		since, known := a.seen[p.Cause]
		if !known {
			since = now
		}
		if seen[p.Cause] = since; now.Sub(since) < Settle {
			continue
		}
		if !slices.Contains(a.notified, p.Cause) {
			a.notified, news = append(a.notified, p.Cause), true
		}
		lines, causes = append(lines, strings.TrimSuffix(p.Text()+". "+p.Fix, ". ")+"."), append(causes, string(p.Cause))
	}
	a.seen = seen
	if r.State != client.ReadinessReady {
		a.readyAt = time.Time{}
	} else if a.readyAt.IsZero() {
		a.readyAt = now
	}
	switch {
	case news:
		if a.lostAt.IsZero() {
			a.lostAt = now
		}
		slices.Sort(causes)
		text := "Failover would not work: " + strings.Join(lines[:min(len(lines), noticeProblems)], " ")
		if more := len(lines) - noticeProblems; more > 0 {
			text += fmt.Sprintf(" There are %d more.", more)
		}
		return recovery.Notice{Kind: notify.KindNotReady, Alarm: true, About: a.episode() + strings.Join(slices.Compact(causes), ","), Text: text}, true
	case len(a.notified) > 0 && !a.readyAt.IsZero() && now.Sub(a.readyAt) >= Settle:
		n := recovery.Notice{Kind: notify.KindReady, About: a.episode(), Text: "Failover works again. " + r.Summary}
		a.notified, a.lostAt = nil, time.Time{}
		return n, true
	}
	return recovery.Notice{}, false
}

// noticeProblems is how many problems a notice spells out.
const noticeProblems = 3

// episode tells one loss of readiness from the next, so that it is not taken for a repeat.
func (a *Alarm) episode() string { return a.lostAt.UTC().Format("20060102T1504Z") + " " }
