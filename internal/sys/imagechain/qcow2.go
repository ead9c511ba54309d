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
	maxFormatName    = 15
	extBackingFormat = 0xe2792aca
	extDataFile      = 0x44415441
	// headerBytes covers the header and the extensions that QEMU writes.
	headerBytes = 4096
)

// Header is what an image says about other files.
type Header struct {
	// Qcow2 is false for a file of any other format. The other fields are then empty.
	Qcow2                  bool
	Backing, BackingFormat string
	HasDataFile            bool
	ClusterBits            uint32
}

func readHeader(r io.ReaderAt) (h Header, err error) {
	head := make([]byte, headerBytes)
	n, err := r.ReadAt(head, 0)
	if ignoreEOF(err) != nil {
		return h, err
	}
	if n < headerLengthV2 || string(head[:len(qcow2Magic)]) != qcow2Magic {
		return Header{}, nil
	}
	be, at := binary.BigEndian, uint64(headerLengthV2)
	h.Qcow2 = true
	h.ClusterBits = be.Uint32(head[offClusterBits:])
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
			h.BackingFormat = string(head[at : at+min(size, maxFormatName)])
		case extDataFile:
			h.HasDataFile = true
		}
		at += (size + 7) &^ 7
	}
	offset, size := int64(be.Uint64(head[offBackingOffset:])), be.Uint32(head[offBackingSize:])
	if offset == 0 || size == 0 {
		return h, nil
	}
	if offset < 0 || size > maxBackingName {
		return Header{}, nil
	}
	name := make([]byte, size)
	if n, err := r.ReadAt(name, offset); n < len(name) {
		return Header{}, ignoreEOF(err)
	}
	h.Backing = string(name)
	return h, nil
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
