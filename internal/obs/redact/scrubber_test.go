package redact_test

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/obs/redact"
)

func TestScrubberHandlesOverlapsAndKeepsOrdinaryText(t *testing.T) {
	s := redact.NewScrubber("haven", "two words", "")
	ordinary := "password_file = secret:bmc token_name=ci https://kvm-01:7947/v1 " + strings.Repeat("ab", 32)
	for text, want := range map[string]string{
		ordinary: ordinary,
		"a haven_" + strings.Repeat("a", 52) + "\nb": "a [redacted]\nb",
		"-fw_cfg name=a,string=b c: bad name\nd":     "-fw_cfg name=a,string=[redacted]\nd",
		"password=two words":                         "password=[redacted]",
		`<graphics passwd='a b' port='1'/>`:          `<graphics passwd=[redacted] port='1'/>`,

		"cannot parse AQBvaBFZAAAAABAA9VHgwCg3rWn8fMaX8KL01A==":                     "cannot parse [redacted]",
		"cannot parse AgBvaBFZAAAAACAAAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=": "cannot parse [redacted]",
	} {
		if got := s.Text(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestScrubberKeepsJSONReadable(t *testing.T) {
	got := redact.NewScrubber("1234", "haven").JSON([]byte(`{"haven_flight":[1234,"a \"\u0031234\\"]}`))
	if want := `{"haven_flight":[1234,"a \"[redacted]\\"]}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func BenchmarkScrubLog(b *testing.B) {
	log := strings.Repeat(`2027-01-02T06:57:20.000000+0000 kvm-01 havend[90]: level=ERROR msg="cannot replicate the ledger to a host" self=kvm-01 peer=kvm-03 error="timed out (10.0.0.13:7947)"`+"\n", 10000)
	b.SetBytes(int64(len(log)))
	for b.Loop() {
		redact.NewScrubber("one secret", "another").Text(log)
	}
}
