package docs

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/explain/doctor"
)

// TestDoctorChecks checks that the reference lists the doctor's checks, in their order.
func TestDoctorChecks(t *testing.T) {
	_, section, ok := strings.Cut(read(t, "docs/reference/cli.md"), "\n| Check | Looks for |\n")
	if !ok {
		t.Fatal("the table of checks is missing")
	}
	section, _, _ = strings.Cut(section, "\n\n")
	var got []string
	for line := range strings.Lines(section) {
		if name, _, named := strings.Cut(strings.TrimPrefix(line, "| `"), "` |"); named {
			got = append(got, name)
		}
	}
	if want := strings.Join(doctor.Checks(), " "); strings.Join(got, " ") != want {
		t.Errorf("the table has %v, want %s", got, want)
	}
}
