package agent

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/recovery"
)

// lifeLasts is within how long a host that lives shows that again: probes are made each quarter
// of the silence.
func (lp *detectLoop) lifeLasts() time.Duration {
	return max(lp.d.Config.Heartbeat.StaleAfter, lp.d.Config.Detection.Silence/2)
}

// showsLife says whether evidence is an answer to a probe, a beat that moves or a disk that changes.
func showsLife(e haven.Evidence) bool {
	lively := []haven.EvidenceKind{
		haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP, haven.EvidenceAgentBeat, haven.EvidenceHelperBeat, haven.EvidenceDisk,
	}
	return e.Value == haven.Yes && slices.Contains(lively, e.Kind)
}

// judged is one conclusion, for everybody else to read.
type judged struct {
	at    time.Time
	aside bool // nobody else acts on it; see aside
	out   detector.Output
	hosts map[haven.HostID]int // index into out.Hosts
	// boots are those that the ledger knew when this was concluded. A verdict
	// is about one boot; by the time that it is used the ledger may know the next.
	boots map[haven.HostID]haven.BootID
	// lists are the VMs of each host as its beats tell them.
	lists map[haven.HostID]recovery.BeatList
	// departed is what the beats of troubled hosts tell of migrations away; on the master.
	departed map[haven.HostID][]recovery.Departed
	// dogs are what follows from the hosts' watchdogs, for one mastery.
	reign *leadership
	dogs  map[haven.HostID]fencing.TimeCount
	// index is that of a log entry that the ledger had by then.
	index uint64
	// troubled are the hosts about which every word counts, and watch those of them that each
	// host is to tell of. It hears so with the answer to each report.
	troubled []haven.HostID
	watch    map[haven.HostID][]haven.HostID
}

func (j *judged) host(id haven.HostID) (detector.Judgement, bool) {
	if j == nil {
		return detector.Judgement{}, false
	}
	i, ok := j.hosts[id]
	if !ok {
		return detector.Judgement{}, false
	}
	return j.out.Hosts[i], true
}

// latest returns the latest result of the detector, or nil before the first.
func (lp *detectLoop) latest() *judged { return lp.judgement.Load() }

// suspects reports whether the latest result suspects a host.
func (lp *detectLoop) suspects(host haven.HostID) bool {
	h, _ := lp.latest().host(host)
	return h.Suspected
}

// errCameBack is returned when a host that was to be fenced shows life again.
var errCameBack = errors.New("the host shows life again")

// judgementFresh is how old the judgement may be that a power command rests on:
// some turns of the judge loop.
const judgementFresh = time.Second

// stillDead says whether a judgement still is for powering the host off.
func (j *judged) stillDead(now time.Time, act recovery.Fence) error {
	h, ok := j.host(act.Host)
	switch {
	case !ok:
		return errors.New("it was not judged")
	case now.Sub(j.at) > judgementFresh:
		return fmt.Errorf("%w: it was judged %s ago, and not since", fencing.ErrNotYet, now.Sub(j.at).Round(time.Millisecond))
	case j.boots[act.Host] != act.Boot:
		return errors.New("it was judged in another boot")
	case h.Verdict == haven.VerdictFailed && !h.FenceAllowed:
		return fmt.Errorf("%w: the detector withholds a power command: %s", fencing.ErrNotYet, h.NoFence)
	case h.Verdict == haven.VerdictSuspect: // too few answers came in time to find it dead once more, or it did show life
		return fmt.Errorf("%w: it is only suspected: %s", fencing.ErrNotYet, h.Why)
	case !h.MayFence() && h.Verdict != haven.VerdictDead:
		return fmt.Errorf("%w: it is %s", errCameBack, h.Verdict)
	}
	return nil
}

// againstPill says why a host's pill should not lie there any longer: it shows life,
// or a brake is on. Doubt is no reason: a host that is only suspected, for a round
// was not answered in time, is as silent as before.
func (j *judged) againstPill(act recovery.Fence) string {
	h, ok := j.host(act.Host)
	if !ok || j.boots[act.Host] != act.Boot {
		return ""
	}
	switch h.Verdict {
	case haven.VerdictFailed:
		if !h.FenceAllowed {
			return "the detector withholds a power command: " + h.NoFence
		}
		return ""
	case haven.VerdictDead, haven.VerdictSuspect, haven.VerdictUnknown:
		if !h.MayBeat {
			return ""
		}
	case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictStopped, haven.VerdictShutdown, haven.VerdictIsolated,
		haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable:
	}
	return "the host shows life again: it is " + string(h.Verdict)
}
