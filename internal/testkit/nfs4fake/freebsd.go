package nfs4fake

// NewFreeBSD returns a server that follows sys/fs/nfsserver/nfs_nfsdstate.c of FreeBSD, as in TrueNAS CORE.
func NewFreeBSD() *Server { return &Server{freeBSD: true} }

// setClient follows nfsrv_setclient. The server has one record for each owner. The update flag only
// makes it refuse an unknown client: another verifier always counts as a reboot, and ends the client's
// sessions at once. The client cannot use its locks after that, so it is returned as dropped.
func (s *Server) setClient(owner string, verifier uint64, root, update bool) (r, dropped *record, status uint32) {
	old := s.byOwner(owner, true)
	switch {
	case old == nil && update:
		return nil, nil, statusNoEnt
	case old == nil:
		s.remove(s.byOwner(owner, false))
	case old.root != root && old.mounted: // Only open files protect it from another principal.
		return nil, nil, statusClientIDInUse
	case old.verifier == verifier:
		return old, nil, statusOK
	default:
		s.remove(old)
	}
	return s.add(owner, verifier, root), old, statusOK
}
