package master

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/haven-ha/haven/internal/agent/report"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/line"
	"github.com/haven-ha/haven/internal/peer"
)

// RunReportLines answers the lines of other hosts, until the port is closed.
func (sv *Server) RunReportLines(ctx context.Context) error {
	s := line.Server{Accept: sv.d.Mux.Reports().Accept, Limit: peer.MaxReportBytes, Answer: sv.answerReport, Ended: sv.lineEnded}
	return s.Run(ctx)
}

// answerReport does what the API does for a report, and is counted as that. The next one
// waits for it, so it takes no longer than its sender waits.
func (sv *Server) answerReport(ctx context.Context, from line.Peer, question []byte) []byte {
	ctx, cancel := context.WithTimeout(ctx, report.Timeout)
	defer cancel()
	var r peer.Report
	var said any
	err := json.Unmarshal(question, &r)
	if err != nil {
		err = api.BadRequest(err)
	} else {
		said, err = sv.d.Peers.Report.Serve(ctx, from.Host, r)
	}
	kind, status := byte(report.LineAck), http.StatusOK
	if err != nil {
		refusal := api.ErrorOf(err)
		kind, status, said = report.LineProblem, refusal.Status, refusal.Problem
	}
	switch status {
	case http.StatusForbidden:
		sv.d.Refusals.Refuse(netx.IPOf(from.Addr.String()), "right", "host", from.Host, "why", err.Error())
	case http.StatusInternalServerError:
		sv.d.Log.Warn("request failed", "path", peer.PathReport, "error", err)
	}
	sv.d.Requests.Inc(http.MethodPost+" "+peer.PathReport, strconv.Itoa(status))
	data, err := json.Marshal(said)
	if err != nil {
		sv.d.Log.Error("answer could not be encoded", "path", peer.PathReport, "error", err)
		return nil
	}
	return append([]byte{kind}, data...)
}

func (sv *Server) lineEnded(from line.Peer, why error) {
	switch {
	case errors.Is(why, line.ErrTooLong):
		sv.d.Refusals.Refuse(netx.IPOf(from.Addr.String()), "body", "host", from.Host, "why", why.Error())
	case errors.Is(why, line.ErrPanicked):
		sv.d.Log.Error("a report could not be taken", "host", from.Host, "error", why)
	default:
		sv.d.Log.Debug("a line for reports has ended", "host", from.Host, "error", why)
	}
}
