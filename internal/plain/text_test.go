package plain

import "testing"

// The ledger stores clipped text, so these results must not change.
func TestClippingSplitsNoCharacter(t *testing.T) {
	for text, want := range map[string][3]string{
		"abcde":  {"abcde", "abcde", "abcde"},
		"abcdef": {"abcde", "abcde…", "ab…"},
		"aébéc":  {"aéb", "aéb…", "a…"},
		"a\xff":  {"a", "a\xff", "a\xff"},
	} {
		if got := [3]string{Clip(text, 5), Abbreviate(text, 5), Fit(text, 5)}; got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
