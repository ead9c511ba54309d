package imagechain

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// FuzzHeader reads what a guest may have written to its raw image. Package revision tests real images.
func FuzzHeader(f *testing.F) {
	image := make([]byte, 256)
	copy(image, qcow2Magic)
	for at, value := range map[int]uint32{offVersion: 3, offBackingOffset + 4: 200, offBackingSize: 4, offHeaderLength: 104, 104: extBackingFormat, 108: 3} {
		binary.BigEndian.PutUint32(image[at:], value)
	}
	copy(image[112:], "raw")
	copy(image[200:], "base")
	if h, err := readHeader(bytes.NewReader(image)); err != nil || h.Backing != "base" || h.BackingFormat != "raw" {
		f.Fatalf("read %+v, %v", h, err)
	}
	f.Add(image)
	f.Add(image[:202])
	f.Fuzz(func(t *testing.T, data []byte) {
		if h, _ := readHeader(bytes.NewReader(data)); len(h.Backing) > maxBackingName || !bytes.Contains(data, []byte(h.Backing)) {
			t.Errorf("backing file %q", h.Backing)
		}
	})
}
