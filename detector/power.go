package detector

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// powerResult is the evaluation of a host's BMC readings.
type powerResult struct {
	state        haven.PowerState // of the newest reading that was on or off
	first        moment           // end of the first reading in the best series of "off" readings
	count        int              // length of that series
	complete     bool             // it has Config.OffReadings readings
	proved       bool             // all conditions of a proof are met
	missing      string           // the first unmet condition, once there is an "off"
	contradicted bool             // there was a sign of life well after a full series
	sameBoot     bool             // and it came from the registered boot, so the BMC is wrong
}

// evaluatePower evaluates the BMC readings. A power-off is proved, without probe rounds, if a trusted BMC
// repeats it, there is no sign of life since, and the other observers agree.
func (s *hostView) evaluatePower() powerResult {
	var p powerResult
	p.state = s.powerState()
	lastOn := s.lastOn()
	// A reading that began before the last sign of life proves nothing.
	since := lastOn
	if last := s.lastPossibleActivity(); last.ok {
		since.advance(last.at)
		// The host may have run until its next sign of life was due. That matters if its BMC already reported off
		// before the last one, and if the stores have failed, so that the next heartbeat cannot expose a false reading.
		storesFailed := !s.storeless && len(s.stores) == 0
		if full := s.firstFullSeries(lastOn); storesFailed || (full.ok && full.at < last.at) {
			since.advance(last.at + s.heartbeatMargin())
		}
	}
	if s.h.ShutdownOverdue && s.st.lastCertain.ok { // A kernel that answers has power.
		since.advance(s.st.lastCertain.at)
	}
	for i := range s.h.Power {
		r := &s.h.Power[i]
		if !s.validOff(r, since) {
			continue
		}
		p.consider(s, s.seriesFrom(r, since, false))
		if len(s.stores) == 0 && r.GUID == haven.Yes {
			// Without a store only readings with a matching GUID prove anything, so try them alone.
			p.consider(s, s.seriesFrom(r, since, true))
		}
	}
	p.contradicted, p.sameBoot = s.contradicted(lastOn)
	return p
}

// consider keeps the best series: any that is a proof, or else the longest and then the earliest.
func (p *powerResult) consider(s *hostView, r offSeries) {
	missing := s.missingForProof(r)
	better := r.count > p.count || (r.count == p.count && r.first.at < p.first.at)
	if p.proved || (missing != "" && !better) {
		return
	}
	p.first = r.first
	p.count = r.count
	p.complete = r.count >= s.cfg.OffReadings
	p.missing = missing
	p.proved = missing == ""
}

// validOff reports whether r is a fresh, trusted "off" that began after since.
func (s *hostView) validOff(r *PowerReading, since moment) bool {
	switch {
	case r.State != haven.PowerOff:
		return false
	case !r.Trusted, r.GUID == haven.No: // The BMC may be wrong, or belong to another host.
		return false
	case r.Started > r.Finished, r.Finished > s.now: // Its times are impossible.
		return false
	case s.now-r.Started > s.cfg.OffFresh: // The host may have been powered on since.
		return false
	default:
		return !since.ok || r.Started > since.at
	}
}

// confirmsOff reports whether next can follow r in a series: it is another request to the same device, and
// began at least OffGap after r ended.
func (s *hostView) confirmsOff(next, r *PowerReading) bool {
	return next.Device == r.Device && next.Session != r.Session && next.Started-r.Finished >= s.cfg.OffGap
}

// offSeries is a series of "off" readings from one device. Each is a separate request, and began at least
// OffGap after the previous one ended.
type offSeries struct {
	began     time.Duration // start of the first reading
	first     moment        // end of the first reading
	count     int           // at most as many as a proof needs
	completed moment        // end of the reading that completed the series
	guid      bool          // every reading had the host's GUID
}

// seriesFrom returns the series that begins with start and always takes the earliest next reading. If
// known is set, it takes only readings with the host's GUID.
func (s *hostView) seriesFrom(start *PowerReading, since moment, known bool) offSeries {
	w := offSeries{began: start.Started, first: moment{true, start.Finished}, guid: true}
	for r := start; r != nil; {
		w.count++
		w.guid = w.guid && r.GUID == haven.Yes
		if w.count == s.cfg.OffReadings {
			w.completed = moment{true, r.Finished}
			break
		}
		var next *PowerReading
		for i := range s.h.Power {
			q := &s.h.Power[i]
			if known && q.GUID != haven.Yes {
				continue
			}
			if !s.validOff(q, since) || !s.confirmsOff(q, r) {
				continue
			}
			if next == nil || q.Finished < next.Finished {
				next = q
			}
		}
		r = next
	}
	return w
}

