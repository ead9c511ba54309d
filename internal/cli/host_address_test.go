package cli

import (
	"strings"
	"testing"
)

func TestAddressSpellings(t *testing.T) {
	for given, want := range map[string]string{
		"10.0.0.12/24, 10.2.0.12,[fd00::12]": "10.0.0.12,10.2.0.12,fd00::12",
		"10.0.0.0/24":                        "",
		"fe80::1%eth0":                       "",
		"10.0.0.12,none":                     "",
	} {
		texts := strings.Split(given, ",")
		if err := normalizeAddresses(texts); (err != nil) != (want == "") || err == nil && strings.Join(texts, ",") != want {
			t.Errorf("%s: got %q and %v, want %q", given, texts, err, want)
		}
	}
}
