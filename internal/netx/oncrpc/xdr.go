package oncrpc

import (
	"encoding/binary"
	"errors"
	"slices"
)

// ErrTruncated means that a message ends before its last field.
var ErrTruncated = errors.New("the RPC message is truncated")

// Words encodes 32-bit integers.
func Words(words ...uint32) []byte {
	var b []byte
	for _, w := range words {
		b = binary.BigEndian.AppendUint32(b, w)
	}
	return b
}

// Hyper encodes a 64-bit integer.
func Hyper(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// String encodes a string, or opaque data of variable length.
func String(s string) []byte {
	return slices.Concat(Words(uint32(len(s))), []byte(s), make([]byte, -len(s)&3))
}

// Decoder reads XDR values. Past the end of the data it returns zero values, and Err reports that.
type Decoder struct {
	rest []byte
	err  error
}

// NewDecoder returns a decoder of data.
func NewDecoder(data []byte) *Decoder { return &Decoder{rest: data} }

// Err returns ErrTruncated if any value was incomplete.
func (d *Decoder) Err() error { return d.err }

// Fixed reads n bytes and their padding.
func (d *Decoder) Fixed(n uint32) []byte {
	padded := (uint64(n) + 3) &^ 3
	if padded > uint64(len(d.rest)) {
		d.rest, d.err = nil, ErrTruncated
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[padded:]
	return b
}

// Word reads a 32-bit integer.
func (d *Decoder) Word() uint32 {
	if b := d.Fixed(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// Hyper reads a 64-bit integer.
func (d *Decoder) Hyper() uint64 {
	high := d.Word()
	return uint64(high)<<32 | uint64(d.Word())
}

// Opaque reads a string, or opaque data of variable length.
func (d *Decoder) Opaque() []byte { return d.Fixed(d.Word()) }
