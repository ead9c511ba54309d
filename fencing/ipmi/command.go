package ipmi

import (
	"context"
	"errors"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/app"
	"github.com/bougou/go-ipmi/pkg/types"
)

// request is implemented by go-ipmi's request types.
type request interface {
	Pack() []byte
	Command() types.Command
}

// pendingRequests holds the requests of one call that wait for an answer, by sequence number. A session uses no
// number twice, so a late or replayed answer to an earlier call matches none of them (P2).
type pendingRequests map[uint8]types.Command

// command sends one command and returns the data of its answer.
func (s *session) command(ctx context.Context, req request) ([]byte, error) {
	return result(s.send(ctx, req, s.timeout, pendingRequests{}))
}

// query is command for a request that changes nothing, and that the device may take up to limit to answer.
//
// Repeating a request that is only slow would queue more work at the device. So after the usual timeout, query
// sends a cheap request instead, and repeats the first only if the answer to the cheap one overtakes it.
func (s *session) query(ctx context.Context, req request, limit time.Duration) ([]byte, error) {
	begun, waiting := time.Now(), pendingRequests{}
	res, err := s.send(ctx, req, s.timeout, waiting)
	if errors.Is(err, errNoResponse) && s.timeout < limit {
		res, err = s.send(ctx, &app.GetDeviceIDRequest{}, limit-s.timeout, waiting)
		if err == nil && res.RequesterSequence == s.requests {
			delete(waiting, s.requests)
			res, err = s.send(ctx, req, max(s.timeout, limit-time.Since(begun)), waiting)
		}
	}
	if err == nil {
		s.slowest = max(s.slowest, time.Since(begun))
	}
	return result(res, err)
}

// askAboutSensors sends a request of a reading of the sensors. Such requests take turns with the sequence numbers
// that no other command uses. So they never use up a held session, and no answer to them can pass as a power
// reading (P2).
func (s *session) askAboutSensors(ctx context.Context, req request, lun uint8, timeout time.Duration) (types.IPMIResponse, error) {
	s.sensorRequests++
	number := commandsMax + 1 + uint8(s.sensorRequests%sensorSequences)
	packet, err := s.packet(req, number, lun)
	if err != nil {
		return types.IPMIResponse{}, err
	}
	defer func(slowest time.Duration) { s.slowest = slowest }(s.slowest) // It sets the timeouts of power readings.
	return s.await(ctx, packet, timeout, pendingRequests{number: req.Command()})
}

// send adds a request to waiting, sends it, and returns the first answer to any request in waiting.
func (s *session) send(ctx context.Context, req request, timeout time.Duration, waiting pendingRequests) (types.IPMIResponse, error) {
	packet, err := s.nextPacket(req)
	if err != nil {
		return types.IPMIResponse{}, err
	}
	waiting[s.requests] = req.Command()
	return s.await(ctx, packet, timeout, waiting)
}

// await sends a packet, and returns the first answer to any request in waiting. It ignores every datagram that is
// not encrypted, authentic and of this session.
func (s *session) await(ctx context.Context, packet []byte, timeout time.Duration, waiting pendingRequests) (types.IPMIResponse, error) {
	var res types.IPMIResponse
	err := s.exchange(ctx, packet, timeout, func(p []byte) bool {
		plain, ok := s.unseal(p)
		if res = (types.IPMIResponse{}); !ok || res.Unpack(plain) != nil {
			return false
		}
		asked, ok := waiting[res.RequesterSequence]
		return ok && res.Command == asked.ID && res.NetFn == asked.NetFn|1
	})
	return res, err
}

// result returns the data of an answer, or its completion code as an error.
func result(res types.IPMIResponse, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	if res.CompletionCode != uint8(types.CodeOK) {
		return nil, completionError(types.CompletionCode(res.CompletionCode))
	}
	return res.Data, nil
}
