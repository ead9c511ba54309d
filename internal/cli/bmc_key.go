package cli

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

const bmcPinUsage = "use Redfish, and trust the BMC's key with this SHA-256 `fingerprint`"

// parsePin returns a fingerprint in lower case and without separators.
func parsePin(text string) (string, bool) {
	sum, err := hex.DecodeString(strings.NewReplacer(":", "", " ", "").Replace(text))
	return hex.EncodeToString(sum), err == nil && len(sum) == sha256.Size
}

// checkPin validates and normalises the value of --bmc-pin.
func checkPin(value *string) error {
	pin, ok := parsePin(*value)
	if *value != "" && !ok {
		return usagef("--bmc-pin takes the 64 hexadecimal digits of a SHA-256; leave it out to see the BMC's")
	}
	*value = pin
	return nil
}

// acceptBMCKey shows a BMC's key, and returns nil if the operator trusts it. If nobody can be asked,
// the error has the command that accepts the key.
func (q *questions) acceptBMCKey(key client.BMCKey) error {
	fmt.Fprintf(q.a.Stderr, "The BMC at %s offers Redfish. Its key has the SHA-256 fingerprint\n\n  %s\n\n", sanitizeText(key.Address), sanitizeText(key.Pin))
	fmt.Fprintln(q.a.Stderr, "Whoever has this key gets the BMC password, and can report the host as off.")
	const unchanged = "no password was sent, and nothing was changed"
	if !q.interactive {
		return fmt.Errorf("%s. If you trust this key, run: %s", unchanged, commandWithPin(q.a.Args, key.Pin))
	}
	for range maxAttempts {
		answer, err := q.a.Terminal.Line(q.ctx, "Trust this key? (yes/no/fingerprint) ")
		if err != nil {
			return err
		}
		answer = strings.ToLower(strings.TrimSpace(answer))
		pin, isPin := parsePin(answer)
		if answer == "yes" || (isPin && pin == key.Pin) {
			return nil
		}
		if isPin {
			return errors.New("the BMC's key does not have that fingerprint; " + unchanged + ". Check the BMC's address")
		}
		if answer == "no" || answer == "n" {
			break
		}
		fmt.Fprintln(q.a.Stderr, "Type yes, no, or the fingerprint that you expect.")
	}
	return errors.New("the key was not accepted; " + unchanged)
}

// commandWithPin returns a command line with --bmc-pin added, quoted for a shell.
func commandWithPin(args []string, pin string) string {
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	words := slices.Concat([]string{"haven"}, args[:end], []string{"--bmc-pin", pin}, args[end:])
	for i, word := range words {
		words[i] = plain.ShellQuote(word)
	}
	return strings.Join(words, " ")
}
