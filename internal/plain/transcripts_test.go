package plain_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/test/wording"
)

// The scenarios of package recovery raise nearly every notice that there is. With -v, this prints them.
func TestNoticesOfRecoveryScenarios(t *testing.T) {
	files, err := filepath.Glob("../recovery/testdata/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	notice, seen := regexp.MustCompile(`(?m)^ +[\d.]+ (?:alarm|notice|note) ([a-z-]+): (.*)$`), map[string]bool{}
	host := regexp.MustCompile(`^\S+ on (\S+): `)
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range notice.FindAllStringSubmatch(string(data), -1) {
			kind, text, subject := m[1], m[2], ""
			if seen[kind+text] || kind == "action-required" {
				continue
			}
			seen[kind+text] = true
			if on := host.FindStringSubmatch(text); on != nil {
				subject = on[1]
			}
			got := plain.Event(kind, haven.HostID(subject), "", text, nil)
			t.Logf("%s: %s", kind, got)
			// One scenario has a VM named "anew".
			if word := wording.Private(strings.TrimPrefix(got, "anew:")); word != "" {
				t.Errorf("%s has %q: %s", file, word, got)
			}
		}
	}
	if len(seen) < 200 {
		t.Errorf("only %d notices were found", len(seen))
	}
}
