package imagechain

import (
	"encoding/binary"
	"errors"
	"io"
)

// The parts of a qcow2 header that name the backing file; see docs/interop/qcow2 in QEMU's source.
const (
	qcow2Magic       = "QFI\xfb"
	offVersion       = 4
	offBackingOffset = 8
	offBackingSize   = 16
	offClusterBits   = 20
	offHeaderLength  = 100 // from version 3 on
	headerLengthV2   = 72
	maxBackingName   = 1023
	extBackingFormat = 0xe2792aca
	extDataFile      = 0x44415441
	// headerBytes covers the header and the extensions that QEMU writes.
	headerBytes = 4096
)

var errNotQcow2 = errors.New("not a qcow2 image")

// header is what a qcow2 image says about other files.
type header struct {
	backing, backingFormat string
	hasDataFile            bool
	clusterBits            uint32
}

func readHeader(r io.ReaderAt) (h header, err error) {
	head := make([]byte, headerBytes)
	n, err := r.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return h, err
	}
	if n < headerLengthV2 || string(head[:len(qcow2Magic)]) != qcow2Magic {
		return h, errNotQcow2
	}
	be, at := binary.BigEndian, uint64(headerLengthV2)
	h.clusterBits = be.Uint32(head[offClusterBits:])
	if be.Uint32(head[offVersion:]) >= 3 {
		at = uint64(be.Uint32(head[offHeaderLength:]))
	}
	for at+8 <= headerBytes {
		kind, size := be.Uint32(head[at:]), uint64(be.Uint32(head[at+4:]))
		if at += 8; kind == 0 || at+size > headerBytes {
			break
		}
		switch kind {
		case extBackingFormat:
			h.backingFormat = string(head[at : at+size])
		case extDataFile:
			h.hasDataFile = true
		}
		at += (size + 7) &^ 7
	}
	offset, size := int64(be.Uint64(head[offBackingOffset:])), be.Uint32(head[offBackingSize:])
	if offset == 0 || size == 0 {
		return h, nil
	}
	if offset < 0 || size > maxBackingName {
		return header{}, errNotQcow2
	}
	name := make([]byte, size)
	if n, err := r.ReadAt(name, offset); n < len(name) {
		return header{}, err
	}
	h.backing = string(name)
	return h, nil
}
