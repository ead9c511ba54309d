package recovery

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// The kinds of the notices about guests that do not work.
const (
	KindGuestFails = "vm-not-working"
	KindGuestWorks = "vm-not-working-over"
)

const (
	// guestAlertGathers is how long a notice waits for other guests of the same host, and guestAlertPause the shortest
	// time between two notices about one host. One cause often hits all of its guests.
	guestAlertGathers = 2 * gueststatus.SampleInterval
	guestAlertPause   = time.Minute
	// guestAlertEnds is how long a guest must be without a fault before its alert ends, so that a fault that comes and
	// goes causes one notice.
	guestAlertEnds = 5 * time.Minute
)

// guestAlerter notifies once of each guest in which its host sees a fault, again if that becomes urgent, and when it
// is over. The master's own reasons have other notices. The ledger records what was sent, for the next master.
type guestAlerter struct {
	*stepContext
	dueAt   map[haven.HostID]time.Time // of the next notice, while the host has news
	sentAt  map[haven.HostID]time.Time
	clearAt map[haven.VMID]time.Time // since when each guest with an open alert has had no fault
}

func newGuestAlerter(sc *stepContext) *guestAlerter {
	return &guestAlerter{stepContext: sc, sentAt: map[haven.HostID]time.Time{}}
}

// guestAlertLevel is what was last sent about a guest. Its values are stored in the ledger.
type guestAlertLevel string

const (
	guestAlertOver    guestAlertLevel = "over"
	guestAlertWarning guestAlertLevel = "warning"
	guestAlertUrgent  guestAlertLevel = "urgent"
)

// alertLevel is urgent if a person must act. A guest that keeps resetting may recover by itself, as after an update.
func (g *Guest) alertLevel() guestAlertLevel {
	if g.NeedsOperator && g.Reason != gueststatus.Resets {
		return guestAlertUrgent
	}
	return guestAlertWarning
}

// guestAlert is an open alert about one guest.
type guestAlert struct {
	host  haven.HostID
	level guestAlertLevel
}

// guestAlertPrefix tells the records of these alerts from the other IDs of alarms in the ledger.
const guestAlertPrefix = "guests?"

// openGuestAlerts returns the open alerts, and the time of the newest record.
func openGuestAlerts(s *ledger.State) (open map[haven.VMID]guestAlert, newest time.Time) {
	open = map[haven.VMID]guestAlert{}
	for _, sent := range s.SentAlarms { // They are in the order in which they were recorded.
		query, isRecord := strings.CutPrefix(sent.ID, guestAlertPrefix)
		if !isRecord {
			continue
		}
		record, err := url.ParseQuery(query)
		if err != nil {
			continue
		}
		newest = later(newest, sent.At)
		for _, id := range record["vm"] {
			open[haven.VMID(id)] = guestAlert{haven.HostID(record.Get("host")), guestAlertLevel(record.Get("level"))}
		}
	}
	maps.DeleteFunc(open, func(_ haven.VMID, a guestAlert) bool { return a.level == guestAlertOver })
	return open, newest
}

func (ga *guestAlerter) step(s *ledger.State) {
	open, newest := openGuestAlerts(s)
	if len(open) == 0 && !ga.anyHostSeesFault() {
		ga.dueAt, ga.clearAt = nil, nil
		return
	}
	failing := FailingGuests(s, &ga.in, &ga.cfg)
	ga.raiseDue(failing, open, newest)
	ga.endDue(s, failing, open, newest)
}

func (ga *guestAlerter) anyHostSeesFault() bool {
	for _, view := range ga.in.Hosts {
		if slices.ContainsFunc(view.Guests, func(r gueststatus.Report) bool { return r.Status.State == gueststatus.NotWorking }) {
			return true
		}
	}
	return false
}

// raiseDue sends one notice for each host that has had news for long enough.
func (ga *guestAlerter) raiseDue(failing []Guest, open map[haven.VMID]guestAlert, newest time.Time) {
	news := map[haven.HostID][]Guest{}
	for _, g := range failing {
		alert, reported := open[g.VM]
		escalates := alert.level == guestAlertWarning && g.alertLevel() == guestAlertUrgent
		if g.Reason.SeenByHost() && (!reported || escalates) {
			news[g.Host] = append(news[g.Host], g)
		}
	}
	dueAt := map[haven.HostID]time.Time{}
	for _, host := range slices.Sorted(maps.Keys(news)) {
		due, known := ga.dueAt[host]
		if !known {
			due = later(ga.now.Add(guestAlertGathers), ga.sentAt[host].Add(guestAlertPause))
		}
		if ga.now.Before(due) {
			dueAt[host] = due
			continue
		}
		ga.sentAt[host] = ga.now
		ga.raise(host, news[host], newest)
	}
	ga.dueAt = dueAt
}

