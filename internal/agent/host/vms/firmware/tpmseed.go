package firmware

import (
	"bytes"
	"encoding/binary"
)

// LosesTPM reports whether replacing s by next would lose the TPM's keys, because the TPM was removed, cleared or
// recreated. Only removal is detected for a TPM 1.2, and for state that is encrypted or on shared storage.
func (s State) LosesTPM(next State) bool {
	before, had := s.storageSeed()
	after, has := next.storageSeed()
	return (had && !has) || (len(before) > 0 && len(after) > 0 && !bytes.Equal(before, after))
}

func (s State) storageSeed() (seed []byte, hasTPM bool) {
	for _, p := range s.parts() {
		if p.Kind == kindTPM {
			return findStorageSeed(p.content), true
		}
	}
	return nil, false
}

// findStorageSeed returns the storage seed in the state of a TPM 2.0, or nil. The TPM derives from this seed the
// keys that protect the guest's keys. The layout is that of PERSISTENT_DATA_Marshal in libtpms.
func findStorageSeed(content []byte) (field []byte) {
	const (
		magic = "\x12\x21\x34\x43"
		fixed = 2 + 1 + 3*2 // minimum version, disableClear, three algorithms
		sized = 3 + 3 + 2   // policies, passwords, the endorsement seed and the storage seed
	)
	_, rest, _ := bytes.Cut(content, []byte(magic))
	rest = rest[min(fixed, len(rest)):]
	for range sized {
		if len(rest) < 2 {
			return nil
		}
		end := 2 + int(binary.BigEndian.Uint16(rest))
		if end > len(rest) {
			return nil
		}
		field, rest = rest[2:end], rest[end:]
	}
	return field
}
