// Package line asks one question after the other on a connection that is kept. It is for the
// one thing that every host says all the time, its report: a request of HTTP/2 costs more than
// the report itself (docs/dev/decisions/0030-a-line-for-reports.md).
//
// A message is its length and its number, four octets each and big-endian, and then so many
// octets. An answer has the number of its question.
package line

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
)

const (
	headSize = 8
	// step is by how much a buffer grows at least, and kept how large it may stay.
	step = 4 << 10
	kept = 64 << 10
)

// ErrTooLong is returned for a message of more octets than its reader takes.
var ErrTooLong = errors.New("message is too long")

func write(w io.Writer, number uint32, body []byte) error {
	m := make([]byte, 0, headSize+len(body))
	m = binary.BigEndian.AppendUint32(m, uint32(len(body)))
	m = binary.BigEndian.AppendUint32(m, number)
	_, err := w.Write(append(m, body...))
	return err
}

// reader reads messages. After a timeout it goes on where it was.
type reader struct {
	from  io.Reader
	limit int
	got   []byte
	taken int // of got: the message that was returned last
}

// next returns a message, which is good until the next call. The buffer grows with what
// arrives, not with what is announced.
func (r *reader) next() (number uint32, body []byte, err error) {
	if rest := r.got[r.taken:]; r.taken > 0 && cap(r.got) > kept {
		r.got = append([]byte(nil), rest...)
	} else {
		r.got = append(r.got[:0], rest...)
	}
	r.taken = 0
	for {
		if len(r.got) >= headSize {
			size := binary.BigEndian.Uint32(r.got)
			if int64(size) > int64(r.limit) {
				return 0, nil, fmt.Errorf("%w: %d bytes, but the limit is %d", ErrTooLong, size, r.limit)
			}
			if end := headSize + int(size); len(r.got) >= end {
				r.taken = end
				return binary.BigEndian.Uint32(r.got[4:]), r.got[headSize:end], nil
			}
		}
		if err != nil {
			return 0, nil, err
		}
		if len(r.got) == cap(r.got) {
			r.got = slices.Grow(r.got, step)
		}
		var n int
		n, err = r.from.Read(r.got[len(r.got):cap(r.got)])
		r.got = r.got[:len(r.got)+n]
	}
}

// cut closes a connection without the goodbye of TLS, which may wait for seconds. A message
// that is cut short shows by its length.
func cut(conn net.Conn) {
	if secured, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secured.NetConn()
	}
	_ = conn.Close()
}
