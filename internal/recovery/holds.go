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
)

// What a hold can be of.
const (
	HeldCluster  = "cluster"
	HeldIncident = "incident"
	HeldVM       = "vm"
	HeldHost     = "host" // that was fenced: it is given no VMs
)

// Held is one hold, of whatever.
type Held struct {
	Of   string // HeldCluster, HeldIncident, HeldVM or HeldHost
	ID   string // of the incident, VM or host
	Host haven.HostID
	Name string // of the VM
	Hold haven.Hold
}

// Holds lists everything that is held: by the brakes and the operator in the
// whole cluster, and each incident and VM.
func Holds(s *ledger.State, brakes []haven.Hold) []Held {
	var all []Held
	if d := s.Disarm; d != nil {
		all = append(all, Held{Of: HeldCluster, Hold: disarmed(s)})
	}
	if hold := generation(s); hold.Reason != "" {
		all = append(all, Held{Of: HeldCluster, Hold: hold})
	}
	for _, b := range brakes {
		all = append(all, Held{Of: HeldCluster, Hold: b})
	}
	for _, in := range s.OpenIncidents() {
		if hold := IncidentHold(in); hold.Reason != "" {
			all = append(all, Held{Of: HeldIncident, ID: string(in.ID), Host: in.Host, Hold: hold})
		}
	}
	for _, id := range s.HostIDs() {
		for _, hold := range []haven.Hold{AwaitsRelease(s.Hosts[id]), wrongDevice(s.Hosts[id])} {
			if hold.Reason != "" {
				all = append(all, Held{Of: HeldHost, ID: string(id), Host: id, Hold: hold})
			}
		}
	}
	var held []*ledger.VM // few of many
	for _, vm := range s.VMs {
		if vm.Hold.Reason != "" {
			held = append(held, vm)
		}
	}
	slices.SortFunc(held, func(a, b *ledger.VM) int { return cmp.Compare(a.ID, b.ID) })
	for _, vm := range held {
		all = append(all, Held{Of: HeldVM, ID: string(vm.ID), Host: vm.Owner, Name: vm.Name, Hold: vm.Hold})
	}
	return all
}

// AwaitsRelease is the hold of a host that was fenced and not released. While it
// is away there is nothing to be released.
func AwaitsRelease(h *ledger.Host) haven.Hold {
	if h.Fenced == nil || h.ProvedDead() {
		return haven.Hold{}
	}
	return haven.Hold{
		Reason: haven.HoldRelease, Since: h.RegisteredAt,
		Detail: fmt.Sprintf("it is back after it was fenced in incident %s (%s); it is given no VMs until 'haven fence release %s'", h.Fenced.Incident, h.Fenced.Proof, h.ID),
	}
}

// wrongDevice is the hold of a host of which a fence device seems to be another
// host's: nothing is powered off on a guess (P2).
func wrongDevice(h *ledger.Host) haven.Hold {
	why := h.Power.Blocked()
	if why == "" {
		return haven.Hold{}
	}
	return haven.Hold{Reason: haven.HoldIdentity, Detail: fmt.Sprintf(
		"%s; nothing is powered off on a guess: 'haven host trust-bmc %s' when the device is its own, 'haven fence confirm %s' when the host is off", why, h.ID, h.ID)}
}

// disarmed is the hold that an operator's disarm makes.
func disarmed(s *ledger.State) haven.Hold {
	d := s.Disarm
	detail := d.By + " disarmed recovery"
	if d.Reason != "" {
		detail += " (" + d.Reason + ")"
	}
	if incidents, orders := s.DisarmPending(); len(incidents)+len(orders) > 0 {
		detail += "; pending: " + Finishing(incidents, orders)
	}
	return haven.Hold{Reason: haven.HoldDisarmed, Detail: detail + "; 'haven arm' ends it", Since: d.At}
}

// Finishing says what is being finished before a disarm takes effect.
func Finishing(incidents []haven.IncidentID, orders []haven.VMID) string {
	var parts []string
	if len(incidents) > 0 {
		parts = append(parts, fmt.Sprintf("incident %s is being finished", joined(incidents)))
	}
	if len(orders) > 0 {
		parts = append(parts, fmt.Sprintf("%d VMs are being started", len(orders)))
	}
	return strings.Join(parts, ", ")
}

