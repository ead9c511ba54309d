//go:build lab

package packages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// manualIsInstalled checks that every user page is there, under the name of either package,
// and that every relative link in it leads to a file.
func manualIsInstalled(t *testing.T, m *machine) {
	t.Helper()
	pages := strings.Fields(mustRun(t, "sh", "-ec", "cd ../../..; find README.md docs -name '*.md' ! -path 'docs/dev/*'"))
	link, links := regexp.MustCompile(`\]\(([^)\s#:]+)[)#]`), 0
	for _, dir := range []string{"/usr/share/doc/haven", "/usr/share/doc/haven-cli"} {
		for _, page := range pages {
			path := filepath.Join(m.path(dir), page)
			text, err := os.ReadFile(path)
			if err != nil {
				t.Error(err)
			}
			for _, l := range link.FindAllStringSubmatch(string(text), -1) {
				links++
				if _, err := os.Stat(filepath.Join(filepath.Dir(path), l[1])); err != nil {
					t.Errorf("%s/%s links to %s, which is not installed", dir, page, l[1])
				}
			}
		}
	}
	if len(pages) < 20 || links < 100 {
		t.Errorf("found only %d pages with %d links", len(pages), links)
	}
}
