package notify

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/test/contract/wording"
)

func TestEveryKindIsPlain(t *testing.T) {
	for _, k := range catalogue() {
		for _, e := range []Event{{Text: "It happened."}, {Host: "h2", VM: "v", VMName: "web", Incident: "i1", Text: "It happened."}} {
			e = k.Complete(e)
			text := e.Title + " " + e.Do
			if word := wording.Private(text); word != "" || !strings.Contains(e.Title, " ") || strings.Contains(text, "{") || k.Severity == Critical && e.Do == "" {
				t.Errorf("%s: title %q, advice %q, private term %q", k.Name, e.Title, e.Do, word)
			}
		}
	}
}