func joined[T ~string](ids []T) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = string(id)
	}
	return strings.Join(words, ", ")
}

// generation is the hold after a restore of the ledger.
func generation(s *ledger.State) haven.Hold {
	awaited := s.AwaitedHosts()
	if len(awaited) == 0 {
		return haven.Hold{}
	}
	return haven.Hold{Reason: haven.HoldGeneration, Detail: fmt.Sprintf("after the restore of the ledger no word yet from %v; 'haven host release' lets one go", awaited)}
}

// Releases says what ends a hold, for people.
func Releases(reason string) string {
	switch reason {
	case haven.HoldDisarmed:
		return "'haven arm'"
	case haven.HoldMaintenance:
		return "'haven maintenance off', or 'haven fence confirm' when the host is off"
	case haven.HoldGrace:
		return "the end of the start-up grace"
	case haven.HoldObserver:
		return "a master that reaches a majority, reads its own beat back and keeps its own time"
	case haven.HoldMassFailure:
		return "fewer hosts that are bad at once; 'haven maintenance on' for those that are known to be down"
	case haven.HoldStorageOutage:
		return "a reader that sees its own and another host's beat again"
	case haven.HoldCap:
		return "the window of fencing.limit; 'haven fence confirm' when the host is off"
	case haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldActionNone:
		return "a proof that the host is off: by a device, or by 'haven fence confirm'; or the host's return"
	case haven.HoldContradiction:
		return "beats that stop, or a BMC that says on; 'haven host trust-bmc' when the board is the right one"
	case haven.HoldMigrating:
		return "word from both ends of the migration"
	case haven.HoldMaybeElsewhere:
		return "word from every host named, or the proof that it is dead"
	case haven.HoldCapacity:
		return "memory that becomes free on a host"
	case haven.HoldNoHost:
		return "a host that may run it and takes VMs"
	case haven.HoldOrderUnknown:
		return "word from the target, or the proof that it is dead"
	case haven.HoldRunsTwice:
		return "an operator who stops the wrong copy"
	case haven.HoldIOError:
		return "storage that works, and 'virsh resume'; or what its policy says for io_error"
	case haven.HoldGuestHung:
		return "a reset of the VM"
	case haven.HoldPaused:
		return "'virsh resume', or 'virsh destroy' and 'virsh start'"
	case haven.HoldRest:
		return "'virsh destroy' of the paused copy; never 'virsh resume'"
	case haven.HoldNeedsOperator:
		return "an operator; for a VM 'haven vm retry', or a host that joins"
	case haven.HoldStartFailed:
		return "a start that succeeds; it is tried again by itself, and at once with 'haven vm retry'"
	case haven.HoldLocked:
		return "the end of the lock; a dead host's lock lasts for the storage's lease, and on NFSv3 until that host boots, unless a lock_release step frees it"
	case haven.HoldStartAfter:
		return "the VMs named, when they are ready or their time is up"
	case haven.HoldGeneration:
		return "word from every host named, or 'haven host release'"
	case haven.HoldFlapping:
		return "the host's calm"
	case haven.HoldIdentity:
		return "a device that says who it is and fits, or 'haven host trust-bmc'; 'haven fence confirm' when the host is off"
	case haven.HoldRelease:
		return "'haven fence release'"
	case haven.HoldStoppedRunning:
		return "the owner's word that the VM is gone, or the proof that the owner is dead"
	}
	return ""
}

// holdKey names a hold across steps.
type holdKey struct{ of, id, reason string }

// holdRecord is what this master remembers of a hold.
type holdRecord struct {
	held    Held
	since   time.Time
	alarmed time.Time
	// ended is set while the hold is gone and that is not announced yet.
	ended time.Time
}

