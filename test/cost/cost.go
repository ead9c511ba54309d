package sim_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// profiler tells what one of the agents of a simulation spends. It is made outside the
// bubble and works there: a profile that is begun inside would keep virtual time from passing.
type profiler struct {
	t    *testing.T
	file *os.File
	turn chan struct{}
}

func newProfiler(t *testing.T) *profiler {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "cpu"))
	if err != nil {
		t.Fatal(err)
	}
	p := &profiler{t, file, make(chan struct{})}
	t.Cleanup(func() { close(p.turn); _ = file.Close() })
	go func() {
		for range p.turn {
			if err := pprof.StartCPUProfile(file); err != nil {
				t.Error(err)
			}
			<-p.turn
			<-p.turn
			pprof.StopCPUProfile()
			<-p.turn
		}
	}()
	return p
}

// toggle begins or ends the profile, and returns when that is done.
func (p *profiler) toggle() {
	if p != nil {
		p.turn <- struct{}{}
		p.turn <- struct{}{}
	}
}

// of is the CPU time of a host's agent in the profile, without the garbage collector's.
func (p *profiler) of(host haven.HostID) time.Duration {
	if p == nil {
		return 0
	}
	out, err := exec.CommandContext(p.t.Context(), "go", "tool", "pprof", "-tags", "-unit=ms", p.file.Name()).CombinedOutput()
	found := regexp.MustCompile(`(?m)([\d.]+ms) \(.*\): ` + string(host) + `$`).FindSubmatch(out)
	if err != nil || found == nil {
		p.t.Errorf("the profile does not tell of %s: %v\n%.500s", host, err, out)
		return 0
	}
	d, err := time.ParseDuration(string(found[1]))
	if err != nil {
		p.t.Error(err)
	}
	return d
}
