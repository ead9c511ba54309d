package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRelink(t *testing.T) {
	shipped := []string{"docs/guide/plan.md", "docs/reference/cli.md"}
	for link, want := range map[string]string{
		"../guide/plan.md#hosts":                "../guide/plan.md#hosts",
		"cli.md":                                "cli.md",
		"#here":                                 "#here",
		"https://example.org/a":                 "https://example.org/a",
		"../dev/compatibility.md#ledger-levels": online + "docs/dev/compatibility.md#ledger-levels",
		"../../LICENSE":                         online + "LICENSE",
	} {
		if got := relink("docs/reference/api.md", "See [it]("+link+").", shipped); got != "See [it]("+want+")." {
			t.Errorf("%s: got %s, want %s", link, got, want)
		}
	}
}

// The packaged manual has the user pages and the reference, but not the developers' pages.
func TestCopyDocs(t *testing.T) {
	dir := t.TempDir()
	if err := copyDocs("../..", dir); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]bool{"docs/guide/tutorial.md": true, "docs/reference/cli.md": true, "docs/recipes/nfs.md": true, "docs/README.md": true, "docs/images": true, "docs/dev": false} {
		if _, err := os.Stat(filepath.Join(dir, file)); (err == nil) != want {
			t.Errorf("%s: %v, want it shipped: %t", file, err, want)
		}
	}
	readme, err := os.ReadFile(filepath.Join(dir, "README.md"))
	if err != nil || !strings.Contains(string(readme), "](docs/guide/tutorial.md)") || !strings.Contains(string(readme), "]("+online+"docs/dev/") {
		t.Errorf("%v: %s", err, readme)
	}
}
