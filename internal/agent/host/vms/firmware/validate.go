package firmware

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
)

// errDamaged marks content that the firmware or swtpm would reject or replace with a blank state.
var errDamaged = errors.New("incomplete or damaged")

func damaged(why string) error { return fmt.Errorf("%w: %s", errDamaged, why) }

func (p part) validate() error {
	switch {
	case p.Kind == kindTPM && p.Dir != nil:
		return validTPMBlob(p.content)
	case p.Kind == kindTPM:
		return validTPMFile(p.content)
	case bytes.HasPrefix(p.content, []byte("QFI\xfb")):
		return validQcow2(p.content)
	case bytes.HasPrefix(p.content, []byte("{")) && json.Valid(p.content): // QEMU's uefi-vars device
		return nil
	}
	return validVolume(p.content, uint64(len(p.content)))
}

// validVolume checks the headers of an EDK II firmware volume and of the variable store in
// it. Head is the beginning of a flash image of the given size. The variables themselves
// are not checked: the firmware recovers from an update that was interrupted.
func validVolume(head []byte, size uint64) error {
	const (
		lengthAt, signatureAt, headerLengthAt, shortestHeader = 32, 40, 48, 56
		storeSizeAt, storeFormatAt, storeHeader               = 16, 20, 28
		formattedAndHealthy                                   = "\x5a\xfe"
	)
	le := binary.LittleEndian
	if len(head) < shortestHeader || string(head[signatureAt:signatureAt+4]) != "_FVH" {
		return damaged("no firmware volume header")
	}
	n := int(le.Uint16(head[headerLengthAt:]))
	if n < shortestHeader || n+storeHeader > len(head) || le.Uint64(head[lengthAt:]) > size {
		return damaged("the file is shorter than its header says")
	}
	var sum uint16
	for i := 0; i < n; i += 2 {
		sum += le.Uint16(head[i:])
	}
	if sum != 0 {
		return damaged("wrong checksum in the firmware volume header")
	}
	store := head[n:]
	if string(store[storeFormatAt:storeFormatAt+2]) != formattedAndHealthy || uint64(n)+uint64(le.Uint32(store[storeSizeAt:])) > size {
		return damaged("no valid variable store header")
	}
	return nil
}

// validQcow2 checks that all clusters of an image are in the file, and that the first one
// holds a firmware volume.
func validQcow2(image []byte) error {
	const (
		headerSize = 72
		offsetMask = 0x00fffffffffffe00
		compressed = 1 << 62
	)
	be := binary.BigEndian
	short := damaged("the qcow2 image is truncated")
	if len(image) < headerSize {
		return short
	}
	if be.Uint64(image[8:]) != 0 {
		return errors.New("a qcow2 image with a backing file cannot be copied; flatten it with qemu-img convert")
	}
	bits, size := be.Uint32(image[20:]), be.Uint64(image[24:])
	if bits < 9 || bits > 21 {
		return damaged("no valid qcow2 header")
	}
	from := func(offset, n uint64) []byte {
		if offset == 0 || offset >= uint64(len(image)) {
			return nil
		}
		return image[offset:min(offset+n, uint64(len(image)))]
	}
	first := damaged("no firmware volume header")
	l1 := from(be.Uint64(image[40:]), 8*uint64(be.Uint32(image[36:])))
	for i := 0; i+8 <= len(l1) && uint64(i/8)<<(2*bits-3) < min(size, maxContent); i += 8 {
		offset := be.Uint64(l1[i:]) & offsetMask
		l2 := from(offset, 1<<bits)
		if offset != 0 && l2 == nil {
			return short
		}
		for j := 0; j+8 <= len(l2); j += 8 {
			entry := be.Uint64(l2[j:])
			cluster := from(entry&offsetMask, 1<<bits)
			switch {
			case entry&compressed != 0 && i+j == 0:
				first = nil // The guest has never written to it.
			case entry&compressed != 0:
			case entry&offsetMask != 0 && cluster == nil:
				return short
			case i+j == 0:
				first = validVolume(cluster, size)
			}
		}
	}
	return first
}

// validTPMBlob checks the header that swtpm puts before each blob, encrypted or not.
func validTPMBlob(blob []byte) error {
	const headerSize = 10 // version, lowest version, header size, flags, total length
	be := binary.BigEndian
	if len(blob) <= headerSize || blob[1] == 0 || blob[1] > blob[0] || be.Uint16(blob[2:]) < headerSize {
		return damaged("no swtpm header")
	}
	if int64(be.Uint32(blob[6:])) != int64(len(blob)) {
		return damaged("its length is not the one in its swtpm header")
	}
	return nil
}

// validTPMFile checks swtpm's single-file format: a table of blobs, of which the first is
// the permanent state.
func validTPMFile(file []byte) error {
	const tableAt = 12
	le := binary.LittleEndian
	if len(file) < tableAt+8 || string(file[:8]) != "nilmptws" {
		return damaged("no swtpm file header")
	}
	offset, n := uint64(le.Uint32(file[tableAt:])), uint64(le.Uint32(file[tableAt+4:]))
	if offset+n > uint64(len(file)) {
		return damaged("the file is shorter than its header says")
	}
	return validTPMBlob(file[offset : offset+n])
}
