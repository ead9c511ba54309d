package master

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/line"
)

// RunReportLines serves the persistent report connections of other hosts until the listener is
// closed.
func (sv *Server) RunReportLines(ctx context.Context) error {
	s := line.Server{Accept: sv.d.Mux.Reports().Accept, Limit: peer.MaxReportBytes, Answer: sv.answerReport, Ended: sv.lineEnded}
	return s.Run(ctx)
}

// answerReport handles a report as the HTTP API would, including its metrics. The next report on
// the connection waits for it, so it gives up when the sender does.
func (sv *Server) answerReport(ctx context.Context, from line.Peer, question []byte) []byte {
	ctx, cancel := context.WithTimeout(ctx, report.Timeout)
	defer cancel()
	var r peer.Report
	var reply any
	err := json.Unmarshal(question, &r)
	if err != nil {
		err = api.BadRequest(err)
	} else {
		reply, err = sv.d.Peers.Report.Serve(ctx, from.Host, r)
	}
	kind, status := byte(report.LineAck), http.StatusOK
	if err != nil {
		refusal := api.ErrorOf(err)
		kind, status, reply = report.LineProblem, refusal.Status, refusal.Problem
	}
	switch status {
	case http.StatusForbidden:
		sv.d.Refusals.Refuse(netx.IPOf(from.Addr.String()), "right", "host", from.Host, "why", err.Error())
	case http.StatusInternalServerError:
		sv.d.Log.Warn("request failed", "path", peer.PathReport, "error", err)
	}
	sv.d.Requests.Inc(http.MethodPost+" "+peer.PathReport, strconv.Itoa(status))
	data, err := json.Marshal(reply)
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
		sv.d.Log.Error("could not accept a report", "host", from.Host, "error", why)
	default:
		sv.d.Log.Debug("report connection closed", "host", from.Host, "error", why)
	}
}
