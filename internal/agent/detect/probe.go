package detect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
)

// look probes a host from here, all kinds at once. Every kind gets an answer
// within the probe timeout; what could not be tried is unknown.
func (pr *Prober) look(ctx context.Context, host haven.HostID, kinds []haven.EvidenceKind, limit time.Duration) []peer.ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	results := make([]peer.ProbeResult, len(kinds))
	var wg sync.WaitGroup
	for i, kind := range kinds {
		wg.Go(func() {
			value, detail := pr.lookOnce(ctx, host, kind)
			results[i] = peer.ProbeResult{Kind: kind, Value: value, Detail: detail}
		})
	}
	wg.Wait()
	return results
}

func (pr *Prober) lookOnce(ctx context.Context, host haven.HostID, kind haven.EvidenceKind) (haven.Tri, string) {
	conf, ok := pr.d.Config.Host(host)
	if !ok {
		return haven.Unknown, "not a configured host"
	}
	switch kind {
	case haven.EvidenceProbeAgent:
		hello, err := pr.d.Peers.Hello.Call(ctx, host, peer.None{})
		if err != nil {
			return AnswerOf(err), err.Error()
		}
		return haven.Yes, "boot " + string(hello.Boot)
	case haven.EvidenceProbeHelper:
		if pr.d.Helper == nil {
			return haven.Unknown, "no helper is configured"
		}
		return pr.d.Helper(ctx, host)
	case haven.EvidenceProbeTCP:
		return pr.ProbeTCP(ctx, members.HostPort(conf.Address, pr.d.Config.API.Port))
	default:
		return haven.Unknown, "cannot be probed"
	}
}

// ProbeTCP opens a TCP connection. A refusal is an answer too: somebody is there
// to refuse.
func (pr *Prober) ProbeTCP(ctx context.Context, addr string) (haven.Tri, string) {
	conn, err := pr.d.Net.DialContext(ctx, "tcp", addr)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
		return haven.Yes, "connected"
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return haven.Yes, "refused, so its network stack lives"
	}
	return AnswerOf(err), err.Error()
}

// AnswerOf says what a question that failed tells of who was asked. Only silence
// and refusal are an answer of no; what went wrong on this side of the wire tells
// nothing (P5).
func AnswerOf(err error) haven.Tri {
	if _, answered := errors.AsType[*client.Error](err); answered {
		return haven.Yes
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return haven.Yes // It closed the door on this agent: its certificate has expired, perhaps.
	}
	if _, another := errors.AsType[*tls.CertificateVerificationError](err); another {
		return haven.Unknown // Somebody answers there, who did not prove to be that host.
	}
	if _, another := errors.AsType[tls.RecordHeaderError](err); another {
		return haven.Unknown // Likewise.
	}
	for _, own := range []error{
		context.Canceled, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EADDRNOTAVAIL, syscall.EMFILE, syscall.ENFILE,
		syscall.EPERM, syscall.EACCES, syscall.ENOBUFS, syscall.ENOMEM,
	} {
		if errors.Is(err, own) {
			return haven.Unknown
		}
	}
	return haven.No
}

// probeAround has a suspect probed by this agent and by some neighbours.
func (pr *Prober) probeAround(ctx context.Context, suspect haven.HostID, kinds []haven.EvidenceKind, neighbours int, limit time.Duration) {
	for _, observer := range append(pr.NeighboursFor(suspect, neighbours), pr.d.Host) {
		pr.d.Tasks.Go(func() {
			begun := time.Now()
			answer, err := pr.AskNeighbour(ctx, observer, suspect, kinds, limit)
			if err != nil && ctx.Err() == nil {
				pr.d.Log.Debug("neighbour did not answer about a suspect", "observer", observer, "host", suspect, "error", err)
			}
			if ctx.Err() == nil {
				pr.asked.Answered(observer, err == nil, time.Now())
			}
			if len(answer.Beats) > 0 {
				pr.d.Evidence.AddNeighbourBeats(suspect, evidence.NeighbourBeats{Observer: observer, Beats: answer.Beats, Asked: begun, At: time.Now()})
			}
			pr.takeProbes(observer, suspect, kinds, answer.Results, begun)
		})
	}
}

func (pr *Prober) AskNeighbour(ctx context.Context, observer, suspect haven.HostID, kinds []haven.EvidenceKind, limit time.Duration) (peer.ProbeAnswer, error) {
	if observer == pr.d.Host {
		return peer.ProbeAnswer{Results: pr.look(ctx, suspect, kinds, limit)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit+pr.d.Config.Detection.ProbeTimeout/2)
	defer cancel()
	return pr.d.Peers.Probe.Call(ctx, observer, peer.ProbeRequest{Host: suspect, Kinds: kinds, Limit: client.MillisOf(limit), Term: pr.d.Consensus.Term()})
}

// maxProbeDetail bounds the words of an answer that are kept.
const maxProbeDetail = 200

// takeProbes records what an observer found. A kind without an answer is
// recorded as unknown: it was asked and nothing is known (P5).
func (pr *Prober) takeProbes(observer, suspect haven.HostID, kinds []haven.EvidenceKind, results []peer.ProbeResult, begun time.Time) {
	finished := pr.d.Clock.At(time.Now())
	for _, kind := range kinds {
		p := detector.Probe{Observer: observer, Kind: kind, Started: pr.d.Clock.At(begun), Finished: finished}
		for _, r := range results {
			if r.Kind == kind {
				p.Result = r.Value
				if kind == haven.EvidenceProbeHelper && r.Value == haven.Yes {
					p.Detail = strings.ToValidUTF8(r.Detail[:min(len(r.Detail), maxProbeDetail)], "")
				}
			}
		}
		pr.d.Evidence.AddProbes(suspect, p)
	}
	pr.loop.Wake()
}

// HelperWrongPassword are the words of a helper that lives and has another password.
const HelperWrongPassword = "it answers, and does not take this host's password"

// HelperProbe asks a host's helper for its list: Yes when it answers, No when
// it does not, Unknown when it could not be asked. It ends with its context.
type HelperProbe func(ctx context.Context, host haven.HostID) (haven.Tri, string)

// ServeProbe looks for a suspect from here.
func (pr *Prober) ServeProbe(ctx context.Context, _ haven.HostID, q peer.ProbeRequest) (peer.ProbeAnswer, error) {
	if q.Host == pr.d.Host {
		return peer.ProbeAnswer{}, fmt.Errorf("probe of %s: that is this host: %w", q.Host, haven.ErrNotFound)
	}
	answer := peer.ProbeAnswer{Results: pr.look(ctx, q.Host, q.Kinds, min(q.Limit.Duration(), pr.d.Config.Detection.ProbeTimeout))}
	answer.Beats = pr.d.Heartbeats.BeatViews(pr.d.Heartbeats.Snapshots(), []haven.HostID{q.Host})
	return answer, nil
}
