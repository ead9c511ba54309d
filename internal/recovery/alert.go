package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// alerter notifies operators of holds (recorded reasons why recovery is waiting), and of situations that
// need their action. It changes nothing in the cluster.
type alerter struct {
	*stepContext

	holds          map[holdKey]*holdRecord
	announced      map[Notice]announcement
	disarmWaitsFor string // the work in progress that delays a disarm

	replacedFirmware map[firmwareKey]bool // those that were announced
}

func newAlerter(sc *stepContext) *alerter {
	return &alerter{
		stepContext: sc,
		holds:       map[holdKey]*holdRecord{},
	}
}

// holdKey names a hold across steps.
type holdKey struct{ of, id, reason string }

// holdRecord is what this master remembers of a hold.
type holdRecord struct {
	held    Held
	since   time.Time
	alarmed time.Time
	// ended is when the hold ended, or zero while it lasts. The record remains until the end is announced.
	ended time.Time
}

// maxNamesInMessage is how many VMs one alarm names.
const maxNamesInMessage = 5

// watchHolds notifies of holds that begin, end or last. Incident timelines also show the beginnings
// and ends; this serves the log, and the holds that have no timeline.
func (al *alerter) watchHolds(s *ledger.State) {
	now := map[holdKey]bool{}
	for _, h := range Holds(s, al.in.SafetyLimits) {
		key := holdKey{h.SubjectKind, h.ID, h.Hold.Reason}
		now[key] = true
		memo := al.holds[key]
		if memo == nil || !memo.ended.IsZero() {
			// Since may come from another master's clock, so it is used only if it is in the past.
			since := al.now
			if at := h.Hold.Since; !at.IsZero() && at.Before(since) {
				since = at
			}
			memo = &holdRecord{since: since}
			al.holds[key] = memo
			al.holdBegins(h, memo.since)
		}
		memo.held = h
	}
	for _, key := range slices.SortedFunc(maps.Keys(al.holds), compareKeys) {
		if now[key] {
			continue
		}
		memo := al.holds[key]
		if memo.ended.IsZero() {
			memo.ended = al.now
		}
		if !al.stillDown(s, memo.held) {
			al.holdOver(memo)
			delete(al.holds, key)
		}
	}
	al.alarmHolds()
}

// stillDown reports whether the VMs that a hold kept from running still do not run. The end
// of the hold is not announced before they do: it would read as an all-clear.
func (al *alerter) stillDown(s *ledger.State, h Held) bool {
	switch h.SubjectKind {
	case HeldIncident:
		in := s.Incidents[haven.IncidentID(h.ID)]
		if in == nil || !in.Open() {
			return false
		}
		return in.Proof != nil || !al.in.Hosts[in.Host].Connected
	case HeldVM:
		vm := s.VMs[haven.VMID(h.ID)]
		if vm == nil || vm.Desired != ledger.DesiredRunning {
			return false
		}
		ownerStillOff := h.Hold.Reason == haven.HoldHostShutDown && !al.in.Hosts[vm.Owner].Connected
		return vm.Phase != ledger.PhaseOwned || ownerStillOff
	case HeldCluster: // It may give way to another hold, as the start-up grace does.
		return slices.ContainsFunc(s.OpenIncidents(), func(in *ledger.Incident) bool {
			return in.Proof != nil || hasFailed(s, in, al.in.Hosts[in.Host])
		})
	}
	return false
}

// holdBegins notifies of a hold that has no timeline.
func (al *alerter) holdBegins(h Held, since time.Time) {
	switch {
	case h.SubjectKind == HeldHost && h.Hold.Reason == haven.HoldIdentity:
		al.notice(Notice{Kind: "fence-device-mismatch", Alarm: true, Host: h.Host, DedupKey: holdInstance("", since), Text: plain.WithSubject(h.Host, h.Hold.Detail)})
	case h.Hold.Reason == haven.HoldStorageCut: // Each of its steps has a notice.
	case h.SubjectKind == HeldHost:
		al.notice(Notice{Kind: "awaits-release", Alarm: true, Host: h.Host, DedupKey: holdInstance("", since), Text: plain.WithSubject(h.Host, h.Hold.Detail)})
	case h.SubjectKind == HeldCluster:
		al.notice(Notice{
			Kind: "brake-holds", Alarm: h.Hold.Reason != haven.HoldGrace,
			Hold: h.Hold.Reason, DedupKey: holdInstance(h.Hold.Reason, since), Text: plain.Hold(h.Hold, nil),
		})
	}
}

