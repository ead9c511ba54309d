package detector

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// powerListed is how many of the latest power readings the evidence lists.
const powerListed = 4

// probesListed is the usual number of listed probes: three kinds from each of four observers.
const probesListed = 12

// listsEvidence reports whether j gets its evidence. A host that stays healthy has none, unless it has a
// hold, or is suspected while its disks are active.
func (s *hostView) listsEvidence(j *HostResult) bool {
	staysHealthy := j.Verdict == haven.VerdictHealthy && s.st.verdict == haven.VerdictHealthy
	disksWatched := s.st.suspected && s.disksActive == haven.Yes
	return !staysHealthy || j.Hold.Held() || disksWatched
}

// evidence lists what is known of the host, path by path (P9).
func (s *hostView) evidence() []haven.Evidence {
	now := s.now
	self := s.in.Self.Host
	h := s.h
	list := make([]haven.Evidence, 0, 3+min(len(h.Probes), probesListed)+len(h.Heartbeats)*3/2+len(h.Disks)+min(len(h.Power), powerListed))
	add := func(e haven.Evidence, at time.Duration) {
		e.Subject, e.Age = h.ID, max(0, now-at)
		list = append(list, e)
	}
	switch {
	case h.Report.Heard:
		add(haven.Evidence{Kind: haven.EvidenceReport, Observer: self, Value: haven.Yes}, h.Report.At)
	case s.reportsExpected && h.ID != self:
		add(haven.Evidence{Kind: haven.EvidenceReport, Observer: self, Detail: "none received"}, now)
	}
	alive := haven.Unknown
	switch h.Gossip.State {
	case GossipAlive:
		alive = haven.Yes
	case GossipDead, GossipLeft:
		alive = haven.No
	case GossipUnknown:
	}
	add(haven.Evidence{Kind: haven.EvidenceGossip, Observer: self, Value: alive, Detail: h.Gossip.State.String()}, h.Gossip.Since)
	if h.Gossip.Left != haven.LeaveNone {
		add(haven.Evidence{Kind: haven.EvidenceLeft, Observer: self, Value: haven.Yes, Detail: leaveDetail(h.Gossip.Left)}, h.Gossip.Since)
	}
	for i := range h.Probes {
		p := &h.Probes[i]
		if h.superseded(i, now) {
			continue
		}
		add(haven.Evidence{Kind: p.Kind, Observer: p.Observer, Value: p.Result, Detail: p.Detail}, p.Finished)
	}
	for i := range h.Heartbeats {
		list = s.appendHeartbeat(list, &h.Heartbeats[i])
	}
	for i := range h.Disks {
		d := &h.Disks[i]
		add(haven.Evidence{Kind: haven.EvidenceDisk, Observer: d.Observer, Value: d.Active, Detail: d.detail()}, d.At-max(0, d.Quiet))
	}
	for i := max(0, len(h.Power)-powerListed); i < len(h.Power); i++ {
		add(powerEvidence(&h.Power[i]), h.Power[i].Finished)
	}
	for i := range s.in.Observers {
		o := &s.in.Observers[i]
		if o.Host == h.ID || (o.Host == self && !o.passes()) {
			add(haven.Evidence{
				Kind: haven.EvidenceObserver, Observer: o.Host, Value: haven.TriOf(o.passes()),
				Detail: fmt.Sprintf("reaches a majority: %s; runs on time: %s", o.Majority, o.LoopOK),
			}, o.At)
		}
	}
	return list
}

// detail returns the observer's reason, or else how long it watched.
func (d *Disk) detail() string {
	if d.Why != "" {
		return d.Why
	}
	return "over " + plain.Duration(d.Span)
}

// appendHeartbeat appends the evidence in a heartbeat. Its age counts from the latest time at which it can
// have been written, because other proofs, such as that by a crash dump, rely on that age.
func (s *hostView) appendHeartbeat(list []haven.Evidence, b *Heartbeat) []haven.Evidence {
	e := haven.Evidence{Subject: s.h.ID, Observer: b.Reader, Store: b.Store, Kind: b.Writer.kind(), Value: b.Moving, Age: max(0, s.now-s.latestWrite(b))}
	if b.Absent {
		e.Value = haven.Unknown
		e.Age = max(0, s.now-b.ReadAt)
		e.Detail = "never written"
	}
	list = append(list, e)
	if b.Absent || b.Writer != WriterAgent {
		return list
	}
	if b.Isolated != haven.Unknown && b.Moving == haven.Yes {
		e.Kind = haven.EvidenceIsolated
		e.Value = b.Isolated
		e.Detail = ""
		list = append(list, e)
	}
	if b.Left != haven.LeaveNone {
		e.Kind = haven.EvidenceLeft
		e.Value = haven.Yes
		e.Detail = leaveDetail(b.Left)
		list = append(list, e)
	}
	return list
}

func leaveDetail(reason haven.LeaveReason) string {
	switch reason {
	case haven.LeaveShutdown:
		return "the host is shutting down"
	case haven.LeaveStopped:
		return "the agent was stopped"
	default:
		return string(reason)
	}
}

func powerEvidence(r *PowerReading) haven.Evidence {
	device := plain.Device(r.Device)
	e := haven.Evidence{Kind: haven.EvidencePower, Observer: r.By, Detail: "according to " + device}
	switch r.State {
	case haven.PowerOn:
		e.Value = haven.Yes
	case haven.PowerOff:
		e.Value = haven.No
	case haven.PowerUnknown:
		e.Detail = "no reading from " + device
	}
	if !r.Trusted {
		e.Detail += ", which is not trusted"
		if r.Why != "" {
			e.Detail += ": " + r.Why
		}
	}
	return e
}
