package detect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/plain"
)

// probe runs all kinds of probe against a host in parallel. Each returns within limit; one that could
// not be tried is Unknown.
func (pr *Prober) probe(ctx context.Context, host haven.HostID, kinds []haven.EvidenceKind, limit time.Duration) []peer.ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	results := make([]peer.ProbeResult, len(kinds))
	var wg sync.WaitGroup
	for i, kind := range kinds {
		wg.Go(func() {
			value, detail := pr.probeOnce(ctx, host, kind)
			results[i] = peer.ProbeResult{Kind: kind, Value: value, Detail: detail}
		})
	}
	wg.Wait()
	return results
}

func (pr *Prober) probeOnce(ctx context.Context, host haven.HostID, kind haven.EvidenceKind) (haven.Tri, string) {
	conf, ok := pr.d.Config.Current().Host(host)
	if !ok {
		return haven.Unknown, "not a configured host"
	}
	switch kind {
	case haven.EvidenceProbeAgent:
		hello, err := pr.d.Peers.Hello.Call(ctx, host, peer.None{})
		if err != nil {
			return LivenessFromError(err), err.Error()
		}
		return haven.Yes, "boot " + string(hello.Boot)
	case haven.EvidenceProbeHelper:
		if pr.d.Helper == nil {
			return haven.Unknown, "no helper is configured"
		}
		return pr.d.Helper(ctx, host)
	case haven.EvidenceProbeTCP:
		return pr.ProbeTCP(ctx, members.HostPort(conf.Address, pr.d.Config.Current().API.Port))
	default:
		return haven.Unknown, "cannot be probed"
	}
}

// ProbeTCP opens a TCP connection. A refused connection also shows that the host is alive.
func (pr *Prober) ProbeTCP(ctx context.Context, addr string) (haven.Tri, string) {
	conn, err := pr.d.Net.DialContext(ctx, "tcp", addr)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
		return haven.Yes, "connected"
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return haven.Yes, "connection refused, so its kernel is running"
	}
	return LivenessFromError(err), err.Error()
}

// LivenessFromError returns what a failed request shows about whether the peer is alive. Only silence and a
// refused connection mean No; a local failure shows nothing (P5).
func LivenessFromError(err error) haven.Tri {
	if _, answered := errors.AsType[*client.Error](err); answered {
		return haven.Yes
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return haven.Yes // The peer sent a TLS alert, so it is alive.
	}
	if _, another := errors.AsType[*tls.CertificateVerificationError](err); another {
		return haven.Unknown // Something answers there, but did not prove to be that host.
	}
	if _, another := errors.AsType[tls.RecordHeaderError](err); another {
		return haven.Unknown // Likewise.
	}
	for _, own := range []error{
		context.Canceled, netx.ErrPathLost, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EADDRNOTAVAIL, syscall.EMFILE, syscall.ENFILE,
		syscall.EPERM, syscall.EACCES, syscall.ENOBUFS, syscall.ENOMEM,
	} {
		if errors.Is(err, own) {
			return haven.Unknown
		}
	}
	return haven.No
}

// probeWithNeighbours has a suspect probed by this agent and by some neighbours, in goroutines that tasks owns.
func (pr *Prober) probeWithNeighbours(
	ctx context.Context, tasks *sync.WaitGroup, suspect haven.HostID, kinds []haven.EvidenceKind, neighbours int, limit time.Duration,
) {
	for _, observer := range append(pr.NeighboursFor(suspect, neighbours), pr.d.Host) {
		tasks.Go(func() {
			begun := time.Now()
			answer, err := pr.AskNeighbour(ctx, observer, suspect, kinds, limit)
			if err != nil && ctx.Err() == nil {
				pr.d.Log.Debug("no answer to a request to probe a suspected host", "observer", observer, "host", suspect, "error", err)
			}
			if ctx.Err() == nil && !pr.asked.recordAnswer(observer, err == nil, time.Now()) {
				return
			}
			if len(answer.Heartbeats) > 0 {
				pr.d.Evidence.AddNeighbourHeartbeats(suspect, evidence.NeighbourHeartbeats{Observer: observer, Heartbeats: answer.Heartbeats, RequestedAt: begun, At: time.Now()})
			}
			pr.recordProbes(observer, suspect, kinds, answer.Results, begun)
		})
	}
}

// AskNeighbour has an observer, which may be this agent, probe a suspect.
func (pr *Prober) AskNeighbour(ctx context.Context, observer, suspect haven.HostID, kinds []haven.EvidenceKind, limit time.Duration) (peer.ProbeAnswer, error) {
	if observer == pr.d.Host {
		return peer.ProbeAnswer{Results: pr.probe(ctx, suspect, kinds, limit)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit+pr.d.Config.Current().Detection.ProbeTimeout/2)
	defer cancel()
	return pr.d.Peers.Probe.Call(ctx, observer, peer.ProbeRequest{Host: suspect, Kinds: kinds, Limit: client.MillisOf(limit), Term: pr.d.Consensus.Term()})
}

// maxProbeDetail bounds the stored detail of a probe, in bytes.
const maxProbeDetail = 200

// recordProbes records what an observer found. A kind without an answer is
// recorded as unknown: it was asked and nothing is known (P5).
func (pr *Prober) recordProbes(observer, suspect haven.HostID, kinds []haven.EvidenceKind, results []peer.ProbeResult, begun time.Time) {
	finished := pr.d.Clock.At(time.Now())
	for _, kind := range kinds {
		p := detector.Probe{Observer: observer, Kind: kind, Started: pr.d.Clock.At(begun), Finished: finished}
		for _, r := range results {
			if r.Kind == kind {
				p.Result = r.Value
				if kind == haven.EvidenceProbeHelper && r.Value == haven.Yes {
					p.Detail = plain.Clip(r.Detail, maxProbeDetail)
				}
			}
		}
		pr.d.Evidence.AddProbes(suspect, p)
		if p.Result == haven.Yes && kind != haven.EvidenceProbeTCP {
			pr.d.Power.Readings.RecordProbeAnswer(pr.d.Power.DeviceKeys(suspect), begun, time.Now())
		}
	}
	pr.loop.Wake()
}

// HelperWrongPassword is the probe detail for a helper that is alive but rejects the password.
const HelperWrongPassword = "it answers, but rejects this host's password"

// HelperProbe asks a host's helper process for its list of VMs. It returns Yes if the helper answers, No if
// it does not, and Unknown if the request could not be sent. It returns when ctx ends at the latest.
type HelperProbe func(ctx context.Context, host haven.HostID) (haven.Tri, string)

// ServeProbe probes a suspect for another agent, and adds its heartbeats as read here.
func (pr *Prober) ServeProbe(ctx context.Context, _ haven.HostID, q peer.ProbeRequest) (peer.ProbeAnswer, error) {
	if q.Host == pr.d.Host {
		return peer.ProbeAnswer{}, fmt.Errorf("probe of %s: that is this host: %w", q.Host, haven.ErrNotFound)
	}
	answer := peer.ProbeAnswer{Results: pr.probe(ctx, q.Host, q.Kinds, min(q.Limit.Duration(), pr.d.Config.Current().Detection.ProbeTimeout))}
	answer.Heartbeats = pr.d.Heartbeats.HeartbeatViews(pr.d.Heartbeats.Snapshots(), []haven.HostID{q.Host})
	return answer, nil
}
