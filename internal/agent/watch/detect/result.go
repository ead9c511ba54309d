package detect

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// LivenessInterval returns the time within which a live host gives another sign of life. Probes run
// four times per Detection.Silence.
func LivenessInterval(cfg *config.Config) time.Duration {
	return max(cfg.Heartbeat.StaleAfter, cfg.Detection.Silence/2)
}

// LivenessInterval returns the [LivenessInterval] of this agent's configuration.
func (lp *Loop) LivenessInterval() time.Duration { return LivenessInterval(lp.d.Config.Current()) }

// Result is the outcome of one evaluation. It is read-only once published.
type Result struct {
	At        time.Time
	bystander bool // this agent cannot become the next master, so nothing acts on the result
	Output    detector.Output
	Hosts     map[haven.HostID]int // index into Output.Hosts
	// Boots holds each host's boot in the ledger at the time. A verdict is about one boot, and the
	// ledger may have the next one by the time it is used.
	Boots map[haven.HostID]haven.BootID
	// These are what the heartbeats show; see AddHeartbeats. The last two are for troubled hosts, and master only.
	heartbeats        map[haven.HostID][]knowledge.Heartbeat
	departures        map[haven.HostID][]knowledge.Departure
	heartbeatsStopped map[haven.HostID]bool
	// DiskSums has the disk checksums in the heartbeats of troubled hosts.
	DiskSums []peer.DiskSums
	// Watchdogs and Leases hold each host's countdowns for the master term in Leadership.
	Leadership *consensus.Leadership
	Watchdogs  map[haven.HostID]fencing.TimeCount
	Leases     map[haven.HostID]LeaseCount
	// Timers are the detector's running timers. ClusterStarting is set while hosts may still be booting after
	// the start of the cluster. OverdueShutdowns has the hosts that did not return from a shutdown. Master only.
	Timers           []recovery.Timer
	ClusterStarting  bool
	OverdueShutdowns []haven.HostID
	// Pair is [detector.Self.Pair] at the time. Master only.
	Pair bool
	// Index is a log index that the ledger had applied at the time.
	Index uint64
	// troubled lists the hosts that are suspected or not healthy. WatchedByReader maps each reader to the troubled
	// hosts whose heartbeats it should report. The master sends that list in its answer to a report.
	troubled        []haven.HostID
	WatchedByReader map[haven.HostID][]haven.HostID
}

// Host returns the result for one host. The receiver may be nil.
func (j *Result) Host(id haven.HostID) (detector.HostResult, bool) {
	if j == nil {
		return detector.HostResult{}, false
	}
	i, ok := j.Hosts[id]
	if !ok {
		return detector.HostResult{}, false
	}
	return j.Output.Hosts[i], true
}

// AddHeartbeats adds what the result holds of a host's heartbeats to the observations of that host.
func (j *Result) AddHeartbeats(to *knowledge.Observations, id haven.HostID) {
	to.Heartbeats, to.HeartbeatsStopped, to.Departures = j.heartbeats[id], j.heartbeatsStopped[id], j.departures[id]
}

// Known returns what was known about a host at the time of the result, without its reports. record is the host in
// the ledger, or nil. The receiver may be nil.
func (j *Result) Known(id haven.HostID, record *ledger.Host, liveness time.Duration) *knowledge.Host {
	k := &knowledge.Host{ID: id, Ledger: record, Liveness: liveness}
	if j != nil {
		h, _ := j.Host(id)
		k.At, k.Boot, k.Verdict, k.Evidence = j.At, j.Boots[id], h.Verdict, h.Evidence
		k.InTwoHostCluster, k.Observed.LateHeartbeat = j.Pair, h.MayOutlive
		j.AddHeartbeats(&k.Observed, id)
	}
	return k
}

// Known is [Result.Known] for the latest result.
func (lp *Loop) Known(id haven.HostID, record *ledger.Host) *knowledge.Host {
	return lp.Latest().Known(id, record, lp.LivenessInterval())
}

// Latest returns the latest result of the detector, or nil before the first.
func (lp *Loop) Latest() *Result { return lp.Result.Load() }

// Suspects reports whether the latest result suspects a host.
func (lp *Loop) Suspects(host haven.HostID) bool {
	h, _ := lp.Latest().Host(host)
	return h.Suspected
}

// errCameBack is returned when a host that was to be fenced shows life again.
var errCameBack = errors.New("the host is active again")

// MaxResultAge is the age limit of a result that justifies a power command: a few runs of the loop.
const MaxResultAge = time.Second

// CheckStillFailed returns nil if the result still supports powering the host off.
func (j *Result) CheckStillFailed(now time.Time, fence recovery.Fence) error {
	h, ok := j.Host(fence.Host)
	switch {
	case !ok:
		return errors.New("the detector has no result for it")
	case now.Sub(j.At) > MaxResultAge:
		return fmt.Errorf("%w: the latest detector result is %s old", fencing.ErrNotYet, now.Sub(j.At).Round(time.Millisecond))
	case j.Boots[fence.Host] != fence.Boot:
		return errors.New("the detector result is for another boot")
	case h.Verdict == haven.VerdictFailed && !h.FenceAllowed:
		return fmt.Errorf("%w: %s", fencing.ErrNotYet, h.NoFence)
	case h.Verdict == haven.VerdictSuspect: // too few answers came in time to confirm the failure, or it showed life
		return fmt.Errorf("%w: it is only suspected: %s", fencing.ErrNotYet, h.Why)
	case !h.MayFence() && h.Verdict != haven.VerdictDead:
		return fmt.Errorf("%w: it is %s", errCameBack, h.Verdict)
	}
	return nil
}

// WhyWithdrawPill returns why a host's poison pill (a reset request on shared storage) should be
// withdrawn, or "". The reasons are that the host shows life, or that a safety limit applies. A
// verdict that falls back to suspect only because probes were late is no reason: the host is still
// silent.
func (j *Result) WhyWithdrawPill(fence recovery.Fence) string {
	h, ok := j.Host(fence.Host)
	if !ok || j.Boots[fence.Host] != fence.Boot {
		return ""
	}
	switch h.Verdict {
	case haven.VerdictFailed:
		if !h.FenceAllowed {
			return "not powered off yet: " + h.NoFence
		}
		return ""
	case haven.VerdictDead, haven.VerdictSuspect, haven.VerdictUnknown:
		if !h.MayWriteHeartbeats {
			return ""
		}
	case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictStopped, haven.VerdictShutdown, haven.VerdictIsolated,
		haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable:
	}
	return "the host is active again: it is " + string(h.Verdict)
}
