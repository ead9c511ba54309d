package report

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/line"
)

// Reports travel over a line, which is a persistent connection to the master (see package line). Each request is
// a report in JSON. Each response is one of these bytes, followed by the answer or the error in JSON.
const (
	LineAck     = 'A'
	LineProblem = 'P'
)

// sendReport delivers a report to the master.
type sendReport func(ctx context.Context, master haven.HostID, r peer.Report) (peer.Ack, error)

// masterLine is the report loop's connection to the master.
type masterLine struct {
	rp   *Reporter
	to   haven.HostID
	line *line.Line // nil when to is empty
}

// Report implements sendReport.
func (l *masterLine) Report(ctx context.Context, master haven.HostID, r peer.Report) (peer.Ack, error) {
	if master == l.rp.d.Host {
		return l.rp.d.Peers.Report.Call(ctx, master, r)
	}
	if l.to != master {
		l.Close()
		l.to, l.line = master, line.New(l.dialer(master), peer.MaxReportBytes)
	}
	return l.ask(ctx, &r)
}

func (l *masterLine) dialer(master haven.HostID) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		addr, ok := l.rp.d.Hosts.APIAddress(master)
		if !ok {
			return nil, fmt.Errorf("address of host %s: %w", master, haven.ErrNotFound)
		}
		return l.rp.d.Mux.Reports().Dial(ctx, master, addr)
	}
}

func (l *masterLine) ask(ctx context.Context, r *peer.Report) (peer.Ack, error) {
	question, err := json.Marshal(r)
	if err != nil {
		return peer.Ack{}, fmt.Errorf("encode report: %w", err)
	}
	answer, err := l.line.Ask(ctx, question)
	if err != nil {
		return peer.Ack{}, fmt.Errorf("report to %s: %w", l.to, err)
	}
	ack, err := decodeAnswer(answer)
	if err != nil {
		return peer.Ack{}, fmt.Errorf("report to %s: %w", l.to, err)
	}
	return ack, nil
}

// Close closes the connection. The next report opens a new one.
func (l *masterLine) Close() {
	if l.line != nil {
		l.line.Close()
	}
	l.to, l.line = "", nil
}

// keepAliveInterval is half the idle timeout of an API connection.
const keepAliveInterval = 45 * time.Second

// RunKeepAlive keeps the API connection to the master open until ctx ends. The connection would otherwise time
// out, because reports use a line instead. While it is open, confirming a start order needs no TLS handshake,
// and operators' requests still reach the master after certificates expire.
func (rp *Reporter) RunKeepAlive(ctx context.Context) {
	tick := time.NewTicker(keepAliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if master, ok := rp.d.Consensus.Master(); ok && master != rp.d.Host {
			ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
			_, _ = rp.d.Peers.Hello.Call(ctx, master, peer.None{}) // The report loop logs an unreachable master.
			cancel()
		}
	}
}

// decodeAnswer returns a master's refusal as a *client.Error.
func decodeAnswer(answer []byte) (ack peer.Ack, err error) {
	switch {
	case len(answer) > 0 && answer[0] == LineAck:
		if err = ack.UnmarshalJSON(answer[1:]); err == nil {
			return ack, nil
		}
	case len(answer) > 0 && answer[0] == LineProblem:
		refusal := &client.Error{}
		if err = json.Unmarshal(answer[1:], &refusal.Problem); err == nil {
			return peer.Ack{}, refusal
		}
	default:
		err = fmt.Errorf("unexpected response %.8q", answer)
	}
	return peer.Ack{}, fmt.Errorf("decode answer: %w", err)
}
