package fence

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// ServeConfirmPill verifies this agent's leadership and answers whether the calling host's pill is
// still valid. A host whose agent reports again must not be fenced.
func (fc *Fencer) ServeConfirmPill(ctx context.Context, from haven.HostID, q peer.PillRequest) (peer.PillAnswer, error) {
	m := fc.d.Consensus.Leading()
	if m == nil {
		return peer.PillAnswer{}, haven.ErrNotMaster
	}
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.PillAnswer{}, err
	}
	ans, err := fc.confirmPill(from, q, time.Now())
	ans.Term = m.Term
	return ans, err
}

// confirmPill is ServeConfirmPill after the leadership check. An agent that has just started or
// resumed may ask before its first report is accepted, and must not be told to reset a host that is
// back (P4). So a pill is confirmed only to a host that keeps asking while none of its reports is
// accepted.
func (fc *Fencer) confirmPill(from haven.HostID, q peer.PillRequest, now time.Time) (ans peer.PillAnswer, err error) {
	asking := fc.pills.recordQuery(from, q.Boot, now)
	rep := fc.d.Evidence.ReportOf(from)
	if rep != nil && rep.Boot == q.Boot && now.Sub(rep.At) <= fc.d.Hosts.ConnectedTimeout() {
		ans.Why = "the host's agent reports to the master"
	} else if err := fc.checkAttempt(recovery.Fence{Incident: q.Incident, N: q.Attempt, Host: from, Boot: q.Boot}); err != nil {
		ans.Why = err.Error()
	} else if asking < selffence.PillConfirmDelay {
		return ans, fmt.Errorf("%s can reach the master, which is waiting for its report: %w", from, haven.ErrUnavailable)
	} else {
		ans.Valid = true
	}
	return ans, nil
}

// asker is a host that keeps asking about its pill.
type asker struct {
	boot        haven.BootID
	first, last time.Time
}

// recordQuery records a request and returns how long the host has been asking without a pause.
func (p *sentPills) recordQuery(host haven.HostID, boot haven.BootID, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	k, known := p.askers[host]
	if !known || k.boot != boot || now.Sub(k.last) > selffence.PillAskTimeout+2*selffence.PillInterval {
		k = asker{boot: boot, first: now}
	}
	k.last = now
	p.askers[host] = k
	return now.Sub(k.first)
}
