package api

import (
	"net/http"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// Rate limits for each client address. Hosts are exempt because they pace their own requests, and the
// local socket because only root can use it.
const (
	requestRate  = 200 // per second
	requestBurst = 1000
	// failureCost is the number of extra requests that a failed authentication counts as.
	failureCost = 10
	// maxClients bounds the number of tracked addresses. While all are active, new ones are refused.
	maxClients = 4096
)

// exemptFromRateLimit reports whether a request comes from a host of the cluster or through the local socket.
func (s *server) exemptFromRateLimit(r *http.Request) bool {
	if isLocal(r) {
		return true
	}
	if r.TLS == nil {
		return false
	}
	who, err := pki.PeerIdentity(*r.TLS)
	return err == nil && who.IsHost() && who.Cluster == s.cluster
}

const busyTitle = "busy"

// errBusy is the error for a read that does not fit into the readers' quota.
func errBusy() error {
	return problem(http.StatusServiceUnavailable, busyTitle, "the agent has too many reads to answer; try again, or poll less often")
}

// isOverload reports whether a request was refused because there are too many.
func isOverload(e *client.Error) bool {
	return e.Status == http.StatusTooManyRequests || (e.Status == http.StatusServiceUnavailable && e.Title == busyTitle)
}

// noteRefusal logs and counts a request that was refused for its credentials, term, size or rate.
// Refusals never go into the ledger, because anyone who reaches the port could fill it.
func (s *server) noteRefusal(w http.ResponseWriter, r *http.Request, e *client.Error) {
	kind := ""
	switch e.Status {
	case http.StatusUnauthorized:
		kind = "credential"
		w.Header().Set("WWW-Authenticate", "Bearer")
		if r.URL.Path == client.PathWhoAmI && r.Header.Get("Authorization") == "" && r.Header.Get("Cookie") == "" {
			return // The dashboard uses this request to find out whether a login is needed.
		}
		if !s.exemptFromRateLimit(r) {
			s.limiter.Take(remoteIP(r), failureCost, time.Now())
		}
	case http.StatusForbidden:
		kind = "right"
	case http.StatusPreconditionFailed:
		kind = "stale" // a request from an earlier master term
	case http.StatusRequestEntityTooLarge:
		kind = "body"
	default:
		if !isOverload(e) {
			return
		}
		kind = "rate"
	}
	s.refusals.Refuse(remoteIP(r), kind, "method", r.Method, "path", r.URL.Path, "why", e.Detail)
}
