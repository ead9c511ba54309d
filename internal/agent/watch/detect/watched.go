package detect

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// Neighbours report their readings of a host's heartbeats only on request, so a healthy cluster sends none.
// A reading must therefore not make a host healthy if the host would lose that verdict again without it.
// The verdict would flap, and each change would count as a dropout.

// hostsToWatch returns the hosts whose heartbeats the neighbours must report.
func hostsToWatch(in *detector.Input, out *detector.Output) (hosts []haven.HostID) {
	for i := range out.Hosts {
		if needsReadings(in, &in.Hosts[i], &out.Hosts[i]) {
			hosts = append(hosts, out.Hosts[i].Host)
		}
	}
	return hosts
}

// needsReadings reports whether the host is in trouble, or would be by this agent's readings alone.
func needsReadings(in *detector.Input, h *detector.Host, j *detector.HostResult) bool {
	return j.Suspected || j.Verdict != haven.VerdictHealthy || stoppedFor(in.Self.Host, h)
}

// readingCounts reports whether the detector gets a neighbour's reading b of a host whose last result is j.
func readingCounts(in *detector.Input, h *detector.Host, j *detector.HostResult, b *detector.Heartbeat) bool {
	if !needsReadings(in, h, j) {
		return false
	}
	connected := j.Verdict == haven.VerdictHealthy || j.Verdict == haven.VerdictStorageLost
	if connected && !j.Suspected && b.Moving == haven.Yes {
		// A heartbeat counts as advancing for some seconds after the last write. The host's own report is newer.
		return !reportsStorageLost(in, h.ID)
	}
	return true
}

// stoppedFor reports whether the reader finds the heartbeat of h's agent stale on some store, and advancing on none.
func stoppedFor(reader haven.HostID, h *detector.Host) (stopped bool) {
	for i := range h.Heartbeats {
		b := &h.Heartbeats[i]
		if b.Reader != reader || b.Writer != detector.WriterAgent {
			continue
		}
		if b.Moving == haven.Yes {
			return false
		}
		stopped = stopped || b.Moving == haven.No
	}
	return stopped
}

// reportsStorageLost reports whether the host's own self-check finds that none of its stores works.
func reportsStorageLost(in *detector.Input, host haven.HostID) bool {
	i := slices.IndexFunc(in.Observers, func(o detector.Observer) bool { return o.Host == host })
	return i >= 0 && in.Observers[i].LostAllStores()
}
