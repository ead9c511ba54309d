package contract

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// checkout has the real scripts of .ci, and stand-ins for the programs that would install or test something.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T, record string) checkout {
	c := checkout{t, t.TempDir()}
	if err := os.CopyFS(c.dir+"/.ci", os.DirFS("../../.ci")); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		".ci/nightly-passed": record,
		".ci/install":        "#!/bin/sh\n",
		"apt-get":            "#!/bin/sh\n",
		"git":                "#!/bin/sh\necho abc\n",
		"go":                 "#!/bin/sh\n",
		"id":                 "#!/bin/sh\necho 0\n",
		"make":               "#!/bin/sh\necho make \"$@\"\n[ \"$1\" != \"$FAILING\" ]\n",
	} {
		c.write(name, text)
	}
	return c
}

// write creates an executable file in the checkout.
func (c checkout) write(name, text string) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		c.t.Fatal(err)
	}
}

// captures returns the first group of each match of pattern, in which ^ and $ match at every line.
func captures(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// run returns the parts that ran, and the whole output.
func (c checkout) run(line string, code int) (parts []string, output string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "env", strings.Fields(line)...)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + c.dir + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		c.t.Fatalf("%s: %v, want exit code %d\n%s", line, err, code, out)
	}
	return captures(`^(\w+) took \d+ min$`, string(out)), string(out)
}

func (c checkout) record() string {
	data, err := os.ReadFile(c.dir + "/.ci/nightly-passed")
	if err != nil {
		c.t.Fatal(err)
	}
	return string(data)
}

func TestNightlyRunsTheOldestPartsThatFit(t *testing.T) {
	c := newCheckout(t, "long 2020-03-01T00:00:00Z c 5\r\ndays 2020-02-01T00:00:00Z b 5\r\nfuzz 2020-01-01T00:00:00Z a 500\n"+
		"<<<<<<< a merge\nlong 2020-01-01T00:00:00Z a 5\n")
	ran, out := c.run(".ci/nightly --for 2h model", 0)
	if ran[0] != "model" || ran[1] != "clusters" || slices.Contains(ran[1:], "model") || !slices.Equal(ran[len(ran)-2:], []string{"days", "long"}) {
		t.Errorf("want the named part, then those that never passed, then days and long; got %v", ran)
	}
	if slices.Contains(ran, "fuzz") || !strings.Contains(out, "for lack of time: fuzz\n") {
		t.Errorf("fuzz does not fit, and must be named as left out:\n%s", out)
	}
}

func TestNightlyContinuesInAnotherCheckout(t *testing.T) {
	first := newCheckout(t, "")
	first.run("FAILING=clusters SEEDS=900 .ci/nightly long clusters sweeps simrace2 seeds", 1)
	first.run("ONLY=Scripts .ci/nightly simrace", 0)
	ran, _ := newCheckout(t, first.record()).run(".ci/nightly --for 90m", 0)
	if want := []string{"clusters", "simrace", "seeds2"}; !slices.Equal(ran[:3], want) {
		t.Errorf("got %v, want %v first: a failed or shortened part has not passed", ran, want)
	}
}

func TestNightlyRefusesBadArguments(t *testing.T) {
	c := newCheckout(t, "alerts 2020-01-01T00:00:00Z a 2\n")
	for args, want := range map[string]string{
		"--for": "such as 90m", "--for 90": `not "90"`, "--for 0m": `not "0m"`, "--for 1m": "no part fits",
		"--for 90m seed": `unknown part "seed"`, "seeds --for 90m": "misplaced option", "bench": "sudo make bench",
		"race": ".ci/run race", "sites": "make sites",
	} {
		if ran, out := c.run(".ci/nightly "+args, 2); len(ran) > 0 || !strings.Contains(out, want) {
			t.Errorf("%s: want %q and no part, got:\n%s", args, want, out)
		}
	}
}
