// Package oncrpc encodes and decodes the parts of ONC RPC (RFC 5531) and XDR
// (RFC 4506) that Haven's few calls to NFS servers need.
package oncrpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	messageCall, messageReply = 0, 1
	rpcVersion                = 2
	authNone, authSys         = 0, 1
	replyAccepted             = 0

	lastFragment = 1 << 31
	maxFragments = 16
	maxRecord    = 16 << 10
)

// Call is the header of a call.
type Call struct {
	XID, Program, Version, Procedure uint32
	// Root selects AUTH_SYS with user 0, group 0 and no other groups, instead of no credentials.
	Root bool
}

// Encode returns the message for the call with its encoded arguments.
func (c Call) Encode(args []byte) []byte {
	none := Words(authNone, 0)
	credentials := none
	if c.Root {
		body := slices.Concat(Words(0), String("haven"), Words(0, 0, 0)) // stamp, machine, user, group, groups
		credentials = append(Words(authSys), String(string(body))...)
	}
	return slices.Concat(Words(c.XID, messageCall, rpcVersion, c.Program, c.Version, c.Procedure), credentials, none, args)
}

// Result checks the reply to the call, and returns the encoded result.
func (c Call) Result(reply []byte) ([]byte, error) {
	d := NewDecoder(reply)
	if d.Word() != c.XID || d.Word() != messageReply {
		return nil, errors.New("the message is not a reply to the call")
	}
	if d.Word() != replyAccepted {
		return nil, errors.New("the call was rejected")
	}
	_, _ = d.Word(), d.Opaque() // the server's verifier
	if status := d.Word(); status != 0 {
		return nil, fmt.Errorf("the call failed with RPC status %d", status)
	}
	return d.rest, d.err
}

// WriteRecord sends a message over a stream, in one write.
func WriteRecord(w io.Writer, message []byte) error {
	_, err := w.Write(append(Words(lastFragment|uint32(len(message))), message...))
	return err
}

// ReadRecord reads a message of at most 16 KiB and 16 fragments from a stream.
func ReadRecord(r io.Reader) ([]byte, error) {
	var message []byte
	for range maxFragments {
		var header [4]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return nil, err
		}
		mark := binary.BigEndian.Uint32(header[:])
		size := int(mark &^ lastFragment)
		if size > maxRecord-len(message) {
			break
		}
		fragment := make([]byte, size)
		if _, err := io.ReadFull(r, fragment); err != nil {
			return nil, err
		}
		message = append(message, fragment...)
		if mark&lastFragment != 0 {
			return message, nil
		}
	}
	return nil, errors.New("the RPC message is too long")
}
