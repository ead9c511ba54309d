package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestPlantedChanges makes one incompatible change of each kind in a copy of the former
// version. Each must be found.
func TestPlantedChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs the git history; make upgradetest runs it")
	}
	changes := []struct{ file, old, new, lost string }{
		{"test/lab/boot.go", "SetBoot(b Boot) error {", "SetBoot(b Boot, _ ...int) error {", "go method *test/lab.Host.SetBoot "},
		{"test/lab/boot.go", `= "always-off"`, `= "off"`, "go const test/lab.RestoreOff = "},
		{"election/promises.go", `json:"granted"`, `json:"ok"`, "json election: address granted "},
		{"internal/cli/members.go", `Use: "members"`, `Use: "peers"`, "command haven members"},
		{"internal/cli/cli.go", `"output", "o"`, `"output", "O"`, "flag haven -o is --output"},
		{"cmd/havend/main.go", `Bool("give-back"`, `Bool("return"`, "flag cmd/havend --give-back bool"},
		{"cmd/haven-helper/main.go", `String("libvirt-uri"`, `String("uri"`, "flag cmd/haven-helper --libvirt-uri string"},
		{"internal/api/peer/calls.go", `"POST "+PathPromise`, `"PUT "+PathPromise`, "route POST /v1/agent/promise"},
		{"internal/notify/kinds.go", `"no-quorum"`, `"quorum-lost"`, "notification no-quorum"},
		{"internal/agent/testdata/api.txt", "Act.force: boolean\n", "", "api Act.force: boolean"},
		{"docs/reference/configuration.md", "| `data_dir` |", "| `state_dir` |", "key data_dir"},
		{"docs/reference/metrics.md", "| `haven_armed` |", "| `haven_enabled` |", "metric haven_armed gauge"},
		{"docs/reference/api.md", " `ledger-founded`", "", "event ledger-founded"},
	}
	dir := checkOutFormer(t)
	for _, c := range changes {
		text := read(t, dir, c.file)
		if !strings.Contains(text, c.old) {
			t.Fatalf("%s does not contain %q", c.file, c.old)
		}
		if err := os.WriteFile(filepath.Join(dir, c.file), []byte(strings.ReplaceAll(text, c.old, c.new)), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	found := lost(t, describe(t, dir))
	for _, c := range changes {
		if !slices.ContainsFunc(found, func(line string) bool { return strings.HasPrefix(line, c.lost) }) {
			t.Errorf("the change to %s was not found: want %q among\n%s", c.file, c.lost, strings.Join(found, "\n"))
		}
	}
}
