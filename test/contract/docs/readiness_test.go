package docs

import (
	"slices"
	"testing"
)

// TestReadinessCauses checks that the reference explains every cause, and no other.
func TestReadinessCauses(t *testing.T) {
	const page = "docs/reference/readiness.md"
	rows := table(t, page, "causes")
	for _, cause := range wordsOf(t, "internal/client", "Cause") {
		if row := rows["`"+cause+"`"]; len(row) != 2 || slices.Contains(row, "") {
			t.Errorf("%s does not explain %s", page, cause)
		}
		delete(rows, "`"+cause+"`")
	}
	for cause := range rows {
		t.Errorf("%s explains %s, which is not a cause", page, cause)
	}
}
