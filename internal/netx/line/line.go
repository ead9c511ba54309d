// Package line is a minimal request-response protocol over a persistent connection, with one request
// at a time. It carries the reports that every host sends to the master continuously, for which HTTP/2
// would cost more than the report itself (docs/dev/decisions/0030-a-line-for-reports.md).
//
// A message consists of the body's length and a sequence number, each four bytes and big-endian,
// followed by the body. An answer has the number of its request.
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
	// growBytes is the least by which a buffer grows, and maxKeptBytes the largest buffer that is reused.
	growBytes    = 4 << 10
	maxKeptBytes = 64 << 10
)

// ErrTooLong is returned for a message that exceeds the reader's limit.
var ErrTooLong = errors.New("message is too long")

func write(w io.Writer, number uint32, body []byte) error {
	m := make([]byte, 0, headSize+len(body))
	m = binary.BigEndian.AppendUint32(m, uint32(len(body)))
	m = binary.BigEndian.AppendUint32(m, number)
	_, err := w.Write(append(m, body...))
	return err
}

// reader reads messages. After a timeout it resumes a partly read message.
type reader struct {
	from   io.Reader
	limit  int
	buffer []byte
	taken  int // bytes at the start of got that belong to the last returned message
}

// next returns the next message, which is valid until the next call. The buffer grows as data arrives,
// not by the announced length.
func (r *reader) next() (number uint32, body []byte, err error) {
	if rest := r.buffer[r.taken:]; r.taken > 0 && cap(r.buffer) > maxKeptBytes {
		r.buffer = append([]byte(nil), rest...)
	} else {
		r.buffer = append(r.buffer[:0], rest...)
	}
	r.taken = 0
	for {
		if len(r.buffer) >= headSize {
			size := binary.BigEndian.Uint32(r.buffer)
			if int64(size) > int64(r.limit) {
				return 0, nil, fmt.Errorf("%w: %d bytes, but the limit is %d", ErrTooLong, size, r.limit)
			}
			if end := headSize + int(size); len(r.buffer) >= end {
				r.taken = end
				return binary.BigEndian.Uint32(r.buffer[4:]), r.buffer[headSize:end], nil
			}
		}
		if err != nil {
			return 0, nil, err
		}
		if len(r.buffer) == cap(r.buffer) {
			r.buffer = slices.Grow(r.buffer, growBytes)
		}
		var n int
		n, err = r.from.Read(r.buffer[len(r.buffer):cap(r.buffer)])
		r.buffer = r.buffer[:len(r.buffer)+n]
	}
}

// closeRaw closes a connection without TLS's close_notify, which can block for seconds. The peer
// detects a truncated message by its length.
func closeRaw(conn net.Conn) {
	if secured, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secured.NetConn()
	}
	_ = conn.Close()
}
