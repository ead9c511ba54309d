// Package mutants checks that the tests protect the safety rules. It compiles plausible
// mistakes into the code, one in each build, and a test must fail for each.
package mutants

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

var (
	plant = flag.Bool("plant", false, "run the tests against each mistake")
	inSim = flag.Bool("sim", false, "plant the mistakes that only the simulator notices, instead of the others")
	only  = flag.String("only", "", "a regular expression for the mistakes to plant")

	shards = flag.Int("shards", 1, "among how many runs the mistakes are divided")
	shard  = flag.Int("shard", 0, "which of those runs this is, from 0")
)

const (
	root      = "../../.."
	simulator = "internal/testkit/sim"
	// testTimeout is how long the tests of one package may take with a mistake in them.
	// A timeout does not count as finding the mistake, because the machine may only be slow.
	testTimeout = 6 * time.Minute
)

// mutant is a mistake: a piece of source text and its replacement.
type mutant struct {
	name    string // the effect of the mistake
	promise string
	file    string
	old     string // must occur exactly once in file
	new     string
	tests   string // the packages that should notice, nearest first
	only    string // selects their tests, as -run does; empty for all
}

// TestMutantsFit checks that each mutant still applies to the code, and has a unique name.
func TestMutantsFit(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range mutants() {
		if _, err := m.apply(); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
		if seen[m.name] {
			t.Errorf("%s: it is there twice", m.name)
		}
		seen[m.name] = true
		if m.tests == simulator && m.only == "" {
			t.Errorf("%s: name its tests, because all of the simulator's take too long", m.name)
		}
	}
}

// TestMutants plants each mistake. It fails for those that no test notices.
func TestMutants(t *testing.T) {
	if !*plant {
		t.Skip("it recompiles the code for each mistake: make mutants simmutants")
	}
	chosen := regexp.MustCompile(*only)
	matched := 0
	for _, m := range mutants() {
		if !chosen.MatchString(m.name) || (m.tests == simulator) != *inSim {
			continue
		}
		matched++
		if matched%max(1, *shards) != *shard {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			// Much of a build uses one core. Only tests in virtual time may share the machine:
			// another test could fail under the load, and so seem to have noticed the mistake.
			if *inSim {
				t.Parallel()
			}
			begun := time.Now()
			by, err := m.run(t)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: noticed by %s after %s", m.promise, by, time.Since(begun).Round(time.Second))
		})
	}
	if matched == 0 {
		t.Errorf("no mistake of this target matches %q; check the name, and try both make mutants and make simmutants", *only)
	}
}

// apply returns the file with the mistake in it.
func (m mutant) apply() ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		return nil, err
	}
	if n := bytes.Count(data, []byte(m.old)); n != 1 {
		return nil, fmt.Errorf("%s has its place %d times, want once: %s", m.file, n, m.old)
	}
	return bytes.Replace(data, []byte(m.old), []byte(m.new), 1), nil
}

// run runs the tests with the mistake compiled in, and returns which one noticed.
func (m mutant) run(t *testing.T) (string, error) {
	data, err := m.apply()
	if err != nil {
		return "", err
	}
	dir := t.TempDir()
	planted, overlay := filepath.Join(dir, "planted.go"), filepath.Join(dir, "overlay.json")
	file, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		return "", err
	}
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {file: planted}})
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.WriteFile(planted, data, 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		return "", err
	}
	for pkg := range strings.FieldsSeq(m.tests) {
		by, err := noticed(t.Context(), overlay, pkg, m.only)
		if by != "" || err != nil {
			return by, err
		}
	}
	return "", fmt.Errorf("no test of %s noticed", m.tests)
}

var (
	failed  = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)
	stuck   = regexp.MustCompile(`(?m)^panic: test timed out`)
	crashed = regexp.MustCompile(`panic: .*`)
	broken  = regexp.MustCompile(`\[(build|setup) failed\]`)
)

// noticed runs the tests of a package and returns which one failed first.
func noticed(ctx context.Context, overlay, pkg, only string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-short", "-vet=off", "-failfast", "-count=1", "-timeout", testTimeout.String(), "-run", only, "-overlay", overlay, "./"+pkg)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err == nil {
		return "", nil
	}
	switch test := failed.FindSubmatch(out); {
	case broken.Match(out):
		return "", fmt.Errorf("the mistake does not compile: %s", out)
	case test != nil:
		return fmt.Sprintf("`%s.%s`", pkg, test[1]), nil
	case stuck.Match(out):
		return "", fmt.Errorf("the tests of %s did not end in %s", pkg, testTimeout)
	case crashed.Match(out):
		return fmt.Sprintf("`%s` (%s)", pkg, crashed.Find(out)), nil
	}
	return "", fmt.Errorf("test %s: %w: %s", pkg, err, out)
}