// holdOver notifies that a hold has ended.
func (al *alerter) holdOver(memo *holdRecord) {
	h := memo.held
	al.notice(Notice{
		Kind: "hold-over", Host: h.Host, VM: vmOf(h), Incident: incidentOf(h),
		Hold: h.Hold.Reason, DedupKey: holdInstance(h.Hold.Reason, memo.since),
		Text: fmt.Sprintf("%s is no longer on hold after %s (was: %s)", cmp.Or(h.Name, string(h.Host), "Failover"), plain.Duration(memo.ended.Sub(memo.since)), plain.HoldTitle(h.Hold.Reason)),
	})
}

// alarmHolds repeats an alarm for every hold that lasts. VM holds with the same reason share one
// alarm: a rack that waits for capacity is one problem.
func (al *alerter) alarmHolds() {
	if al.cfg.HoldAlarmAfter <= 0 {
		return
	}
	vms := map[string][]*holdRecord{}
	for _, key := range slices.SortedFunc(maps.Keys(al.holds), compareKeys) {
		memo := al.holds[key]
		switch {
		case !memo.ended.IsZero(), key.reason == haven.HoldStorageCut:
		case key.reason == haven.HoldAfterOutage, key.reason == haven.HoldGrace, key.reason == haven.HoldStartAfter: // They end by themselves.
		case key.reason == haven.HoldHostShutDown: // Its action-required notice is repeated.
		case key.of == HeldVM && key.reason == haven.HoldActionNone: // The VM's policy asks for it.
		case !al.alarmDue(memo):
		case key.of == HeldVM:
			vms[key.reason] = append(vms[key.reason], memo)
		default:
			memo.alarmed = al.now
			h := memo.held
			al.notice(Notice{
				Kind: "hold-lasts", Alarm: true, Host: h.Host, Incident: incidentOf(h),
				Hold: key.reason, DedupKey: holdInstance(key.reason, memo.since),
				Text: fmt.Sprintf("%s has been on hold for %s. %s", cmp.Or(h.Host, "Failover"), plain.Duration(al.now.Sub(memo.since)), plain.Hold(h.Hold, nil)),
			})
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(vms)) {
		al.alarmVMs(reason, vms[reason])
	}
}

func (al *alerter) alarmVMs(reason string, memos []*holdRecord) {
	var names []string
	longest := al.now
	for _, memo := range memos {
		memo.alarmed = al.now
		if memo.since.Before(longest) {
			longest = memo.since
		}
		names = append(names, memo.held.Name)
	}
	al.notice(Notice{
		Kind: "hold-lasts", Alarm: true, Hold: reason, DedupKey: "vms/" + reason,
		Title: "VMs are still on hold: " + plain.HoldTitle(reason),
		Text: fmt.Sprintf("%d %s been on hold for up to %s (%s): %s",
			len(memos), plain.SingularOrPlural(len(memos), "VM has", "VMs have"), plain.Duration(al.now.Sub(longest)), plain.HoldTitle(reason), plain.ListAtMost(names, maxNamesInMessage)),
	})
}

func (al *alerter) alarmDue(memo *holdRecord) bool {
	if memo.alarmed.IsZero() {
		return al.now.Sub(memo.since) >= al.cfg.HoldAlarmAfter
	}
	return al.now.Sub(memo.alarmed) >= al.cfg.HoldAlarmEvery
}

// watchDisarm notifies when a disarm that waited for work in progress takes effect.
func (al *alerter) watchDisarm(s *ledger.State) {
	pending := ""
	if s.Disarm != nil {
		pending = DescribePendingWork(s.DisarmPending())
	}
	switch {
	case pending != "" && al.disarmWaitsFor == "":
		al.notice(Notice{Kind: "disarm-pending", DedupKey: holdInstance("", s.Disarm.At), Text: "Disarmed by " + s.Disarm.By + "; still in progress: " + pending})
	case pending == "" && al.disarmWaitsFor != "" && s.Disarm != nil:
		al.notice(Notice{Kind: "disarmed", DedupKey: holdInstance("", s.Disarm.At), Text: "Recovery is now fully disarmed: Haven fences and restarts nothing"})
	}
	al.disarmWaitsFor = pending
}

func compareKeys(a, b holdKey) int {
	return cmp.Or(strings.Compare(a.of, b.of), strings.Compare(a.id, b.id), strings.Compare(a.reason, b.reason))
}

// holdInstance returns a Notice.DedupKey value from a hold's reason and starting minute, so that a recurrence gets its own
// notice.
func holdInstance(reason string, since time.Time) string {
	return strings.TrimPrefix(reason+"/"+since.UTC().Format("20060102T1504Z"), "/")
}

func vmOf(h Held) haven.VMID {
	if h.SubjectKind == HeldVM {
		return haven.VMID(h.ID)
	}
	return ""
}

func incidentOf(h Held) haven.IncidentID {
	if h.SubjectKind == HeldIncident {
		return haven.IncidentID(h.ID)
	}
	return ""
}
