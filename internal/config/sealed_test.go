package config

import (
	"bytes"
	"errors"
	"testing"
)

func TestSealedSecrets(t *testing.T) {
	old, next := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 32)
	sealed, err := SealSecret([][]byte{old}, "bmc", NewSecret("hunter2"))
	if err != nil || bytes.Contains(sealed, []byte("hunter2")) {
		t.Fatalf("%q, %v", sealed, err)
	}
	if longer, _ := SealSecret([][]byte{old}, "bmc", NewSecret("twenty-bytes-of-text")); len(longer) != len(sealed) {
		t.Error("the length of a password shows")
	}
	if got, err := OpenSecret([][]byte{next, old}, "bmc", sealed); err != nil || got.Reveal() != "hunter2" {
		t.Errorf("the second key does not open it: %v", err)
	}
	if _, err := OpenSecret([][]byte{next}, "bmc", sealed); !errors.Is(err, ErrSealKey) {
		t.Errorf("without the key: %v", err)
	}
	if _, err := OpenSecret([][]byte{old}, "mail", sealed); err == nil {
		t.Error("it opens under another name")
	}
	for i := range sealed {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, sealed[:i]} {
			if _, err := OpenSecret([][]byte{old}, "bmc", damaged); err == nil {
				t.Errorf("it opens with damage at byte %d", i)
			}
		}
	}
}
