package helper

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

// leasePath is where a master posts a lease.Record. The answer is a lease.Reply.
const leasePath = "/lease"

// LeaseRequest returns the path and query to which a record is posted.
func LeaseRequest(r lease.Record) string {
	query := url.Values{"boot": {string(r.Boot)}, "ended": {strconv.FormatUint(r.Ended, 10)}, "revoked": {strconv.FormatBool(r.Revoked)}}
	return leasePath + "?" + query.Encode()
}

func (s *Server) serveLeaseEnd(w http.ResponseWriter, r *http.Request) {
	if !s.RequiresPassword() {
		s.refuse(w, r, http.StatusForbidden, "a helper without a password takes no part in the storage lease")
		return
	}
	query := r.URL.Query()
	ended, err := strconv.ParseUint(query.Get("ended"), 10, 64)
	if err != nil {
		s.refuse(w, r, http.StatusBadRequest, "ended must be the serial number of a lease")
		return
	}
	reply, ok := s.opts.Lease.Record(lease.Record{Boot: haven.BootID(query.Get("boot")), Ended: ended, Revoked: query.Get("revoked") == "true"})
	if !ok {
		s.refuse(w, r, http.StatusNotFound, "this host has no NFS gate")
		return
	}
	writeJSON(w, http.StatusOK, reply)
}
