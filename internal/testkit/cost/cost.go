// Package cost tells what a process that holds many agents spends, and what one of them does.
package cost

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Profiler tells what the goroutines spend that have a label with a host's name; a nil one does
// nothing. It is made outside a simulation's bubble and works there: a profile that is begun
// inside would keep virtual time from passing.
type Profiler struct {
	t    *testing.T
	file *os.File
	turn chan struct{}
}

// NewProfiler makes one that lasts as long as the test.
func NewProfiler(t *testing.T) *Profiler {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "cpu"))
	if err != nil {
		t.Fatal(err)
	}
	p := &Profiler{t, file, make(chan struct{})}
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

// Toggle begins or ends the profile, and returns when that is done.
func (p *Profiler) Toggle() {
	if p != nil {
		p.turn <- struct{}{}
		p.turn <- struct{}{}
	}
}

// Of is the CPU time of a host's agent in the profile, without the garbage collector's.
func (p *Profiler) Of(host haven.HostID) time.Duration {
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

// CPU is the time that this process has computed, without its children.
func CPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
