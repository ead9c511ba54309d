package fencing

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// FenceRecord is one power-off in the ledger's history. It is written before the command is sent, so it
// counts even if the command failed. It is removed only if it is certain that none was sent.
type FenceRecord struct {
	Host     haven.HostID     `json:"host"`
	Incident haven.IncidentID `json:"incident"`
	At       time.Time        `json:"at"` // wall clock of the master that wrote it
}

// Limit is the power-off limit (P6). It blocks only power commands, and does not apply to a host that gets
// a proof without one.
type Limit struct {
	// Count is how many power-offs are allowed in a window. 0 allows none; there is no value for "no
	// limit".
	Count int `json:"count"`
	// Window is how long each of them counts.
	Window time.Duration `json:"window"`
}

// Validate checks the values.
func (l Limit) Validate() error {
	if l.Count < 0 {
		return fmt.Errorf("limit count %d: want 0 or more", l.Count)
	}
	if l.Window < time.Minute {
		return fmt.Errorf("limit window %s: want at least 1m", l.Window)
	}
	return nil
}

// Allowance is the limit's decision about one more power-off.
type Allowance struct {
	Allowed bool
	Used    int
	// Until is when it is allowed again if no other comes first. It is zero
	// when it is allowed, and when it never will be.
	Until time.Time
	Why   string
}

// Allow decides about one more power-off of host in incident, at the wall-clock time now. The history is
// in ledger order.
//
// A power-off that is in the history and still counts may continue, so that a new master can resume it
// without counting it twice. Masters' clocks differ: a record dated in the future counts, and no record is
// taken as older than one before it in the ledger.
func (l Limit) Allow(now time.Time, history []FenceRecord, incident haven.IncidentID, host haven.HostID) Allowance {
	used, resumed := l.counting(now.Round(0), history, incident, host)
	a := Allowance{Used: len(used)}
	switch {
	case l.Count <= 0:
		a.Why = "fencing.limit is 0, so Haven powers nothing off"
	case resumed:
		a.Allowed = true
		a.Why = "this power-off is already counted"
	case len(used) < l.Count:
		a.Allowed = true
		a.Why = fmt.Sprintf("%d of %s used within %s", len(used), plain.Count(l.Count, "power-off"), plain.Duration(l.Window))
	default:
		slices.SortFunc(used, time.Time.Compare)
		a.Until = used[len(used)-l.Count].Add(l.Window)
		a.Why = fmt.Sprintf("%d of %s used within %s; the next is allowed at %s",
			len(used), plain.Count(l.Count, "power-off"), plain.Duration(l.Window), a.Until.Format(time.DateTime))
	}
	return a
}

// counting returns the times of the records that still count, and whether one
// of them is for this incident and host.
func (l Limit) counting(now time.Time, history []FenceRecord, incident haven.IncidentID, host haven.HostID) ([]time.Time, bool) {
	type key struct {
		incident haven.IncidentID
		host     haven.HostID
	}
	var (
		times   []time.Time
		floor   time.Time
		resumed bool
		at      = map[key]int{}
	)
	for _, rec := range history {
		t := later(rec.At.Round(0), floor)
		if !rec.At.After(now) {
			floor = t
		}
		if !t.Add(l.Window).After(now) {
			continue
		}
		k := key{rec.Incident, rec.Host}
		if i, dup := at[k]; dup && rec.Incident != "" {
			times[i] = later(times[i], t)
		} else {
			at[k] = len(times)
			times = append(times, t)
		}
		resumed = resumed || (incident != "" && k == key{incident, host})
	}
	return times, resumed
}
