// Package nfs4fake models the client records of an NFS 4.1 server, after
// fs/nfsd/nfs4state.c of Linux or after FreeBSD. It has no files, and starts no goroutines or timers.
package nfs4fake

import (
	"slices"
	"sync"
	"time"
)

// lease is how long a record that was made over the wire lasts. Mounted clients last until Expire.
const lease = 90 * time.Second

const (
	statusOK            = 0
	statusPerm          = 1
	statusNoEnt         = 2
	statusClientIDInUse = 10017
	statusMinorMismatch = 10021
	statusStaleClientID = 10022
	statusNotSame       = 10027
	statusBadXDR        = 10036
	statusBadSession    = 10052
	statusMisordered    = 10063
	statusNotInSession  = 10071
	statusClientIDBusy  = 10074
)

// Server is a fake NFS server. Its methods may be called concurrently.
type Server struct {
	// OnDrop, if set before Serve, is called when a call on the wire drops a mounted
	// client, before the reply is sent. It may call the server's methods.
	OnDrop func(owner string, verifier uint64)

	freeBSD bool

	mu      sync.Mutex
	records []*record
	lastID  uint64
}

type record struct {
	id, verifier                uint64
	owner                       string
	root                        bool   // the principal is the one that kernels use
	request                     uint32 // the number of the session's latest request
	created                     time.Time
	confirmed, session, mounted bool
}

// New returns a Linux server without clients.
func New() *Server { return &Server{} }

// Mount registers a client as a kernel does, which drops the owner's previous boot.
// As on Linux, an unconfirmed record survives that if there was a previous boot.
func (s *Server) Mount(owner string, verifier uint64) {
	s.lock()
	defer s.mu.Unlock()
	if r, _, status := s.exchangeID(owner, verifier, true, false); status == statusOK {
		s.createSession(r.id, 1, true)
		r.mounted = true
	}
}

// Holds reports whether that boot of the client still has its state.
func (s *Server) Holds(owner string, verifier uint64) bool {
	s.lock()
	defer s.mu.Unlock()
	r := s.byOwner(owner, true)
	return r != nil && r.verifier == verifier
}

// Clients returns the number of client records.
func (s *Server) Clients() int {
	s.lock()
	defer s.mu.Unlock()
	return len(s.records)
}

// Expire ends the client's lease.
func (s *Server) Expire(owner string) {
	s.lock()
	defer s.mu.Unlock()
	s.remove(s.byOwner(owner, true))
}

// Restart forgets all clients. Those that are alive must Mount again.
func (s *Server) Restart() {
	s.lock()
	defer s.mu.Unlock()
	s.records = nil
}

// lock takes the mutex and removes expired records.
func (s *Server) lock() {
	s.mu.Lock()
	s.records = slices.DeleteFunc(s.records, func(r *record) bool { return !r.mounted && time.Since(r.created) > lease })
}

func (s *Server) find(match func(*record) bool) *record {
	if i := slices.IndexFunc(s.records, match); i >= 0 {
		return s.records[i]
	}
	return nil
}

func (s *Server) byOwner(owner string, confirmed bool) *record {
	return s.find(func(r *record) bool { return r.owner == owner && r.confirmed == confirmed })
}

func (s *Server) byID(id uint64) *record { return s.find(func(r *record) bool { return r.id == id }) }

func (s *Server) remove(gone *record) {
	s.records = slices.DeleteFunc(s.records, func(r *record) bool { return r == gone })
}

func (s *Server) add(owner string, verifier uint64, root bool) *record {
	s.lastID++
	r := &record{id: s.lastID, verifier: verifier, owner: owner, root: root, created: time.Now()}
	s.records = append(s.records, r)
	return r
}

func (s *Server) exchangeID(owner string, verifier uint64, root, update bool) (r, dropped *record, status uint32) {
	if s.freeBSD {
		return s.setClient(owner, verifier, root, update)
	}
	r, status = s.linuxExchangeID(owner, verifier, root, update)
	return r, nil, status
}

// linuxExchangeID follows nfsd4_exchange_id.
func (s *Server) linuxExchangeID(owner string, verifier uint64, root, update bool) (*record, uint32) {
	switch old := s.byOwner(owner, true); {
	case old == nil && update:
		return nil, statusNoEnt
	case old == nil:
		s.remove(s.byOwner(owner, false))
	case old.root != root && update:
		return nil, statusPerm
	case old.root != root && old.session:
		return nil, statusClientIDInUse
	case old.root != root:
		s.remove(old)
	case old.verifier == verifier:
		return old, statusOK
	case update:
		return nil, statusNotSame
	}
	return s.add(owner, verifier, root), statusOK
}

// createSession follows nfsd4_create_session for a client's first session.
func (s *Server) createSession(id uint64, sequence uint32, root bool) (dropped *record, status uint32) {
	r := s.byID(id)
	switch {
	case r == nil:
		return nil, statusStaleClientID
	case !r.confirmed && r.root != root:
		return nil, statusClientIDInUse
	case sequence != 1:
		return nil, statusMisordered
	case r.confirmed: // a retransmission
		return nil, statusOK
	}
	dropped = s.byOwner(r.owner, true)
	s.remove(dropped)
	r.confirmed, r.session = true, true
	return dropped, statusOK
}

// sequence follows nfsd4_sequence for a session with one slot.
func (s *Server) sequence(id uint64, request uint32) uint32 {
	r := s.byID(id)
	switch {
	case r == nil || !r.session:
		return statusBadSession
	case request != r.request+1:
		return statusMisordered
	}
	r.request = request
	return statusOK
}

func (s *Server) destroySession(id uint64) uint32 {
	r := s.byID(id)
	if r == nil || !r.session {
		return statusBadSession
	}
	r.session = false
	return statusOK
}

func (s *Server) destroyClientID(id uint64) uint32 {
	r := s.byID(id)
	switch {
	case r == nil:
		return statusStaleClientID
	case r.session, r.mounted:
		return statusClientIDBusy
	}
	s.remove(r)
	return statusOK
}
