package libvirt

import (
	"errors"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
)

// WillRepeat reports whether another attempt would fail with the same error of [Client.Migrate], and
// whether it would with any target. An error that it does not recognise is worth another attempt.
func WillRepeat(err error) (repeats, anyTarget bool) {
	var cause lv.Error
	errors.As(err, &cause)
	// libvirt has one code for many causes, so only its message tells them apart.
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(cause.Message, w) })
	}
	switch {
	case errors.Is(err, ErrOutcomeUnknown), has("Haven refuses to start"): // The guard refuses a migration that begins late.
		return false, false
	case errors.Is(err, ErrUnsafe), has("cannot migrate domain: ", "non-migratable device", "virtiofs device is not supported"):
		return true, true
	case errors.Is(err, ErrUnsuitable), errors.Is(err, ErrConflict), HasErrorCode(cause, lv.ErrHookScriptFailed, lv.ErrXMLError):
		return true, false
	case errors.Is(err, ErrNoDisk):
		return has("Permission denied"), false
	}
	return has("guest CPU doesn't match specification", "migrate guest to the same host", "failed to set guest cid",
		"does not support the --migration option",
		"Cannot assign requested address", "Length mismatch", "Size mismatch", "Unknown ramblock", "Unknown savevm section"), false
}
