package docs

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// anchors returns the anchors of a page's headings, as GitHub makes them, and those that it sets by hand.
func anchors(page string) []string {
	var all []string
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(page, -1) {
		name := regexp.MustCompile(`[^\w -]`).ReplaceAllString(strings.ToLower(m[1]), "")
		all = append(all, strings.ReplaceAll(name, " ", "-"))
	}
	for _, m := range regexp.MustCompile(`<a id="([\w-]+)">`).FindAllStringSubmatch(page, -1) {
		all = append(all, m[1])
	}
	return all
}

// checkLink fails unless link's file and anchor exist. link is a path from the repository's root, with an
// optional anchor.
func checkLink(t *testing.T, from, link string) {
	t.Helper()
	file, anchor, _ := strings.Cut(link, "#")
	if _, err := os.Stat(filepath.Join(root, file)); err != nil {
		t.Errorf("%s links to %s, which does not exist", from, file)
	} else if anchor != "" && !slices.Contains(anchors(read(t, file)), anchor) {
		t.Errorf("%s links to %s, but the page has no such heading", from, link)
	}
}

// TestLinks follows the links between pages, and checks that every page has one to it.
func TestLinks(t *testing.T) {
	linked := map[string]bool{"README.md": true}
	for _, page := range pages(t) {
		for _, m := range regexp.MustCompile(`\]\(([^)\s#]*)(#[^)\s]+)?\)`).FindAllStringSubmatch(read(t, page), -1) {
			switch {
			case strings.Contains(m[1], "://"):
			case m[1] == "":
				checkLink(t, page, page+m[2])
			default:
				target := path.Join(path.Dir(page), m[1])
				linked[target] = true
				checkLink(t, page, target+m[2])
			}
		}
	}
	for _, page := range pages(t) {
		if !linked[page] && !linked[path.Dir(page)] {
			t.Errorf("no page links to %s", page)
		}
	}
}

// TestLinksFromCode follows the links in messages, comments, alert rules, units and
// scripts.
func TestLinksFromCode(t *testing.T) {
	// These name pages of the former version, or are not part of the sources.
	skip := []string{"test/contract/compat/planted_test.go", "test/contract/docs", "docs", "bin", "build", ".git"}
	kinds := []string{".go", ".yml", ".yaml", ".service", ".rng", ".json", ".js", ".html", ".sh", ""}
	link := regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
	found := 0
	err := fs.WalkDir(os.DirFS(root), ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(skip, file) || d.Name() == "node_modules" || d.Name() == "testdata"):
			return fs.SkipDir
		case !d.Type().IsRegular() || slices.Contains(skip, file) || !slices.Contains(kinds, path.Ext(file)):
			return nil
		}
		if text := read(t, file); strings.Contains(text, "docs/") {
			for _, l := range link.FindAllString(text, -1) {
				found++
				checkLink(t, file, l)
			}
		}
		return nil
	})
	if err != nil || found < 50 {
		t.Fatalf("found %d links: %v", found, err)
	}
}

// TestRunbooks checks that each alert links to the manual and has a test that fires it.
func TestRunbooks(t *testing.T) {
	rules, tests := read(t, "packaging/prometheus/haven.rules.yml"), read(t, "packaging/prometheus/haven.rules.test.yml")
	alerts := strings.Split(rules, "- alert: ")[1:]
	if len(alerts) < 10 {
		t.Fatalf("only %d alerts were found", len(alerts))
	}
	for _, alert := range alerts {
		name, _, _ := strings.Cut(alert, "\n")
		if m := regexp.MustCompile(`runbook_url: https://github\.com/haven-ha/haven/blob/main/(docs/\S+)`).FindStringSubmatch(alert); m == nil {
			t.Errorf("%s has no runbook in the manual", name)
		} else {
			checkLink(t, name, m[1])
		}
		if !strings.Contains(tests, "alertname: "+name+"\n        exp_alerts:\n          - exp_labels:") {
			t.Errorf("no test fires %s", name)
		}
	}
}