// firstFullSeries returns when the first full series after since was completed.
func (s *hostView) firstFullSeries(since moment) (full moment) {
	for i := range s.h.Power {
		if r := &s.h.Power[i]; s.validOff(r, since) {
			if w := s.seriesFrom(r, since, false); w.completed.ok && (!full.ok || w.completed.at < full.at) {
				full = w.completed
			}
		}
	}
	return full
}

// lastOn returns the end of the last "on" reading. Even an untrusted one breaks a series.
func (s *hostView) lastOn() (on moment) {
	for i := range s.h.Power {
		if r := &s.h.Power[i]; r.State == haven.PowerOn && r.Finished <= s.now {
			on.advance(r.Finished)
		}
	}
	return on
}

func (s *hostView) powerState() haven.PowerState {
	state, newest := haven.PowerUnknown, never
	for i := range s.h.Power {
		r := &s.h.Power[i]
		reported := r.State == haven.PowerOn || r.State == haven.PowerOff
		fresh := r.Finished <= s.now && s.now-r.Finished <= s.cfg.OffFresh
		if reported && fresh && r.Finished >= newest {
			state, newest = r.State, r.Finished
		}
	}
	return state
}

// missingForProof returns the first unmet condition of a proof, or "" if the host is proved off.
func (s *hostView) missingForProof(p offSeries) string {
	switch {
	case p.count < s.cfg.OffReadings:
		return fmt.Sprintf("%s (%d so far)", plain.Count(s.cfg.OffReadings, "power-off reading"), p.count)
	case !s.trusted:
		return "a master that passes its self-check"
	case s.reportFresh || s.connected:
		return "a silent network"
	case s.h.Boot == "":
		return "a registration (it never joined the cluster)"
	}
	asked := max(p.first.at, s.trustedSince)
	if s.probeResult(haven.EvidenceProbeAgent, never, asked) != haven.No {
		return "a failed probe after the first power-off reading"
	}
	// A stopped agent never answers, so only the helper can show whether the host is up.
	if s.st.left != haven.LeaveNone && s.probeResult(haven.EvidenceProbeHelper, never, asked) != haven.No {
		return "a failed probe of its helper after the first power-off reading"
	}
	if missing := s.missingFromStores(p); missing != "" {
		return missing
	}
	if s.grace.Held() && !s.cfg.ProveInGrace {
		return "the end of the start-up grace"
	}
	return ""
}

// missingFromStores returns what the storage heartbeats still lack to agree with an "off", or "". They are
// what would reveal that the BMC belongs to another host. So if stores are configured and none is usable,
// only a BMC with a matching GUID gives a proof.
func (s *hostView) missingFromStores(p offSeries) string {
	if s.storeless {
		return ""
	}
	alive, missing := s.aliveAfter(p.began)
	switch {
	case alive == haven.No:
		return ""
	case len(s.stores) > 0:
		return missing
	case p.guid:
		return ""
	}
	return missing + ", or a BMC whose GUID is known to be this host's"
}

// contradicted reports whether there was a sign of life well after a full series of "off" readings, and
// whether it came from the registered boot. Messages in flight at a power loss arrive within the margin.
// Readings from before the current boot registered are about the previous boot, and are ignored.
func (s *hostView) contradicted(lastOn moment) (contradicted, sameBoot bool) {
	if s.st.bootAt.ok {
		lastOn.advance(s.st.bootAt.at)
	}
	full := s.firstFullSeries(lastOn)
	if !full.ok || !s.st.lastCertain.ok {
		return false, false
	}
	after := full.at + s.heartbeatMargin()
	contradicted = s.st.lastCertain.at > after
	if s.h.Report.fromBoot(s.h.Boot) && s.reportAt() > after {
		sameBoot = true
	}
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.changeSeenBy(s.now) && b.inBoot(s.h.Boot) && s.writtenAfter(b, after) == haven.Yes {
			sameBoot = true
		}
	}
	return contradicted, contradicted && sameBoot
}
