package helper

import (
	"net/http"
	"strconv"

	"github.com/haven-ha/haven"
)

// LeasePath is where a master posts that the ledger has ended the storage leases of the boot "boot", up to the
// serial number "ended". Both are query parameters. The answer is a lease.Reply.
const LeasePath = "/lease"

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
	reply, ok := s.opts.Lease.RecordEnd(haven.BootID(query.Get("boot")), ended)
	if !ok {
		s.refuse(w, r, http.StatusNotFound, "this host has no NFS gate")
		return
	}
	writeJSON(w, http.StatusOK, reply)
}
