// Package docs checks the manual against the code: links, examples, generated pages
// and tables of names.
package docs

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
)

const root = "../../.."

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// source returns the Go code in dir, without tests. With deep it includes subdirectories.
func source(t *testing.T, dir string, deep bool) string {
	t.Helper()
	var code []byte
	top := filepath.Join(root, dir)
	err := filepath.WalkDir(top, func(path string, d os.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != top && !deep:
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		data, err := os.ReadFile(path)
		code = append(code, data...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(code)
}

// pages returns the paths of all pages of the documentation.
func pages(t *testing.T) []string {
	t.Helper()
	all := []string{"README.md", "CONTRIBUTING.md", "SECURITY.md", "CHANGELOG.md"}
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md", "docs/*/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range found {
			rel, err := filepath.Rel(root, path)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, rel)
		}
	}
	if len(all) < 10 {
		t.Fatalf("only %d pages were found", len(all))
	}
	return all
}

// table returns the rows between two markers, without header, by their first cell.
func table(t *testing.T, path, name string) map[string][]string {
	t.Helper()
	_, rest, ok := strings.Cut(read(t, path), "<!-- begin "+name+" -->\n")
	body, _, ended := strings.Cut(rest, "<!-- end "+name+" -->")
	if !ok || !ended {
		t.Fatalf("%s has no table %q", path, name)
	}
	rows := map[string][]string{}
	for i, line := range strings.Split(strings.TrimSpace(body), "\n") {
		cells := strings.Split(strings.Trim(line, "|"), "|")
		for k := range cells {
			cells[k] = strings.TrimSpace(cells[k])
		}
		if i >= 2 {
			rows[cells[0]] = cells[1:]
		}
	}
	return rows
}

// configured returns the configuration of a cluster with the given number of hosts. It sets
// only the keys that have no default.
func configured(t *testing.T, hosts int, witness bool) *config.Config {
	t.Helper()
	var y strings.Builder
	y.WriteString(`
cluster: c
gossip: {key_file: /k}
api: {ca_file: /a, cert_file: /c, key_file: /k}
helper: {cert_file: /c, key_file: /k, username: u, password_file: /p}
heartbeat: {stores: [{name: s, type: dir, path: /s}]}
hosts:
`)
	for i := range hosts {
		role := ""
		if witness && i == hosts-1 {
			role = ", role: witness"
		}
		fmt.Fprintf(&y, "  h%02d: {address: %s%s}\n", i, netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), role)
	}
	c, err := config.Parse("test.yaml", []byte(y.String()))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// voters returns how many hosts vote if all are present when the cluster bootstraps.
func voters(t *testing.T, c *config.Config) int {
	t.Helper()
	held := election.Promise{Proposer: "h00/0123456789abcdef", Round: 1}
	v := election.BootstrapView{
		Self: held.Proposer, Address: "10.0.0.1:1", Members: c.HostIDs(), Expect: c.HostsToBootstrap(), Live: c.HostIDs(), Held: held,
		Replies: map[haven.HostID]election.PromiseReply{},
	}
	for _, id := range c.HostIDs()[1:] {
		v.Replies[id] = election.PromiseReply{Granted: true, Server: election.ServerID(id + "/0123456789abcdef"), Address: "10.0.0.9:1", Round: 1}
	}
	plan := election.PlanBootstrap(v)
	if plan.Step != election.BootstrapBegin {
		t.Fatalf("bootstrap of %d hosts: %s, %s", len(c.Hosts), plan.Step, plan.Reason)
	}
	return len(plan.Voters)
}

// constants returns the values of the string constants of the root package whose
// names begin with prefix.
func constants(t *testing.T, prefix string) []string {
	t.Helper()
	var all []string
	for _, m := range regexp.MustCompile(`(?m)^\s+`+prefix+`\w+(?:\s+\w+)?\s+= "([a-z-]+)"`).FindAllStringSubmatch(source(t, ".", false), -1) {
		all = append(all, m[1])
	}
	if len(all) < 5 {
		t.Fatalf("only %v begin with %s", all, prefix)
	}
	return all
}

// TestHolds checks that the troubleshooting page lists exactly the holds that exist.
func TestHolds(t *testing.T) {
	rows := table(t, "docs/reference/troubleshooting.md", "holds")
	for _, hold := range constants(t, "Hold") {
		row, ok := rows["`"+hold+"`"]
		if !ok || len(row) != 3 || slices.Contains(row, "") {
			t.Errorf("docs/reference/troubleshooting.md does not say what to do about %s: %v", hold, row)
		}
		delete(rows, "`"+hold+"`")
	}
	for row := range rows {
		t.Errorf("docs/reference/troubleshooting.md explains %s, which is no hold", row)
	}
}

// TestLogMessages checks that the programs log each message that the manual lists.
func TestLogMessages(t *testing.T) {
	code := source(t, "internal", true) + source(t, "cmd", true) + source(t, "fencing", false)
	rows := table(t, "docs/reference/monitoring.md", "messages")
	if len(rows) < 5 {
		t.Fatalf("only %d rows", len(rows))
	}
	for cell := range rows {
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
			if !regexp.MustCompile(`"` + regexp.QuoteMeta(m[1]) + `",\s+"`).MatchString(code) {
				t.Errorf("no program logs %q", m[1])
			}
		}
	}
}

// TestEventKinds compares the table of events with the code that creates them.
func TestEventKinds(t *testing.T) {
	kinds := map[string]bool{"gap": true, "vm-started": true, "vm-failed": true, "vm-refused": true}
	made := regexp.MustCompile(`(?:Kind: |Kind, e\.Text = |incidentEvent\(c\.ID, |kind(?:, text)? :?= )"([a-z-]*[a-z])"`)
	for _, m := range made.FindAllStringSubmatch(source(t, "internal/ledger", false), -1) {
		kinds[m[1]] = true
	}
	if len(kinds) < 40 {
		t.Fatalf("only %d kinds were found", len(kinds))
	}
	_, table, _ := strings.Cut(read(t, "docs/reference/api.md"), "| about | kinds |")
	listed := map[string]bool{}
	for line := range strings.SplitSeq(table, "\n") {
		for _, m := range regexp.MustCompile("`([a-z-]+)`").FindAllStringSubmatch(line, -1) {
			if strings.HasPrefix(line, "|") {
				listed[m[1]] = true
			}
		}
	}
	for kind := range kinds {
		if !listed[kind] {
			t.Errorf("docs/reference/api.md does not list events of the kind %s", kind)
		}
	}
	for kind := range listed {
		if !kinds[kind] {
			t.Errorf("docs/reference/api.md lists events of the kind %s, which nobody makes", kind)
		}
	}
}

// TestInstallConfiguration reads the configuration that docs/reference/install.md tells people to
// begin with. "make installtest" does the rest of that page.
func TestInstallConfiguration(t *testing.T) {
	found := regexp.MustCompile("(?ms)^```yaml haven.yaml\n(.*?)^```$").FindAllStringSubmatch(read(t, "docs/reference/install.md"), -1)
	if len(found) != 1 {
		t.Fatalf("docs/reference/install.md has %d configurations", len(found))
	}
	c, err := config.Parse("haven.yaml", []byte(found[0][1]))
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Hosts) != 3 || len(c.Warnings) != 0 || c.Fencing.Action != haven.ActionReboot {
		t.Errorf("%d hosts, action %s, warnings %v", len(c.Hosts), c.Fencing.Action, c.Warnings)
	}
}
