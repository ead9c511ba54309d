package docs

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/plain/holds"
)

// With -update, this test rewrites the table.
func TestHoldsTableIsGenerated(t *testing.T) {
	const path, begin, end = "../../../docs/reference/troubleshooting.md", "<!-- begin holds -->\n", "<!-- end holds -->"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	want.WriteString("| Hold | Applies to | Cause | What to do |\n|---|---|---|---|\n")
	for _, reason := range holds.Reasons() {
		m := holds.Of(reason).Manual
		fmt.Fprintf(&want, "| `%s` | %s | %s | %s |\n", reason, m.AppliesTo, m.Cause, m.Fix)
	}
	head, rest, _ := strings.Cut(string(page), begin)
	got, tail, _ := strings.Cut(rest, end)
	if got == want.String() {
		return
	}
	if !*updateNumbers {
		t.Fatal("the holds in troubleshooting.md differ from internal/plain/holds; run: go test ./test/contract/docs -run Holds -update")
	}
	if err := os.WriteFile(path, []byte(head+begin+want.String()+end+tail), 0o600); err != nil {
		t.Fatal(err)
	}
}
