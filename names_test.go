package haven

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestNamesAreChecked holds the checks of names against the patterns that say what they mean.
func TestNamesAreChecked(t *testing.T) {
	host := regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
	vm := regexp.MustCompile(`(?i)^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$`)
	texts := rapid.OneOf(
		rapid.StringMatching(`[a-z0-9.-]{0,66}`), rapid.StringMatching(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`),
		rapid.StringMatching(`[0-9a-g-]{36}`), rapid.String(), rapid.StringMatching(`[0-9a-f]{32}`),
		rapid.StringMatching(`(\{|urn:uuid:)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\}?`),
	)
	rapid.Check(t, func(t *rapid.T) {
		s := texts.Draw(t, "text")
		if n := len(s); n > 0 && rapid.Bool().Draw(t, "damaged") {
			i := rapid.IntRange(0, n-1).Draw(t, "at")
			s = s[:i] + rapid.SampledFrom([]string{"", "-", ".", "A", "g", "\n", "é"}).Draw(t, "by") + s[i+1:]
		}
		if got, want := isHostID(s), host.MatchString(s); got != want {
			t.Fatalf("%q is a host's name: %t, want %t", s, got, want)
		}
		id, err := ParseVMID(s)
		if err == nil && string(id) != strings.ToLower(s) {
			t.Fatalf("%q became %q", s, id)
		}
		if got, want := err == nil, vm.MatchString(s); got != want {
			t.Fatalf("%q is a VM's id: %t, want %t", s, got, want)
		}
	})
}
