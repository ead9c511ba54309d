package detect

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// examineLimit bounds Examine. It leaves an API request the time to commit its command.
const examineLimit = 12 * time.Second

// Examine looks for signs of life of a host, and returns when the latest result includes them. The
// detector probes only suspects, and needs two readings of a heartbeat, so a new master has no evidence
// even about a live host (P5). Examine returns at once if the evidence is already there.
//
// If the heartbeats must be watched for longer than examineLimit, it returns how much longer.
func (lp *Loop) Examine(ctx context.Context, host haven.HostID) (missing time.Duration, err error) {
	j, _ := lp.Latest().Host(host)
	if !slices.Contains([]haven.Verdict{haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictShutdown}, j.Verdict) {
		return 0, nil
	}
	probed := slices.ContainsFunc(j.Evidence, func(e haven.Evidence) bool {
		return e.Kind == haven.EvidenceProbeTCP && e.Observer == lp.d.Host && e.Age <= lp.LivenessInterval()
	})
	if (probed && lp.heartbeatWait(host) == 0) || lp.showsLife(host) {
		return 0, nil
	}
	end := time.Now().Add(examineLimit)
	cfg := lp.d.Config.Current().Detection
	kinds := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
	var probes sync.WaitGroup
	lp.prober.probeWithNeighbours(ctx, &probes, host, kinds, cfg.ProbeCount, cfg.ProbeTimeout)
	probes.Wait()
	return lp.awaitEvidence(ctx, host, end)
}

// heartbeatWait returns the least time for which a host's heartbeats must still be watched before
// they count as stale. Only finished reads count, so a slow store makes the wait longer. A store that
// cannot be read is not waited for.
func (lp *Loop) heartbeatWait(host haven.HostID) (wait time.Duration) {
	needed := lp.d.Config.Current().Heartbeat.StaleAfter
	for _, snap := range lp.d.Heartbeats.Snapshots() {
		if snap.Health.Readable == haven.No {
			continue
		}
		if snap.Health.Readable == haven.Unknown && snap.Health.ReadAge == 0 {
			return needed // The first read has not finished.
		}
		views := snap.Host(host)
		for _, v := range []*storagebeat.View{&views.Agent, &views.Helper} {
			if v.Seen && v.Moving == haven.Unknown {
				wait = max(wait, needed-(v.Age-snap.Health.ReadAge))
			}
		}
	}
	return wait
}

// showsLife reports whether the latest result has a recent sign of life of a host.
func (lp *Loop) showsLife(host haven.HostID) bool {
	_, found := lp.Known(host, nil).RecentSignOfLife()
	return found
}

// awaitEvidence waits for a result that has a sign of life of the host, or that is newer than the last
// reading that was needed. If the heartbeats cannot become stale before end, it returns the remaining time.
func (lp *Loop) awaitEvidence(ctx context.Context, host haven.HostID, end time.Time) (time.Duration, error) {
	ticker := time.NewTicker(SuspectInterval)
	defer ticker.Stop()
	after := time.Now() // Only a later result has all the evidence.
	for ctx.Err() == nil && !lp.showsLife(host) {
		now, missing := time.Now(), lp.heartbeatWait(host)
		switch {
		case missing > 0 && now.Add(missing).Before(end):
			after = now
		case lp.Latest().At.After(after):
			return missing, nil
		case now.Sub(after) > 2*MaxResultAge:
			return 0, errors.New("the master's failure detector is running late")
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	return 0, ctx.Err() // A probe that was cut short shows nothing.
}