func (ga *guestAlerter) raise(host haven.HostID, guests []Guest, newest time.Time) {
	var names []string
	byLevel := map[guestAlertLevel][]haven.VMID{}
	for _, g := range guests {
		names = append(names, g.Name)
		byLevel[g.alertLevel()] = append(byLevel[g.alertLevel()], g.VM)
	}
	for _, level := range slices.Sorted(maps.Keys(byLevel)) {
		ga.record(host, level, byLevel[level], newest)
	}
	first := guests[max(0, slices.IndexFunc(guests, func(g Guest) bool { return g.alertLevel() == guestAlertUrgent }))]
	n := Notice{
		Kind: KindGuestFails, Alarm: true, Urgent: first.alertLevel() == guestAlertUrgent, Host: host, DedupKey: fmt.Sprint(newest.UnixMilli()),
		Text:   fmt.Sprintf("%s on %s does not work: %s. %s.", first.Name, host, first.Detail, first.Response),
		Advice: "For the next step, run: haven explain " + vmArgument(first.Name),
	}
	if len(guests) == 1 {
		n.VM, n.Title = first.VM, first.Name+" does not work"
	} else {
		n.Text = fmt.Sprintf("%d VMs on %s do not work: %s. For example, %s", len(guests), host, SomeNames(names), n.Text)
	}
	ga.notice(n)
}

// endDue ends the alerts of the guests that have had no fault for long enough. Those of one host that are nearly due
// share the notice.
func (ga *guestAlerter) endDue(s *ledger.State, failing []Guest, open map[haven.VMID]guestAlert, newest time.Time) {
	stillFails := map[haven.VMID]bool{}
	for _, g := range failing {
		stillFails[g.VM] = true
	}
	clearAt := map[haven.VMID]time.Time{}
	due, nearlyDue := map[haven.HostID]bool{}, map[haven.HostID][]haven.VMID{}
	for id, alert := range open {
		if stillFails[id] {
			continue
		}
		since, known := ga.clearAt[id]
		if !known {
			since = ga.now
		}
		clearAt[id] = since
		left := guestAlertEnds - ga.now.Sub(since)
		if left <= guestAlertPause {
			nearlyDue[alert.host] = append(nearlyDue[alert.host], id)
		}
		if left <= 0 {
			due[alert.host] = true
		}
	}
	ga.clearAt = clearAt
	for _, host := range slices.Sorted(maps.Keys(due)) {
		ga.end(s, host, nearlyDue[host], newest)
	}
}

func (ga *guestAlerter) end(s *ledger.State, host haven.HostID, ids []haven.VMID, newest time.Time) {
	var names []string
	allWork := true
	for _, id := range ids {
		runsOn := host
		if vm := s.VMs[id]; vm != nil {
			runsOn = vm.Owner
		}
		info, _ := ga.currentInventory(runsOn).Find(id)
		g := GuestOf(s, id, info.Name, runsOn, &ga.in, &ga.cfg)
		names = append(names, g.Name)
		allWork = allWork && g.State == gueststatus.Working
	}
	slices.SortFunc(names, natural.Compare)
	n := Notice{Kind: KindGuestWorks, Host: host, DedupKey: fmt.Sprint(newest.UnixMilli())}
	n.Text = fmt.Sprintf("Haven no longer sees a fault in %s, but has no sign that %s.", SomeNames(names), plain.SingularOrPlural(len(ids), "it works", "they all work"))
	if allWork {
		n.Text = fmt.Sprintf("%s %s again.", SomeNames(names), plain.SingularOrPlural(len(ids), "works", "work"))
	}
	if len(ids) == 1 {
		n.VM, n.Title = ids[0], "The alarm about "+names[0]+" has ended"
	}
	ga.record(host, guestAlertOver, ids, newest)
	ga.notice(n)
}

// record proposes the record of a notice. The ledger ignores one that is not later than an equal one, and the clocks
// of masters may differ.
func (ga *guestAlerter) record(host haven.HostID, level guestAlertLevel, ids []haven.VMID, newest time.Time) {
	record := url.Values{"host": {string(host)}, "level": {string(level)}}
	for _, id := range slices.Sorted(slices.Values(ids)) {
		record.Add("vm", string(id))
	}
	sent := ledger.SentAlarm{ID: guestAlertPrefix + record.Encode(), At: later(ga.now, newest.Add(time.Millisecond))}
	ga.propose(ledger.RecordSent{Alarms: []ledger.SentAlarm{sent}})
}
