package firmware

import (
	"strings"
	"testing"
)

func TestOnlyClearedOrRemovedTPMCountsAsLost(t *testing.T) {
	tpm := func(content string) State { return newState([]part{{Kind: kindTPM, content: []byte(content)}}) }
	head := "\x00\x04\x12\x21\x34\x43\x00\x04\x00" + strings.Repeat("\x00\x10", 3) + strings.Repeat("\x00\x00", 5)
	before := tpm(head + "\x00\x00\x00\x01E\x00\x01S")
	if before.LosesTPM(tpm(head + "\x00\x08password\x00\x01E\x00\x01S more")) {
		t.Error("a new password counts as a new TPM")
	}
	cleared := head + "\x00\x00\x00\x01E\x00\x01T"
	if !before.LosesTPM(tpm(cleared)) || !before.LosesTPM(State{}) || (State{}).LosesTPM(before) {
		t.Error("only a cleared or removed TPM is lost, not an added one")
	}
	for n := range len(cleared) {
		if before.LosesTPM(tpm(cleared[:n])) {
			t.Errorf("a seed was found in %d bytes", n)
		}
	}
}
