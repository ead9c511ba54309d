package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/hardware"
)

// hardwareEvery is how often the readings of the hosts' parts are evaluated.
const hardwareEvery = time.Second

// hardwareWatcher records the faults of the hosts' parts, and announces them. The other parts read only the records.
type hardwareWatcher struct {
	*stepContext
	tracker     hardware.Tracker
	evaluatedAt time.Time
}

func (hw *hardwareWatcher) step(s *ledger.State) {
	if hw.now.Sub(hw.evaluatedAt) < hardwareEvery {
		return
	}
	hw.evaluatedAt = hw.now
	in := hardware.Input{Now: hw.now, Action: hw.cfg.Hardware, Running: map[haven.HostID]hardware.Readings{}}
	for id := range hw.in.Parts {
		if readings, runs := hw.in.PartsOf(id); runs {
			in.Running[id] = readings
		}
	}
	changes := hw.tracker.Step(s, in)
	hw.suspectHosts = hw.tracker.Suspects(s)
	after := map[haven.HostID]ledger.Hardware{}
	for _, c := range changes {
		hw.propose(c)
		after[c.Host] = c.Hardware
		hw.announce(c, s.Hosts[c.Host].Hardware)
	}
	if len(changes) > 0 {
		hw.announceShared(s, after)
	}
}

// PartsOf returns the readings of a host, if it is known to run. The fans of any other may stand still.
func (in Input) PartsOf(id haven.HostID) (_ hardware.Readings, runs bool) {
	if view := in.Hosts[id]; !view.Connected || view.Leave != haven.LeaveNone {
		return nil, false
	}
	return in.Parts[id], true
}

// announce reports the changes of the faults that concern one host alone.
func (hw *hardwareWatcher) announce(c ledger.RecordHardware, before ledger.Hardware) {
	isShared := func(f ledger.Fault) bool { return f.Shared }
	begun, ended := c.Hardware.Changes(before)
	begun, ended = slices.DeleteFunc(begun, isShared), slices.DeleteFunc(ended, isShared)
	key := fmt.Sprint(c.Hardware.Revision)
	if len(begun) > 0 {
		degree := ledger.Hardware{Faults: begun}.Degree()
		n := Notice{Kind: notify.KindHardwareFault, Alarm: true, Host: c.Host, DedupKey: key, Urgent: degree == haven.DegreeFailing}
		n.Title = plain.HardwareTitle(c.Host, degree)
		n.Text = fmt.Sprintf("On %s, %s.", c.Host, ledger.DescribeFaults(begun))
		hw.notice(n)
	}
	if len(ended) > 0 {
		text := fmt.Sprintf("On %s, this is over: %s.", c.Host, ledger.DescribeFaults(ended))
		hw.notice(Notice{Kind: notify.KindHardwareFaultOver, Host: c.Host, DedupKey: key, Text: text})
	}
}

// announceShared reports once that most hosts have a kind of fault, and once that none has. changed has the records
// that this step replaces.
func (hw *hardwareWatcher) announceShared(s *ledger.State, changed map[haven.HostID]ledger.Hardware) {
	for _, kind := range hardware.SharedKinds() {
		isShared := func(f ledger.Fault) bool { return f.Shared && f.Part.Kind == kind }
		var before, after []haven.HostID
		for _, id := range hw.hostIDs {
			next, isChanged := changed[id]
			if !isChanged {
				next = s.Hosts[id].Hardware
			}
			if slices.ContainsFunc(s.Hosts[id].Hardware.Faults, isShared) {
				before = append(before, id)
			}
			if slices.ContainsFunc(next.Faults, isShared) {
				after = append(after, id)
			}
		}
		texts := plain.SharedFaultOf(kind)
		// The key stays the same if the decision is made again while its commit is under way.
		noticeAbout := func(first haven.HostID) Notice {
			return Notice{DedupKey: fmt.Sprintf("%s/%s/%d", kind, first, changed[first].Revision)}
		}
		switch {
		case len(before) == 0 && len(after) > 0:
			n := noticeAbout(after[0])
			n.Kind = notify.KindHardwareFault
			n.Alarm = true
			n.Title, n.Advice = texts.Title, texts.Advice
			n.Text = fmt.Sprintf("%s, among them %s. Haven moves no VM because of that.", texts.Title, plain.ListAtMost(after, maxNamesInMessage))
			hw.notice(n)
		case len(before) > 0 && len(after) == 0:
			n := noticeAbout(before[0])
			n.Kind = notify.KindHardwareFaultOver
			n.Title = "Resolved: " + texts.Title
			n.Text = "The hosts no longer share that fault."
			hw.notice(n)
		}
	}
}

// degreeOf returns what the faults of its parts mean for a host, which the ledger need not have.
func degreeOf(s *ledger.State, id haven.HostID) haven.Degree {
	if h := s.Hosts[id]; h != nil {
		return h.Hardware.Degree()
	}
	return haven.DegreeNone
}
