package paths

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// maxNamed is how many hosts or addresses a message lists.
const maxNamed = 5

// reports maps each lost path to the hosts that report it. A lost path is an address at which a
// host does not answer, although it answers at another.
type reports map[peer.LostPath][]haven.HostID

// reportedLostPaths returns the lost paths between hosts that report to this master. more is true if it left out a path
// because the host at the far end does not report.
func (m *Monitor) reportedLostPaths() (all reports, more bool) {
	all = reports{}
	connected := m.d.Evidence.Connected(time.Now().Add(-m.d.Hosts.ConnectedTimeout()))
	for _, from := range connected {
		r := m.d.Evidence.ReportOf(from)
		if r == nil {
			continue
		}
		for _, p := range r.LostPaths {
			if _, up := slices.BinarySearch(connected, p.Host); up {
				all[p] = append(all[p], from)
			} else {
				more = true
			}
		}
	}
	return all, more
}

// likelyFaults returns the lost paths that point to the likely fault, sorted. A host whose own link is dead reports
// its paths to all other hosts as lost, although those hosts are healthy. A path is therefore left out if
// every host that reports it has an address that even more hosts report as lost.
func (r reports) likelyFaults() []peer.LostPath {
	reported := map[haven.HostID]int{}
	for p, by := range r {
		reported[p.Host] = max(reported[p.Host], len(by))
	}
	all := slices.SortedFunc(maps.Keys(r), func(a, b peer.LostPath) int { return a.Address.Compare(b.Address) })
	return slices.DeleteFunc(all, func(p peer.LostPath) bool {
		return !slices.ContainsFunc(r[p], func(by haven.HostID) bool { return reported[by] <= len(r[p]) })
	})
}

// Warning returns the hosts that have lost a path, and a description. Only the master knows them.
func (m *Monitor) Warning() (hosts []haven.HostID, text string) {
	all, _ := m.reportedLostPaths()
	return describe(all.likelyFaults())
}

func describe(lost []peer.LostPath) (hosts []haven.HostID, text string) {
	var addresses []string
	for _, p := range lost {
		hosts, addresses = append(hosts, p.Host), append(addresses, p.Address.String())
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), "no answer at " + plain.JoinAtMost(addresses, maxNamed) + "; the agents use another network path"
}

// alarm decides when to notify operators of lost paths. One failure reaches the master in many reports, so
// alarm waits until two consecutive checks find the same lost paths, but for at most maxUnsettled checks.
type alarm struct {
	last      []peer.LostPath
	notified  map[peer.LostPath]bool
	unsettled int
}

const maxUnsettled = 3

// step returns the kind of the notification that is due, or "". more means that paths are lost which are not listed.
func (a *alarm) step(lost []peer.LostPath, more bool) string {
	settled := slices.Equal(lost, a.last)
	a.last = lost
	switch {
	case !settled && a.unsettled < maxUnsettled:
		a.unsettled++
		return ""
	case len(lost) == 0 && !more && len(a.notified) > 0:
		*a = alarm{}
		return notify.KindPathsOK
	}
	kind, known := "", a.notified
	if a.unsettled = 0; len(lost) > 0 {
		a.notified = map[peer.LostPath]bool{}
	}
	for _, p := range lost {
		if a.notified[p] = true; !known[p] {
			kind = notify.KindPathLost
		}
	}
	return kind
}

func (m *Monitor) notify(a *alarm) {
	if !m.d.Consensus.IsMaster() {
		*a = alarm{}
		return
	}
	all, more := m.reportedLostPaths()
	lost := all.likelyFaults()
	e := notify.Event{Kind: a.step(lost, more), Text: "Every host answers at all its addresses again"}
	switch e.Kind {
	case "":
		return
	case notify.KindPathLost:
		hosts, text := describe(lost)
		e.Text = fmt.Sprintf("%s: %s", plain.JoinAtMost(hosts, maxNamed), text)
	}
	e.ID = notify.NewID(e.Kind, string(m.d.Host), time.Now().UTC().Format(time.RFC3339))
	m.d.Notices.Notify(e)
}
