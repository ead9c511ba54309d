package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// TestFit uses a source tree of anchors alone. "make simtest" applies the overlay to the real one.
func TestFit(t *testing.T) {
	const anchor = "t.rand = cheaprand()"
	for name, tt := range map[string]struct{ version, command, timeGo, complaint string }{
		"a later patch release": {supported + ".99", "true", anchor, ""},
		"an experiment":         {supported + ".1 X:nodwarf5", "true", anchor, ""},
		"another release":       {"go1.99.0", "true", anchor, "does not fit go1.99.0: it is written for " + supported},
		"a missing anchor":      {supported, "true", "", `runtime/time.go contains "` + anchor + `" 0 times`},
		"an ambiguous anchor":   {supported, "true", anchor + anchor, "2 times"},
		"a compiler error":      {supported, "false", anchor, "go build: exit status 1"},
	} {
		t.Run(name, func(t *testing.T) {
			tc, dir := toolchain{command: tt.command, Root: t.TempDir(), Version: tt.version}, t.TempDir()
			sources := map[string]string{}
			for _, e := range edits() {
				sources[e.file] += e.old + "\n"
			}
			sources["runtime/time.go"] = tt.timeGo
			for file, text := range sources {
				write(t, filepath.Join(tc.Root, "src", file), text)
			}
			var flags, log strings.Builder
			if err := tc.prepare(dir, &flags, &log); err != nil {
				t.Fatal(err)
			}
			fits := tt.complaint == ""
			if (flags.Len() > 0) != fits || (log.Len() == 0) != fits || !strings.Contains(log.String(), tt.complaint) {
				t.Errorf("flags %q and message %q, want the message %q", flags.String(), log.String(), tt.complaint)
			}
		})
	}
}

// simScript runs test/sim.sh, which must print nothing on standard output, and returns its standard error.
func simScript(t *testing.T, target string, env ...string) (string, error) {
	t.Helper()
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), "test/sim.sh", target)
	cmd.Dir, cmd.Stderr = "../../..", &log
	cmd.Env = append(append(os.Environ(), "SEED=", "SEEDED="), env...)
	out, err := cmd.Output()
	if len(out) > 0 {
		t.Errorf("standard output has %q", out)
	}
	return log.String(), err
}

func TestOtherGoBuildsWithoutOverlay(t *testing.T) {
	other := filepath.Join(t.TempDir(), "go")
	write(t, other, `#!/bin/sh
case $1 in
env) echo '{"GOVERSION": "go1.99.0"}' ;;
test) echo go "$@" ;;
*) exec go "$@" ;;
esac
`)
	log, err := simScript(t, "build", "GO="+other)
	if err != nil || !strings.Contains(log, "does not fit go1.99.0") || !strings.Contains(log, "go test -vet=off -c -o") {
		t.Errorf("error %v, output:\n%s", err, log)
	}
}

func TestMistypedVariables(t *testing.T) {
	for _, tt := range []struct{ target, variable, want string }{
		{"transcript", "SEEDS=17", "SEED is missing"},
		{"transcript", "SEED=1o", `SEED must be a whole number of at most 18 digits, not "1o"`},
		{"transcript", "SEED=-1", "SEED must be a whole number"},
		{"transcript", "SEED=99999999999999999999", "at most 18 digits"},
		{"sim", "SEEDS=0", "SEEDS must be at least 1"},
		{"sim", "SEEDED=off", "SEEDED must be yes or no"},
	} {
		if log, err := simScript(t, tt.target, tt.variable, "GO=false"); err == nil || !strings.Contains(log, tt.want) {
			t.Errorf("%s %s: error %v and %q, want %q", tt.target, tt.variable, err, log, tt.want)
		}
	}
}
