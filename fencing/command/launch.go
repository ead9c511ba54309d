package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	// permitFile is the descriptor from which the launcher reads one byte as permission to exec.
	permitFile = 3
	// execFile is the descriptor to which the launcher writes one byte just before the
	// exec. Without that byte, the exit code is the launcher's and must be ignored: a Go
	// process that runs out of memory or threads exits with 2, which from a fence agent
	// would mean "off" (P2).
	execFile = 4
	// exitNotStarted is the launcher's exit code if the program was not started. It is
	// outside the range allowed for ExitOn and ExitOff.
	exitNotStarted = 126
)

// Launch is the main function of the launcher, a process between the agent and a program.
// It execs args with env, and returns an exit code only if that fails.
//
// Starting a program from hung storage would block the agent, and with it every other
// process start. The launcher blocks instead. It can be killed, and the program then never
// runs, however late the storage responds.
func Launch(args, env []string, stderr io.Writer) int {
	proceed, execSignal := os.NewFile(permitFile, "permit"), os.NewFile(execFile, "turn")
	if len(args) == 0 || proceed == nil || execSignal == nil {
		return exitNotStarted
	}
	syscall.CloseOnExec(execFile)
	if n, _ := proceed.Read(make([]byte, 1)); n != 1 {
		return exitNotStarted // The parent has given up or exited.
	}
	_ = proceed.Close() // The program must not inherit it.
	if _, err := execSignal.Write([]byte{1}); err != nil {
		return exitNotStarted
	}
	err := syscall.Exec(args[0], args, env)
	_, _ = fmt.Fprintf(stderr, "start %s: %v\n", args[0], err)
	return exitNotStarted
}

// errLauncherExited is returned when the launcher exits before it execs the program.
var errLauncherExited = errors.New("the program was not started: its launcher exited early")

// processOps starts and kills processes. Tests replace the functions.
type processOps struct {
	start func(*exec.Cmd) error
	kill  func(pid int)
}

func realProcessOps() processOps {
	return processOps{
		start: (*exec.Cmd).Start,
		// The error is ignored, because the group may be gone. Its ID is not reused until its
		// leader has been reaped, nor right afterwards.
		kill: func(pid int) { _ = syscall.Kill(-pid, syscall.SIGKILL) },
	}
}

// process is one run of a program.
type process struct {
	cmd *exec.Cmd
	ops processOps

	mu      sync.Mutex
	pid     int
	stopped bool
}

// run runs the program and waits for it to exit. If the launcher starts only after stop,
// the program does not run, because the permit for a power command may have expired (P3).
func (p *process) run() error {
	permit, proceed, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}
	execSeen, execSignal, err := os.Pipe()
	if err != nil {
		_, _ = permit.Close(), proceed.Close()
		return fmt.Errorf("start: %w", err)
	}
	defer func() { _ = execSeen.Close() }()
	p.cmd.ExtraFiles = []*os.File{permit, execSignal}
	err = p.ops.start(p.cmd)
	_, _ = permit.Close(), execSignal.Close()
	if err != nil {
		_ = proceed.Close()
		return fmt.Errorf("start: %w", err)
	}
	if p.started(p.cmd.Process.Pid) {
		_, err = proceed.Write([]byte{1})
	}
	_ = proceed.Close() // If no byte was written, the EOF makes the launcher exit.
	werr := p.cmd.Wait()
	// The launcher's end of this pipe has been closed by its exec or exit.
	_ = execSeen.SetReadDeadline(time.Now().Add(reapTimeout))
	switch n, _ := execSeen.Read(make([]byte, 1)); {
	case n != 1 && werr != nil:
		return fmt.Errorf("%w: %s", errLauncherExited, werr.Error()) // Not wrapped, so that callers cannot extract the exit code.
	case n != 1:
		return errLauncherExited
	case werr != nil || err == nil:
		return werr
	}
	return fmt.Errorf("start: %w", err)
}

// started records the launcher's PID and reports whether it may exec the program.
func (p *process) started(pid int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pid = pid
	if p.stopped {
		p.ops.kill(pid)
	}
	return !p.stopped
}

// stop kills the process group, now or as soon as it has started.
func (p *process) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	if p.pid != 0 {
		p.ops.kill(p.pid)
	}
}
