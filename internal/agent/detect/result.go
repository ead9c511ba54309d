package detect

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/recovery"
)

// LivenessInterval is within how long a host that lives shows that again: probes are made each quarter
// of the silence.
func (lp *Loop) LivenessInterval() time.Duration {
	return max(lp.d.Config.Heartbeat.StaleAfter, lp.d.Config.Detection.Silence/2)
}

// ShowsLife says whether evidence is an answer to a probe, a beat that moves or a disk that changes.
func ShowsLife(e haven.Evidence) bool {
	lively := []haven.EvidenceKind{
		haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP, haven.EvidenceAgentBeat, haven.EvidenceHelperBeat, haven.EvidenceDisk,
	}
	return e.Value == haven.Yes && slices.Contains(lively, e.Kind)
}

// Result is one conclusion, for everybody else to read.
type Result struct {
	At     time.Time
	aside  bool // nobody else acts on it; see aside
	Output detector.Output
	Hosts  map[haven.HostID]int // index into out.Hosts
	// Boots are those that the ledger knew when this was concluded. A verdict
	// is about one boot; by the time that it is used the ledger may know the next.
	Boots map[haven.HostID]haven.BootID
	// VmLists are the VMs of each host as its beats tell them.
	VmLists map[haven.HostID]recovery.BeatList
	// Departed is what the beats of troubled hosts tell of migrations away; on the master.
	Departed map[haven.HostID][]recovery.Departed
	// dogs are what follows from the hosts' watchdogs, for one mastery.
	Leadership *consensus.Leadership
	Watchdogs  map[haven.HostID]fencing.TimeCount
	// Index is that of a log entry that the ledger had by then.
	Index uint64
	// troubled are the hosts about which every word counts, and watch those of them that each
	// host is to tell of. It hears so with the answer to each report.
	troubled []haven.HostID
	Watch    map[haven.HostID][]haven.HostID
}

func (j *Result) Host(id haven.HostID) (detector.Judgement, bool) {
	if j == nil {
		return detector.Judgement{}, false
	}
	i, ok := j.Hosts[id]
	if !ok {
		return detector.Judgement{}, false
	}
	return j.Output.Hosts[i], true
}

// Latest returns the latest result of the detector, or nil before the first.
func (lp *Loop) Latest() *Result { return lp.Result.Load() }

// Suspects reports whether the latest result suspects a host.
func (lp *Loop) Suspects(host haven.HostID) bool {
	h, _ := lp.Latest().Host(host)
	return h.Suspected
}

// ErrCameBack is returned when a host that was to be fenced shows life again.
var ErrCameBack = errors.New("the host shows life again")

// MaxResultAge is how old the judgement may be that a power command rests on:
// some turns of the judge loop.
const MaxResultAge = time.Second

// StillDead says whether a judgement still is for powering the host off.
func (j *Result) StillDead(now time.Time, act recovery.Fence) error {
	h, ok := j.Host(act.Host)
	switch {
	case !ok:
		return errors.New("it was not judged")
	case now.Sub(j.At) > MaxResultAge:
		return fmt.Errorf("%w: it was judged %s ago, and not since", fencing.ErrNotYet, now.Sub(j.At).Round(time.Millisecond))
	case j.Boots[act.Host] != act.Boot:
		return errors.New("it was judged in another boot")
	case h.Verdict == haven.VerdictFailed && !h.FenceAllowed:
		return fmt.Errorf("%w: the detector withholds a power command: %s", fencing.ErrNotYet, h.NoFence)
	case h.Verdict == haven.VerdictSuspect: // too few answers came in time to find it dead once more, or it did show life
		return fmt.Errorf("%w: it is only suspected: %s", fencing.ErrNotYet, h.Why)
	case !h.MayFence() && h.Verdict != haven.VerdictDead:
		return fmt.Errorf("%w: it is %s", ErrCameBack, h.Verdict)
	}
	return nil
}

// AgainstPill says why a host's pill should not lie there any longer: it shows life,
// or a brake is on. Doubt is no reason: a host that is only suspected, for a round
// was not answered in time, is as silent as before.
func (j *Result) AgainstPill(act recovery.Fence) string {
	h, ok := j.Host(act.Host)
	if !ok || j.Boots[act.Host] != act.Boot {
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
