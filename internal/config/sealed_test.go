package config

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/haven-ha/haven/internal/pki/seal"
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
	if _, err := OpenSecret([][]byte{next}, "bmc", sealed); !errors.Is(err, seal.ErrUnknownKey) {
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

// Ledgers and backups hold secrets that earlier versions sealed.
func TestOpensSecretOfEarlierVersion(t *testing.T) {
	sealed, _ := hex.DecodeString("01c062cbf6439a2633c7c0f551c70cb7ec5c8b4c5708af7f234c2e22b5148286072a996509dbc68d57da2cc39f022be15f1b4fa30bfb36c048f782398924110e436cb6b285")
	if got, err := OpenSecret([][]byte{[]byte("0123456789abcdef")}, "bmc", sealed); err != nil || got.Reveal() != "calvin" {
		t.Errorf("got %q, %v", got.Reveal(), err)
	}
}
