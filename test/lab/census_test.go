package lab

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCensus(t *testing.T) {
	before, err := census("/proc", os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if before.Threads < 1 || before.Files < 3 || before.Resident < 1<<20 {
		t.Errorf("of this program: %+v", before)
	}
	cmd := exec.CommandContext(t.Context(), "cat") // it waits for its input
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	with, err := census("/proc", os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	is := func(p ChildProcess) bool { return p.PID == cmd.Process.Pid }
	if slices.ContainsFunc(before.Children, is) || !slices.ContainsFunc(with.Children, is) || with.Files <= before.Files {
		t.Errorf("before %+v, with the child %d %+v", before, cmd.Process.Pid, with)
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	// Wait for the child's exit without reaping it. Until then it can be in any state:
	// it is in state D while its program is read from disk, for example.
	if err := unix.Waitid(unix.P_PID, cmd.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	dead, err := census("/proc", os.Getpid())
	if err != nil || dead.child(cmd.Process.Pid).State != "Z" || !slices.Contains(dead.Stuck(), cmd.Process.Pid) {
		t.Errorf("the zombie %d does not count as stuck: %+v, %v", cmd.Process.Pid, dead, err)
	}
	again, err := census("/proc", os.Getpid())
	if err != nil || !slices.Contains(again.StuckSince(dead), cmd.Process.Pid) || slices.Contains(again.StuckSince(before), cmd.Process.Pid) {
		t.Errorf("the zombie %d should be stuck since its exit, and not since before its start: %+v, %+v, %+v, %v", cmd.Process.Pid, before, dead, again, err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	after, err := census("/proc", os.Getpid())
	if err != nil || slices.ContainsFunc(after.Children, is) {
		t.Errorf("after it: %+v, %v", after, err)
	}
}

func TestStuckSince(t *testing.T) {
	const pid = 7
	in := func(state string, waits int) Census {
		return Census{Children: []ChildProcess{{PID: pid, State: state, Waits: waits}}}
	}
	for name, c := range map[string]struct {
		earlier, later Census
		want           []int
	}{
		"one long wait":            {in("D", 1), in("D", 1), []int{pid}},
		"many short waits":         {in("D", 1), in("D", 2), nil},
		"the wait has ended":       {in("D", 1), in("R", 1), nil},
		"it was running":           {in("R", 1), in("D", 1), nil},
		"it was sleeping":          {in("S", 1), in("Z", 2), nil},
		"it is new":                {Census{}, in("D", 0), nil},
		"it is gone":               {in("Z", 1), Census{}, nil},
		"a zombie":                 {in("Z", 2), in("Z", 2), []int{pid}},
		"a zombie that just ended": {in("Z", 1), in("Z", 2), []int{pid}},
	} {
		if got := c.later.StuckSince(c.earlier); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
