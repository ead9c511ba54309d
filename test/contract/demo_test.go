package contract

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// endsOnInterrupt succeeds after Ctrl-C, as the demo's own tests show that the demo does. Its script fails.
const endsOnInterrupt = `package main

import (
	"os"
	"os/signal"
)

func main() {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	os.Stdout.WriteString("ready\n")
	<-interrupted
	os.Exit(len(os.Args) - 1)
}
`

func TestMakeDemoReportsNoErrorAfterCtrlC(t *testing.T) {
	for _, args := range []string{"ARGS=", "ARGS=--script"} {
		t.Run(args, func(t *testing.T) { interruptDemo(t, args) })
	}
}

func interruptDemo(t *testing.T, args string) {
	t.Helper()
	makefile, err := os.ReadFile(root + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	c := checkout{t, t.TempDir()}
	c.write("Makefile", string(makefile))
	c.write("go.mod", "module demo\n")
	c.write("cmd/haven-demo/main.go", endsOnInterrupt)

	var complaints strings.Builder
	cmd := exec.CommandContext(t.Context(), "make", "--silent", "--no-print-directory", "demo", args)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = c.dir, &complaints, &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGINT); err != nil { // A terminal signals the whole group.
		t.Error(err)
	}
	_ = cmd.Wait() // make ends itself with the same signal.
	// make reports a failed recipe as "*** [Makefile:53: demo] Error 1". Its "*** wait: No child processes" is a race
	// in GNU make, which may collect a child that ends at once just before it handles the signal.
	if line != "ready\n" || strings.Contains(complaints.String(), "*** [") {
		t.Errorf("the demo printed %q, and make %q", line, complaints.String())
	}
}
