//go:build kernels

package kernels

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// ganesha is an NFS server at 10.79.0.1 that runs without emulation. It exports a directory as /srv/v4.
type ganesha struct {
	export  string
	options string // of the block NFSV4
	process *exec.Cmd
}

// newGanesha runs the server until the test ends.
func newGanesha(t *testing.T, export, options string) *ganesha {
	g := &ganesha{export: export, options: options}
	g.start(t)
	t.Cleanup(func() {
		g.kill()
		if t.Failed() {
			t.Logf("log of NFS-Ganesha:\n%s", tail(export+".log", 2000))
		}
	})
	return g
}

func (g *ganesha) start(t *testing.T) {
	process := exec.Command("unshare", "--mount", "--pid", "--fork", "--kill-child",
		"./ganesha.sh", os.Getenv(imageVariable)+"/root.img", g.export, g.options)
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	startLogged(t, process, g.export+".log")
	g.process = process
}

func (g *ganesha) kill() {
	if g.process != nil {
		killAndWait(g.process)
		g.process = nil
	}
}

// startLogged starts a program, and appends its output to a file.
func startLogged(t *testing.T, cmd *exec.Cmd, file string) {
	log, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must.NoError(t, cmd.Start())
}

func killAndWait(cmd *exec.Cmd) {
	_ = cmd.Process.Kill() // It may have ended already.
	_ = cmd.Wait()
}

// tail returns the last bytes of a file, or nothing if it cannot be read.
func tail(file string, bytes int) []byte {
	text, _ := os.ReadFile(file)
	return text[max(0, len(text)-bytes):]
}
