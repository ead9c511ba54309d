package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// addDump runs testdata/dump as if it were part of the tree in dir. It prints the
// commands and flags of haven, and the kinds of notifications.
func addDump(t *testing.T, s surface, dir string) {
	t.Helper()
	program, err := filepath.Abs("testdata/dump/main.go")
	if err != nil {
		t.Fatal(err)
	}
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{"test/compatdump/main.go": program}})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(overlay, replace, 0o600); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(run(t, dir, "go", "run", "-buildvcs=false", "-overlay", overlay, "./test/compatdump")) {
		s.add("%s", strings.TrimSpace(line))
	}
}

// The functions below read generated files. Other tests of "make test" keep each equal to the code.

var enumeration = regexp.MustCompile(`\[([^]]*)\] `)

// addAPI adds the routes, parameters and fields of the OpenAPI description.
func addAPI(t *testing.T, s surface, dir string) {
	t.Helper()
	for line := range strings.Lines(read(t, dir, "internal/agent/testdata/api.txt")) {
		line = strings.TrimSpace(line)
		field, _, _ := strings.Cut(line, ":")
		if m := enumeration.FindStringSubmatch(line); m != nil {
			for value := range strings.FieldsSeq(m[1]) {
				s.add("api %s may be %s", field, value)
			}
			line = strings.Replace(line, m[0], "", 1)
		}
		line, always := strings.CutSuffix(line, ", always there")
		if always {
			s.add("api %s is always present", field)
		}
		s.add("api %s", line)
	}
}

// cells splits a row of a Markdown table. It returns nil for any other line.
func cells(line string) []string {
	row, ok := strings.CutPrefix(strings.TrimSpace(line), "| ")
	if !ok {
		return nil
	}
	return strings.Split(strings.ReplaceAll(strings.TrimSuffix(row, " |"), "`", ""), " | ")
}

// addKeys adds the configuration keys, and the values of those that take one of a list.
func addKeys(t *testing.T, s surface, dir string) {
	t.Helper()
	_, page, _ := strings.Cut(read(t, dir, "docs/reference/configuration.md"), "<!-- begin generated")
	section := ""
	var keys []string
	for line := range strings.Lines(page) {
		if name, ok := strings.CutPrefix(line, "### `"); ok {
			section = strings.Trim(name, "`\n") + "."
		}
		if same, ok := strings.CutPrefix(line, "It takes the same keys as `"); ok {
			for _, key := range keys {
				if rest, ok := strings.CutPrefix(key, strings.TrimSuffix(same, "`.\n")+"."); ok {
					keys = append(keys, section+rest)
				}
			}
		}
		row := cells(line) // key, type, default, range, meaning
		if len(row) < 5 || !strings.HasPrefix(line, "| `") {
			continue
		}
		keys = append(keys, section+row[0])
		if row[1] == "word" {
			for value := range strings.SplitSeq(row[3], ", ") {
				keys = append(keys, section+row[0]+" may be "+value)
			}
		}
	}
	for _, key := range keys {
		s.add("key %s", key)
	}
}

func addMetrics(t *testing.T, s surface, dir string) {
	t.Helper()
	for line := range strings.Lines(read(t, dir, "docs/reference/metrics.md")) {
		row := cells(line) // metric, kind, labels, meaning
		if len(row) < 4 || !strings.HasPrefix(row[0], "haven_") {
			continue
		}
		s.add("metric %s %s", row[0], row[1])
		for label := range strings.FieldsSeq(row[2]) {
			s.add("metric %s has label %s", row[0], label)
		}
	}
}

func addEvents(t *testing.T, s surface, dir string) {
	t.Helper()
	_, table, _ := strings.Cut(read(t, dir, "docs/reference/api.md"), "| about | kinds |")
	table, _, _ = strings.Cut(table, "\n\n")
	for _, m := range regexp.MustCompile("`([a-z-]+)`").FindAllStringSubmatch(table, -1) {
		s.add("event %s", m[1])
	}
}
