package drill

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/recovery"
)

// simulatedSessionBase is added to the numbers of simulated BMC sessions, so that they differ from real ones.
const simulatedSessionBase = 1 << 40

// keepResultsFor is how long probe results and power readings are retained.
const keepResultsFor = 30 * time.Second

// silence generates the detector's input after the failure: the failed host is silent, while the others keep
// reporting and writing heartbeats.
type silence struct {
	s     Scene
	cause recovery.Cause
	// probes and power are the simulated results. The detector sees each from its Finished time on.
	probes  []detector.Probe
	power   []detector.PowerReading
	session uint64
}

// at returns the detector's input at a given time after the failure.
func (e *silence) at(after time.Duration) detector.Input {
	now := e.s.At + after
	in := e.s.Evidence
	if e.s.Election > 0 {
		in.Self.Master, in.Self.MasterSince = after >= e.s.Election, e.s.At+e.s.Election
	}
	in.Observers, in.Hosts = nil, make([]detector.Host, len(e.s.Evidence.Hosts))
	for _, o := range e.s.Evidence.Observers {
		if o.Host == e.s.Host {
			if e.s.Election == 0 { // The master keeps the host's last report, which counts until it is stale.
				in.Observers = append(in.Observers, o)
			}
			continue
		}
		o.At += after
		if after > e.s.Detector.StaleAfter && !e.hasOtherWriters(o.Host) {
			o.Stores = slices.Clone(o.Stores)
			for i := range o.Stores {
				o.Stores[i].Others = haven.No
			}
		}
		in.Observers = append(in.Observers, o)
	}
	for i, h := range e.s.Evidence.Hosts {
		if h.ID == e.s.Host {
			in.Hosts[i] = e.silent(h, now, after)
			continue
		}
		h.Report.At += after
		h.Heartbeats = e.advanceHeartbeats(h.Heartbeats, after, true)
		in.Hosts[i] = h
	}
	return in
}

// hasOtherWriters reports whether a host other than the reader and the failed host writes heartbeats.
func (e *silence) hasOtherWriters(reader haven.HostID) bool {
	return slices.ContainsFunc(e.s.Evidence.Hosts, func(h detector.Host) bool {
		return h.ID != reader && h.ID != e.s.Host && !h.Storeless && !h.Proved
	})
}

// advanceHeartbeats advances the readings of one host's heartbeats, which keep changing only if live is set. It drops the
// readings made by the failed host.
func (e *silence) advanceHeartbeats(all []detector.Heartbeat, after time.Duration, live bool) []detector.Heartbeat {
	all = slices.DeleteFunc(slices.Clone(all), func(b detector.Heartbeat) bool { return b.Reader == e.s.Host })
	for i := range all {
		b := &all[i]
		b.ReadAt += after
		if live {
			b.ChangedAt += after
		} else if b.Moving == haven.Yes && b.ReadAt-b.ChangedAt > e.s.Detector.StaleAfter {
			b.Moving = haven.No
		}
	}
	return all
}

func (e *silence) silent(h detector.Host, now, after time.Duration) detector.Host {
	h.Heartbeats = e.advanceHeartbeats(h.Heartbeats, after, false)
	if h.Gossip.State == detector.GossipAlive && after >= e.s.GossipDead {
		h.Gossip = detector.Gossip{State: detector.GossipDead, Since: e.s.At + e.s.GossipDead}
	}
	h.Disks = nil
	if e.s.DisksIdle > 0 && after >= e.s.DisksIdle {
		h.Disks = []detector.Disk{{Observer: e.s.Self, Active: haven.No, At: now, Span: after}}
	}
	// Drop old results, as a real agent does.
	e.probes = slices.DeleteFunc(e.probes, func(p detector.Probe) bool { return now-p.Finished > keepResultsFor })
	e.power = slices.DeleteFunc(e.power, func(r detector.PowerReading) bool { return now-r.Finished > keepResultsFor })
	h.Probes, h.Power = slices.Clone(h.Probes), slices.Clone(h.Power)
	for _, p := range e.probes {
		if p.Finished <= now {
			h.Probes = append(h.Probes, p)
		}
	}
	for _, r := range e.power {
		if r.Finished <= now {
			h.Power = append(h.Power, r)
		}
	}
	return h
}

// answer simulates the probes and power readings that the detector requests. All probes fail, and the fence
// devices report the state that fits the cause.
func (e *silence) answer(now time.Duration, j *detector.HostResult) {
	limit := e.s.ProbeTimeout
	if e.cause == recovery.PowerLost && len(e.power) > 0 && e.power[0].Finished <= now {
		limit = min(limit, e.s.ProbeAfterOff)
	}
	for _, kind := range j.WantProbes {
		e.probes = append(e.probes, detector.Probe{Observer: e.s.Self, Kind: kind, Result: haven.No, Started: now, Finished: now + limit})
		for _, n := range e.s.Neighbours[:min(j.WantNeighbours, len(e.s.Neighbours))] {
			e.probes = append(e.probes, detector.Probe{Observer: n.Host, Kind: kind, Result: haven.No, Started: now, Finished: now + limit + n.Took})
		}
	}
	if !j.WantPower {
		return
	}
	state := haven.PowerOn
	if e.cause == recovery.PowerLost {
		state = haven.PowerOff
	}
	for _, b := range e.s.Devices {
		if !b.Answers {
			continue
		}
		e.session++
		e.power = append(e.power, detector.PowerReading{
			Device: b.Device, Session: simulatedSessionBase + e.session, By: e.s.Self, State: state, Started: now, Finished: now + b.Took,
			Trusted: b.Trusted, Why: b.Why, GUID: b.GUID,
		})
	}
}
