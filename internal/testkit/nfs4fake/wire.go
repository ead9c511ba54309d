package nfs4fake

import (
	"bytes"
	"net"
	"slices"

	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

const (
	opExchangeID      = 42
	opCreateSession   = 43
	opDestroySession  = 44
	opSequence        = 53
	opDestroyClientID = 57

	flagUpdateConfirmed = 0x40000000
	flagNoPNFS          = 0x10000
	channelSize         = 7 * 4
)

// Serve answers calls until the connection ends or carries anything but NULL or a COMPOUND
// of one operation. It closes the connection.
func (s *Server) Serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for {
		call, err := oncrpc.ReadRecord(conn)
		if err != nil {
			return
		}
		if reply := s.answer(oncrpc.NewDecoder(call)); reply == nil || oncrpc.WriteRecord(conn, reply) != nil {
			return
		}
	}
}

func (s *Server) answer(d *oncrpc.Decoder) []byte {
	accepted := oncrpc.Words(d.Word(), 1, 0, 0, 0, 0)
	isNFS4, procedure := bytes.Equal(d.Fixed(16), oncrpc.Words(0, 2, 100003, 4)), d.Word()
	root := isRoot(d.Word(), oncrpc.NewDecoder(d.Opaque()))
	_, _ = d.Word(), d.Opaque() // the verifier
	if isNFS4 && procedure == 0 && d.Err() == nil {
		return accepted
	}
	tag, minor, count, op := oncrpc.String(string(d.Opaque())), d.Word(), d.Word(), d.Word()
	if !isNFS4 || procedure != 1 || count != 1 || d.Err() != nil {
		return nil
	}
	if minor != 1 && minor != 2 {
		return slices.Concat(accepted, oncrpc.Words(statusMinorMismatch), tag, oncrpc.Words(0))
	}
	status, result, dropped := s.execute(op, d, root)
	if dropped != nil && dropped.mounted && s.OnDrop != nil {
		s.OnDrop(dropped.owner, dropped.verifier)
	}
	return slices.Concat(accepted, oncrpc.Words(status), tag, oncrpc.Words(1, op, status), result)
}

// isRoot reports whether credentials are AUTH_SYS with user 0, group 0 and no other groups.
func isRoot(flavor uint32, body *oncrpc.Decoder) bool {
	_, _ = body.Word(), body.Opaque() // stamp and machine name
	return flavor == 1 && bytes.Equal(body.Fixed(12), oncrpc.Words(0, 0, 0))
}

// execute runs one operation. A session's ID is its client's ID and eight zero bytes.
func (s *Server) execute(op uint32, args *oncrpc.Decoder, root bool) (status uint32, result []byte, dropped *record) {
	s.lock()
	defer s.mu.Unlock()
	switch op {
	case opExchangeID:
		verifier, owner, flags := args.Hyper(), string(args.Opaque()), args.Word()
		if args.Err() != nil {
			return statusBadXDR, nil, nil
		}
		var r *record
		if r, dropped, status = s.exchangeID(owner, verifier, root, flags&flagUpdateConfirmed != 0); status == statusOK {
			name := oncrpc.String("fake") // the server's owner and scope
			result = slices.Concat(oncrpc.Hyper(r.id), oncrpc.Words(1, flagNoPNFS, 0), oncrpc.Hyper(0), name, name, oncrpc.Words(0))
		}
	case opCreateSession:
		id, sequence, _, channels := args.Hyper(), args.Word(), args.Word(), args.Fixed(2*channelSize)
		if args.Err() != nil {
			return statusBadXDR, nil, nil
		}
		if dropped, status = s.createSession(id, sequence, root); status == statusOK {
			result = slices.Concat(oncrpc.Hyper(id), oncrpc.Hyper(0), oncrpc.Words(sequence, 0), channels)
		}
	case opSequence:
		id, _, request := args.Hyper(), args.Hyper(), args.Word()
		if status = s.sequence(id, request); status == statusOK {
			result = slices.Concat(oncrpc.Hyper(id), oncrpc.Hyper(0), oncrpc.Words(request, 0, 0, 0, 0))
		}
	case opDestroySession:
		status = s.destroySession(args.Hyper())
	case opDestroyClientID:
		status = s.destroyClientID(args.Hyper())
	default:
		status = statusNotInSession
	}
	return status, result, dropped
}
