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

// examineIntervals is the number of heartbeat intervals within which a reader sees a live host's
// heartbeat change: one for the write, one for the read, and one to spare.
const examineIntervals = 3

// Examine looks for signs of life of a host, and returns when the latest result includes them. The
// detector probes only suspects, and needs two readings of a heartbeat, so a new master has no evidence
// even about a live host (P5). Examine returns at once if the evidence is already there.
func (lp *Loop) Examine(ctx context.Context, host haven.HostID) error {
	j, _ := lp.Latest().Host(host)
	if !slices.Contains([]haven.Verdict{haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictShutdown}, j.Verdict) {
		return nil
	}
	wait := lp.heartbeatWait(host)
	probed := lp.hasFresh(host, func(e haven.Evidence) bool { return e.Kind == haven.EvidenceProbeTCP && e.Observer == lp.d.Host })
	if probed && wait == 0 || lp.hasFresh(host, ShowsLife) {
		return nil
	}
	begun := time.Now()
	cfg := lp.d.Config.Current().Detection
	kinds := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
	var probes sync.WaitGroup
	lp.prober.probeAround(ctx, &probes, host, kinds, cfg.ProbeCount, cfg.ProbeTimeout)
	probes.Wait()
	return lp.awaitResult(ctx, host, begun.Add(max(wait, time.Since(begun))))
}

// heartbeatWait returns how much longer a host's heartbeats must be watched before a change would show.
func (lp *Loop) heartbeatWait(host haven.HostID) (wait time.Duration) {
	needed := examineIntervals * lp.d.Config.Current().Heartbeat.Interval
	for _, snap := range lp.d.Heartbeats.Snapshots() {
		views := snap.Host(host)
		for _, v := range []*storagebeat.View{&views.Agent, &views.Helper} {
			if v.Seen && v.Moving == haven.Unknown {
				wait = max(wait, needed-v.Age)
			}
		}
	}
	return wait
}

// hasFresh reports whether the latest result has recent evidence about a host that matches.
func (lp *Loop) hasFresh(host haven.HostID, matches func(haven.Evidence) bool) bool {
	j, _ := lp.Latest().Host(host)
	return slices.ContainsFunc(j.Evidence, func(e haven.Evidence) bool { return e.Age <= lp.LivenessInterval() && matches(e) })
}

// awaitResult waits for a result that is newer than after, or that has a sign of life of the host.
func (lp *Loop) awaitResult(ctx context.Context, host haven.HostID, after time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, after.Add(2*MaxResultAge), errors.New("the master's failure detector is running late"))
	defer cancel()
	ticker := time.NewTicker(SuspectInterval)
	defer ticker.Stop()
	for !lp.Latest().At.After(after) && !lp.hasFresh(host, ShowsLife) {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
	}
	return ctx.Err() // A probe that was cut short shows nothing.
}
