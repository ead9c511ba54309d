// Package compat checks that this version still offers everything that the former one
// did. It describes a source tree as a set of lines, one for each name or property that
// a user may rely on. Every line of the former version must still be there.
package compat

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	root   = "../../.."
	module = "github.com/haven-ha/haven"
	golden = "testdata/former.txt"

	// jsonPrefix begins the line of a JSON object, which has the object's area and its fields.
	jsonPrefix = "json "
)

var update = flag.Bool("update", false, "rewrite "+golden+" from the commit in test/upgrade/former")

// surface is the set of lines that describe one version.
type surface map[string]bool

func (s surface) add(format string, args ...any) { s[fmt.Sprintf(format, args...)] = true }

// describe returns the surface of the source tree in dir.
func describe(t *testing.T, dir string) surface {
	t.Helper()
	s := surface{}
	addSource(t, s, dir)
	addDump(t, s, dir)
	addAPI(t, s, dir)
	addKeys(t, s, dir)
	addMetrics(t, s, dir)
	addEvents(t, s, dir)
	return s
}

// lost returns the lines of the golden file that s lacks.
func lost(t *testing.T, s surface) []string {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(read(t, ".", golden)), "\n")
	if want := header(t); lines[0] != want || len(lines) == 1 {
		t.Fatalf("%s does not describe the commit in test/upgrade/former; run: go test ./test/contract/compat -update", golden)
	}
	return slices.DeleteFunc(lines[1:], func(line string) bool { return s.has(line) || isPrivate(line) })
}

// isPrivate reports whether a line is a JSON object that a program exchanges only with its own child process, which
// is always of the same version.
func isPrivate(line string) bool {
	const imageChain = ": backing complete empty format modified overlays path unsearched"
	return strings.HasPrefix(line, jsonPrefix) && strings.HasSuffix(line, imageChain)
}

// has reports whether s has a line. A JSON object may have gained fields.
func (s surface) has(line string) bool {
	if s[line] || !strings.HasPrefix(line, jsonPrefix) {
		return s[line]
	}
	fields := strings.Fields(line)
	for other := range s {
		if !strings.HasPrefix(other, jsonPrefix) {
			continue
		}
		present := strings.Fields(other)
		if !slices.ContainsFunc(fields, func(field string) bool { return !slices.Contains(present, field) }) {
			return true
		}
	}
	return false
}

func TestNothingIsLost(t *testing.T) {
	if *update {
		if err := os.WriteFile(golden, []byte(describeFormer(t)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range lost(t, describe(t, root)) {
		t.Errorf("removed or changed since the former version: %s", line)
	}
}

// TestGoldenIsOfTheFormerVersion fails when the golden file was edited by hand, or
// describe was changed without -update.
func TestGoldenIsOfTheFormerVersion(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs the git history; make upgradetest runs it")
	}
	if read(t, ".", golden) != describeFormer(t) {
		t.Errorf("%s is out of date; run: go test ./test/contract/compat -update", golden)
	}
}

func formerCommit(t *testing.T) string {
	t.Helper()
	words := strings.Fields(read(t, root, "test/upgrade/former"))
	return words[len(words)-1]
}

func header(t *testing.T) string {
	t.Helper()
	return "# Generated from commit " + formerCommit(t) + " by: go test ./test/contract/compat -update"
}

func describeFormer(t *testing.T) string {
	t.Helper()
	lines := slices.Sorted(maps.Keys(describe(t, checkOutFormer(t))))
	return header(t) + "\n" + strings.Join(lines, "\n") + "\n"
}

func checkOutFormer(t *testing.T) string {
	t.Helper()
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "former.tar")
	run(t, root, "git", "archive", "--format=tar", "-o", archive, formerCommit(t))
	run(t, dir, "tar", "-xf", archive)
	return dir
}

func read(t *testing.T, dir, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// run returns the standard output of a command.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, stderr.String())
	}
	return string(out)
}
