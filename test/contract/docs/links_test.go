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

// checkLink fails unless link, a path from the repository's root with an optional
// anchor, resolves to something other than a forwarding page.
func checkLink(t *testing.T, from, link string) {
	t.Helper()
	if file, _, _ := strings.Cut(link, "#"); path.Dir(file) == "docs" && path.Ext(file) == ".md" && file != "docs/README.md" {
		t.Errorf("%s links to %s, which is only a forwarding page", from, file)
	}
	checkTarget(t, from, link)
}

// checkTarget fails unless link's file and anchor exist.
func checkTarget(t *testing.T, from, link string) {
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
	for _, link := range publishedLinks {
		page, _, _ := strings.Cut(link, "#")
		linked[page] = true
	}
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

// publishedLinks are in the alert rules, messages and sample configuration of versions
// that may still be installed. A page that has moved leaves a forwarding page for them.
var publishedLinks = []string{
	"docs/ansible.md",
	"docs/bmcs.md",
	"docs/certificates.md",
	"docs/cloudstack.md",
	"docs/configuration.md",
	"docs/disaster-recovery.md",
	"docs/fencing.md#test-the-devices",
	"docs/guest-networks.md#what-is-checked",
	"docs/install.md#stop-at-two-hosts",
	"docs/kdump.md",
	"docs/maintenance.md",
	"docs/metrics.md",
	"docs/monitoring.md#data-disk",
	"docs/monitoring.md#notifications",
	"docs/monitoring.md#spare-capacity",
	"docs/network-paths.md#add-a-spare-path",
	"docs/nfs-server.md",
	"docs/nfs.md",
	"docs/openstack.md",
	"docs/operations.md#bmcs",
	"docs/operations.md#disarm-and-arm",
	"docs/operations.md#holds",
	"docs/operations.md#keys-and-certificates",
	"docs/operations.md#notifications",
	"docs/operations.md#quorum",
	"docs/operations.md#reading-the-status",
	"docs/operations.md#remove-a-host",
	"docs/operations.md#stores",
	"docs/operations.md#upgrade",
	"docs/operations.md#watchdog",
	"docs/operations.md#what-to-watch",
	"docs/reference/cli.md",
	"docs/reference/configuration.md",
	"docs/reference/readiness.md",
	"docs/reference/timings.md",
	"docs/security.md",
	"docs/start-guard.md",
	"docs/storage-fencing.md",
	"docs/storage-locks.md",
	"docs/storage.md",
	"docs/troubleshooting.md#action-required",
	"docs/troubleshooting.md#common-failures",
	"docs/troubleshooting.md#holds",
	"docs/troubleshooting.md#no-quorum",
	"docs/vm-policies.md",
	"docs/watchdog.md#if-it-does-not-arm",
}

func TestPublishedLinks(t *testing.T) {
	for _, link := range publishedLinks {
		checkTarget(t, "an installed version", link)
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
