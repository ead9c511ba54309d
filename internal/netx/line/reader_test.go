package line

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
)

// stutter gives a few octets at a time, and a timeout with every other read.
type stutter struct {
	rest  []byte
	piece int
	reads int
}

func (s *stutter) Read(b []byte) (n int, err error) {
	if len(s.rest) == 0 {
		return 0, io.EOF
	}
	n = copy(b, s.rest[:min(s.piece, len(s.rest))])
	s.rest = s.rest[n:]
	if s.reads++; s.reads%2 == 0 {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// FuzzReader holds the reader, however its input is cut up, against one that has it whole.
func FuzzReader(f *testing.F) {
	const limit = maxKeptBytes + growBytes
	var stream bytes.Buffer
	for n, size := range []int{3, 0, limit, 1, growBytes, limit + 1} {
		if err := write(&stream, uint32(n), bytes.Repeat([]byte{byte(n)}, size)); err != nil {
			f.Fatal(err)
		}
		for _, piece := range []uint16{6, 1 << 15} {
			f.Add(slices.Clone(stream.Bytes()), piece)
			f.Add(slices.Clone(stream.Bytes()[:stream.Len()-1]), piece)
		}
	}
	f.Fuzz(func(t *testing.T, all []byte, piece uint16) {
		r := reader{from: &stutter{rest: all, piece: int(piece) + 1}, limit: limit}
		for {
			number, body, err := r.next()
			if errors.Is(err, os.ErrDeadlineExceeded) {
				continue
			}
			size, want := 0, io.EOF
			if len(all) >= headSize {
				switch size = int(binary.BigEndian.Uint32(all)); {
				case size > limit:
					want = ErrTooLong
				case len(all) >= headSize+size:
					want = nil
				}
			}
			if !errors.Is(err, want) {
				t.Fatalf("%v, want %v", err, want)
			}
			if err != nil {
				return
			}
			if number != binary.BigEndian.Uint32(all[4:]) || !bytes.Equal(body, all[headSize:headSize+size]) {
				t.Fatalf("message %d of %d octets is not what was sent", number, len(body))
			}
			all = all[headSize+size:]
		}
	})
}
