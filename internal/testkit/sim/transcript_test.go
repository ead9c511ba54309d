package sim_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/seeded"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

var (
	flagSchedule   = flag.Uint64("schedule", 0, "selects another order of goroutines and timers for each seed")
	flagTranscript = flag.String("transcript", "", "run the test of this name, and print only the transcript of -seed on standard output")

	transcriptOut     = os.Stdout
	transcriptPrinted atomic.Bool
)

// printTranscript runs the test that -transcript names, and returns the exit code.
func printTranscript(m *testing.M) int {
	os.Stdout = os.Stderr // for the output of package testing
	if err := flag.Set("test.run", "^"+strings.ReplaceAll(regexp.QuoteMeta(*flagTranscript), "/", "$/^")+"$"); err != nil {
		panic(err)
	}
	code := m.Run()
	if !transcriptPrinted.Load() {
		fmt.Fprintf(os.Stderr, "no transcript: no test named %q plays seed %d; docs/dev/seeds.md lists the tests\n", *flagTranscript, *flagSeed)
		return 2
	}
	return code
}

// repeatable applies -schedule and -transcript to a scenario. If the test fails, it logs how to repeat it.
func repeatable(t *testing.T, s sim.Scenario) sim.Scenario {
	s.Schedule += *flagSchedule
	if *flagTranscript != "" && s.Seed == uint64(*flagSeed) {
		s.Stream = transcriptOut
		transcriptPrinted.Store(true)
	}
	t.Cleanup(func() {
		switch command := repeatCommand(t.Name(), s); {
		case t.Failed() && seeded.Enabled:
			t.Log("To repeat this run: " + command)
		case t.Failed():
			t.Log("This run used Go's own scheduling and may not repeat. Try this with several values of SCHEDULE: " + command)
		}
	})
	return s
}

func repeatCommand(test string, s sim.Scenario) string {
	command := fmt.Sprint("make transcript SEED=", s.Seed)
	if s.Schedule != 0 {
		command += fmt.Sprint(" SCHEDULE=", s.Schedule)
	}
	if !strings.HasPrefix(test, "TestSeeds/") {
		command += " TEST='" + strings.NewReplacer("'", `'\''`, "$", "$$").Replace(test) + "'"
	}
	return command
}

func TestRepeatCommand(t *testing.T) {
	for want, got := range map[string]string{
		"make transcript SEED=17":                               repeatCommand("TestSeeds/17.0", sim.Scenario{Seed: 17}),
		"make transcript SEED=17 SCHEDULE=2":                    repeatCommand("TestSeeds/17.2", sim.Scenario{Seed: 17, Schedule: 2}),
		`make transcript SEED=3 TEST='TestPairs/master'\''s_+'`: repeatCommand("TestPairs/master's_+", sim.Scenario{Seed: 3}),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// transcriptOf runs a test in a new process that collects garbage more often.
func transcriptOf(t *testing.T, test string, seed uint64) (stdout, stderr string, err error) {
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-transcript", test, "-seed", fmt.Sprint(seed), "-schedule", fmt.Sprint(*flagSchedule))
	cmd.Env, cmd.Stderr = append(os.Environ(), "GOGC=50", "GOMAXPROCS=2", "TZ=Asia/Tokyo", "TMPDIR="+t.TempDir()), &log
	out, err := cmd.Output()
	return string(out), log.String(), err
}

// TestSeedRepeats compares a run in this process, which has played other scenarios, with one in a new process.
func TestSeedRepeats(t *testing.T) {
	if !seeded.Enabled {
		t.Skip("it needs the overlay: make simtest")
	}
	s := chaos(15, nil)
	s.Script = sim.Chaos{For: 40 * time.Second, Every: 4 * time.Second}.Script
	want := run(t, s).Transcript(true)
	if *flagTranscript != "" {
		return // This is the new process.
	}
	got, log, err := transcriptOf(t, t.Name(), s.Seed)
	if err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
	for line := range strings.Lines(want) {
		var same bool
		if got, same = strings.CutPrefix(got, line); !same {
			t.Fatalf("the transcripts differ; this process has\n%sand the new one\n%.600s", line, got)
		}
	}
	if got != "" {
		t.Errorf("the new process printed more than the transcript: %s", got)
	}
	if s.Schedule++; run(t, s).Transcript(true) == want {
		t.Error("another schedule gave the same transcript")
	}
}

func TestTranscriptOfUnknownTest(t *testing.T) {
	out, log, err := transcriptOf(t, "TestSeed", 1)
	if err == nil || out != "" || !strings.Contains(log, `no test named "TestSeed"`) {
		t.Errorf("error %v, standard output %q, standard error %q", err, out, log)
	}
}