// watchHolds notifies of holds that begin, end or last. Incident timelines also show the beginnings
// and ends; this serves the log, and the holds that have no timeline.
func (al *alerter) watchHolds(s *ledger.State) {
	now := map[holdKey]bool{}
	for _, h := range Holds(s, al.in.Brakes) {
		key := holdKey{h.Of, h.ID, h.Hold.Reason}
		now[key] = true
		memo := al.holds[key]
		if memo == nil || !memo.ended.IsZero() {
			// The stamp is of whoever was master then; it only ever makes a hold older.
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
	switch h.Of {
	case HeldIncident:
		in := s.Incidents[haven.IncidentID(h.ID)]
		return in != nil && in.Open() && (in.Proof != nil || !al.in.Hosts[in.Host].Connected)
	case HeldVM:
		vm := s.VMs[haven.VMID(h.ID)]
		return vm != nil && vm.Desired == ledger.DesiredRunning && vm.Phase != ledger.PhaseOwned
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
	case h.Of == HeldHost && h.Hold.Reason == haven.HoldIdentity:
		al.notice(Notice{Kind: "fence-device-mismatch", Alarm: true, Host: h.Host, About: begun("", since), Text: h.Hold.Detail})
	case h.Of == HeldHost:
		al.notice(Notice{Kind: "awaits-release", Alarm: true, Host: h.Host, About: begun("", since), Text: h.Hold.Detail})
	case h.Of == HeldCluster:
		al.notice(Notice{Kind: "brake-holds", Alarm: h.Hold.Reason != haven.HoldGrace, About: begun(h.Hold.Reason, since), Text: h.Hold.Reason + ": " + h.Hold.Detail})
	}
}

func compareKeys(a, b holdKey) int {
	return cmp.Or(strings.Compare(a.of, b.of), strings.Compare(a.id, b.id), strings.Compare(a.reason, b.reason))
}

// holdOver notifies that a hold has ended.
func (al *alerter) holdOver(memo *holdRecord) {
	h := memo.held
	al.notice(Notice{
		Kind: "hold-over", Host: h.Host, VM: vmOf(h), Incident: incidentOf(h), About: begun(h.Hold.Reason, memo.since),
		Text: fmt.Sprintf("%sno longer held, %s: after %s", called(h), h.Hold.Reason, memo.ended.Sub(memo.since).Round(time.Second)),
	})
}

// begun names a hold and the minute in which it began: when it comes again it is
// another one.
func begun(reason string, since time.Time) string {
	return strings.TrimPrefix(reason+"/"+since.UTC().Format("20060102T1504Z"), "/")
}

func vmOf(h Held) haven.VMID {
	if h.Of == HeldVM {
		return haven.VMID(h.ID)
	}
	return ""
}

func incidentOf(h Held) haven.IncidentID {
	if h.Of == HeldIncident {
		return haven.IncidentID(h.ID)
	}
	return ""
}

func called(h Held) string {
	if h.Name != "" {
		return h.Name + " is "
	}
	return ""
}

// namedHolds is how many VMs one alarm names.
const namedHolds = 5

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
		case !memo.ended.IsZero():
		case key.reason == haven.HoldGrace || key.reason == haven.HoldStartAfter || key.of == HeldVM && key.reason == haven.HoldActionNone || !al.alarmDue(memo):
		case key.of == HeldVM:
			vms[key.reason] = append(vms[key.reason], memo)
		default:
			memo.alarmed = al.now
			h := memo.held
			al.notice(Notice{
				Kind: "hold-lasts", Alarm: true, Host: h.Host, Incident: incidentOf(h), About: begun(key.reason, memo.since),
				Text: fmt.Sprintf("held for %s, %s: %s; released by %s", al.now.Sub(memo.since).Round(time.Second), key.reason, h.Hold.Detail, Releases(key.reason)),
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
		if len(names) < namedHolds {
			names = append(names, memo.held.Name)
		}
	}
	more := ""
	if len(memos) > len(names) {
		more = fmt.Sprintf(" and %d more", len(memos)-len(names))
	}
	al.notice(Notice{
		Kind: "hold-lasts", Alarm: true, About: "vms/" + reason,
		Text: fmt.Sprintf("held VMs: %d, %s, the longest for %s: %s%s; released by %s",
			len(memos), reason, al.now.Sub(longest).Round(time.Second), strings.Join(names, ", "), more, Releases(reason)),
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
		pending = Finishing(s.DisarmPending())
	}
	switch {
	case pending != "" && al.disarmWaitsFor == "":
		al.notice(Notice{Kind: "disarm-pending", About: begun("", s.Disarm.At), Text: "disarmed by " + s.Disarm.By + "; pending: " + pending})
	case pending == "" && al.disarmWaitsFor != "" && s.Disarm != nil:
		al.notice(Notice{Kind: "disarmed", About: begun("", s.Disarm.At), Text: "what was under way is finished: nothing is fenced or started until 'haven arm'"})
	}
	al.disarmWaitsFor = pending
}
