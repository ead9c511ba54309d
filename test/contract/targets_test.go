package contract

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scriptCheckout adds the real scripts behind the make targets to a checkout, and a simulator
// that fails only for seed 102 of TestSiteSeeds.
func scriptCheckout(t *testing.T) checkout {
	c := newCheckout(t, "")
	for _, name := range []string{"test/common.sh", "test/sim.sh", "test/lab.sh"} {
		text, err := os.ReadFile(root + "/" + name)
		if err != nil {
			t.Fatal(err)
		}
		c.write(name, string(text))
	}
	c.write("internal/testkit/sim/doc.go", "")
	c.write("build/sim.test", "#!/bin/sh\ncase $* in *TestSiteSeeds*'-seed 102 '*) exit 1 ;; esac\n")
	return c
}

// simJobs returns the sorted jobs that test/sim.sh reports in its output.
func simJobs(output string) []string {
	return slices.Sorted(slices.Values(captures(`^(Test.*): `, output)))
}

func TestTimedRandomRunCanBeRepeated(t *testing.T) {
	c := scriptCheckout(t)
	c.write("nproc", "#!/bin/sh\necho 1\n")
	c.write("date", "#!/bin/sh\necho >>ticks\nwc -l <ticks\n") // Each call takes a second.
	_, first := c.run("FIRST=100 SEEDS=1 MINUTES=1 test/sim.sh random", 1)
	if want := "60 seeds ran, and 1 failed.\n  make sim TEST=TestSiteSeeds FIRST=102 SEEDS=1"; !strings.Contains(first, want) {
		t.Fatalf("want %q in:\n%s", want, first)
	}
	if n := len(slices.Compact(simJobs(first))); n != 60 {
		t.Errorf("%d different seeds ran, want 60:\n%s", n, first)
	}

	c.write("nproc", "#!/bin/sh\necho 3\n")
	_, variables, _ := strings.Cut(first, "To repeat this run: make random ")
	if _, again := c.run(variables+" test/sim.sh random", 1); !slices.Equal(simJobs(again), simJobs(first)) {
		t.Errorf("three cores played\n%s\nwant the seeds of\n%s", again, first)
	}
}

func TestSimulatorShardsShareNoJob(t *testing.T) {
	c := scriptCheckout(t)
	for _, target := range []string{"pairs", "random"} {
		_, first := c.run("SEEDS=8 SHARD=1/2 test/sim.sh "+target, 0)
		_, second := c.run("SEEDS=8 SHARD=2/2 test/sim.sh "+target, 0)
		if jobs := simJobs(first + second); len(jobs) != 16 || len(slices.Compact(jobs)) != 16 {
			t.Errorf("%s: want 16 different jobs, got:\n%s%s", target, first, second)
		}
	}
	for _, shard := range []string{"2", "0/2", "3/2"} {
		if _, out := c.run("SHARD="+shard+" test/sim.sh pairs", 1); !strings.Contains(out, "SHARD must be") {
			t.Errorf("SHARD=%s: %s", shard, out)
		}
	}
}

func TestEachLabScenarioRunsOnce(t *testing.T) {
	names := []string{"TestPowerCut", "TestPowerCutTwice", "TestDarkHost", "TestReboot", "TestDefinitions", "TestStartGuard", "TestStartGuardTime"}
	c := scriptCheckout(t)
	c.write("test/scenarios/a_test.go", "func "+strings.Join(names, "()\nfunc ")+"()\n")
	c.write("go", "#!/bin/sh\necho \"$@\"\n")
	c.write(".ci/require-pass", "#!/bin/sh\ncat\n")
	targets := map[string][]string{}
	for _, line := range []string{
		"test/lab.sh labcore", "test/lab.sh vmlab", "test/lab.sh startraces", "SHARD=1/2 test/lab.sh hostlab", "SHARD=2/2 test/lab.sh hostlab",
	} {
		_, out := c.run(line, 0)
		run := regexp.MustCompile(append(captures(`-run (\S+)`, out), ".")[0])
		skip := regexp.MustCompile(append(captures(`-skip (\S+)`, out), "^$")[0])
		for _, name := range names {
			if run.MatchString(name) && !skip.MatchString(name) {
				targets[name] = append(targets[name], line)
			}
		}
	}
	for _, name := range names {
		if len(targets[name]) != 1 {
			t.Errorf("%s runs in %q, want one target", name, targets[name])
		}
	}
}
