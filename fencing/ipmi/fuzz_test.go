package ipmi

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/protocol"
	"github.com/bougou/go-ipmi/pkg/types"
)

// scripted is a socket that answers each packet with one scripted datagram.
type scripted struct {
	net.Conn
	answer func(sent []byte) []byte
	next   []byte
}

func (c *scripted) Write(p []byte) (int, error)     { c.next = c.answer(p); return len(p), nil }
func (c *scripted) SetReadDeadline(time.Time) error { return nil }

func (c *scripted) Read(p []byte) (int, error) {
	if c.next == nil {
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(p, c.next)
	c.next = nil
	return n, nil
}

// FuzzHandshake checks that no handshake succeeds with a peer that lacks the password. The
// test supplies the right header, tag and session ID, which the fuzzer would not find.
func FuzzHandshake(f *testing.F) {
	f.Add([]byte{0, 4, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 8, 3, 0, 0, 0, 1, 0, 0, 8, 4, 0, 0, 0, 2, 0, 0, 8, 1, 0, 0, 0}, make([]byte, 72), make([]byte, 24), true)
	f.Add([]byte{0, 4, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 8, 1, 0, 0, 0, 1, 0, 0, 8, 1, 0, 0, 0, 2, 0, 0, 8, 1, 0, 0, 0}, make([]byte, 60), make([]byte, 20), false)
	f.Add([]byte{0, 1}, []byte{}, []byte{0}, true)
	f.Fuzz(func(t *testing.T, opened, rakp2, rakp4 []byte, sha256 bool) {
		number := 3
		if sha256 {
			number = 17
		}
		s, _ := knownSuite(number)
		var console []byte
		conn := &scripted{answer: func(sent []byte) []byte {
			_, _, kind, _, asked, ok := protocol.ParseRMCPPlusHeader(sent)
			answers := map[types.PayloadType][]byte{
				types.PayloadTypeRmcpOpenSessionRequest: opened, types.PayloadTypeRAKPMessage1: rakp2, types.PayloadTypeRAKPMessage3: rakp4,
			}
			body := append([]byte(nil), answers[types.PayloadType(kind)]...)
			if !ok || len(asked) < 8 || len(body) == 0 {
				return nil
			}
			if types.PayloadType(kind) == types.PayloadTypeRmcpOpenSessionRequest {
				console = append([]byte(nil), asked[4:8]...)
			}
			body[0] = asked[0]
			if len(body) >= 8 {
				copy(body[4:8], console)
			}
			return protocol.BuildRMCPPlusPacket(kind+1, 0, 0, 0, body)
		}}
		if _, err := open(t.Context(), conn, s, credentials{username: "haven", password: "not known to the board"}, time.Second); err == nil {
			t.Fatal("a board that does not know the password was let in")
		}
	})
}

// FuzzReply checks that an authentic response is accepted only for the matching command,
// and that a packet with any signed byte damaged is rejected.
func FuzzReply(f *testing.F) {
	off := protocol.BuildIPMIResponse(0x00, 0x01, 1, 0x00, []byte{0, 0, 0, 0})
	f.Add(off, 0, byte(0))
	f.Add(protocol.BuildIPMIResponse(0x00, 0x01, 1, 0xc0, nil), 20, byte(1))
	f.Add([]byte{}, 0, byte(0))
	f.Fuzz(func(t *testing.T, plain []byte, at int, flip byte) {
		if len(plain) > packetMax/2 {
			return
		}
		s, _ := knownSuite(17)
		ours := &session{timeout: time.Second, suite: s, consoleID: 7, bmcID: 9, k1: make([]byte, 32), k2: make([]byte, 32)}
		board := &session{suite: s, bmcID: ours.consoleID, k1: ours.k1, k2: ours.k2, sequence: 1}
		packet, err := board.seal(plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := ours.unseal(packet); !ok || string(got) != string(plain) {
			t.Fatalf("%x is read as %x, %t", plain, got, ok)
		}
		if flip != 0 && at >= 0 {
			damaged := append([]byte(nil), packet...)
			damaged[at%len(damaged)] ^= flip
			// The first four bytes only identify the protocol, and are not signed.
			if _, ok := ours.unseal(damaged); ok && at%len(damaged) >= rmcpHeader {
				t.Fatalf("octet %d was changed, and nobody saw it", at%len(damaged))
			}
		}
		ours.conn = &scripted{answer: func([]byte) []byte { return packet }}
		data, err := ours.command(t.Context(), &chassis.GetChassisStatusRequest{})
		if err != nil {
			return
		}
		// The header of a message, and a sum over what follows it, which some BMCs leave out.
		if len(plain) < 7 || plain[1]>>2 != 0x01 || plain[4]>>2 != 1 || plain[5] != 0x01 || plain[6] != 0 || len(data) != max(0, len(plain)-8) {
			t.Fatalf("%x was taken for an answer with the data %x", plain, data)
		}
		var res chassis.GetChassisStatusResponse
		_ = res.Unpack(data)
	})
}
