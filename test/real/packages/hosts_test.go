//go:build lab

package packages

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
)

var (
	hostsDir    = flag.String("hosts", "", "`directory` for the commands of make hosts")
	hostsScript = flag.String("script", "", "`file` to run instead of an interactive shell")
)

const hostsHelp = `Hosts kvm-01 to kvm-03 (10.0.0.11 to 13) have the packages and share /mnt/nfs1. kvm-03 runs the VM db1.
Their BMCs are 10.1.0.11 to 13, with the user haven and the password ` + bmcPassword + ` (in /root/bmc.password).

  kvm-01 [COMMAND]         open a root shell on that host, or run a command line there
  hosts off HOST           cut its power; its BMC still answers
  hosts unplug HOST        cut the power of the host and of its BMC
  hosts on HOST            restore the power, and wait until it has booted
  hosts hang HOST          freeze it, as a kernel hang does
  hosts disconnect HOST    take its network link down
  hosts connect HOST       bring the link up again
  exit                     remove the hosts

Other terminals find these commands in build/hosts/. Continue with "Create the cluster" in docs/guide/tutorial.md.`

// enterHost is the command that is named after a host.
const enterHost = `#!/bin/sh
pid=$("$(dirname "$0")/hosts" pid "$(basename "$0")") || exit
[ $# = 0 ] || set -- -c "$*"
exec nsenter -t "$pid" -m -p -u -i -n -C /usr/bin/env -i -C /root HOME=/root USER=root LC_ALL=C.UTF-8 TERM="${TERM:-dumb}" bash -l "$@"
`

// hostsClient is the argument with which the test program is the command "hosts".
const hostsClient = "control-hosts"

// TestHosts is "make hosts": it keeps three hosts running until its shell or script ends.
func TestHosts(t *testing.T) {
	if *hostsDir == "" {
		t.Skip("make hosts runs this")
	}
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	t.Cleanup(stop) // A second signal must not interrupt the removal.
	s := newSite(t, 3)
	s.startGuest("kvm-03")
	listener := s.installCommands(*hostsDir)

	shell := exec.CommandContext(ctx, "bash", "--norc")
	if *hostsScript != "" {
		shell.Args = append(shell.Args, "-e", *hostsScript)
	} else {
		fmt.Println(hostsHelp)
	}
	shell.Dir, shell.Env = "../../..", append(os.Environ(), "PS1=hosts# ", "PATH="+*hostsDir+":"+os.Getenv("PATH"))
	shell.Stdin, shell.Stdout, shell.Stderr = os.Stdin, os.Stdout, os.Stderr
	ended := make(chan error, 1)
	go func() { ended <- shell.Run() }()
	for {
		select {
		case err := <-ended:
			if err != nil && *hostsScript != "" {
				t.Errorf("%s: %v", *hostsScript, err)
			}
			return
		case name := <-s.poweredOn:
			if _, err := s.control("on", name); err != nil {
				t.Error(err)
			}
		default:
			s.followShutdowns()
			s.serveCommand(listener)
		}
	}
}

// installCommands writes the commands of hostsHelp, and returns the socket that they call.
func (s *site) installCommands(dir string) *net.UnixListener {
	s.t.Helper()
	socket := filepath.Join(s.t.TempDir(), "control")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { listener.Close() })
	commands := map[string]string{"hosts": fmt.Sprintf("#!/bin/sh\nexec %q %s %q \"$*\"\n", os.Args[0], hostsClient, socket)}
	for name := range s.hosts {
		commands[name] = enterHost
	}
	for name, text := range commands {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { must(s.t, "rm", "-f", path) })
	}
	return listener
}

// sendCommand passes a command to serveCommand and prints its result.
func sendCommand(socket, command string) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("make hosts is not running: %w", err)
	}
	defer conn.Close()
	fmt.Fprintln(conn, command)
	answer, err := io.ReadAll(conn)
	out, ok := strings.CutPrefix(string(answer), "ok ")
	if !ok {
		return errors.Join(errors.New(out), err)
	}
	fmt.Print(out)
	return nil
}

// serveCommand waits briefly for one command and runs it.
func (s *site) serveCommand(listener *net.UnixListener) {
	if err := listener.SetDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		s.t.Fatal(err)
	}
	conn, err := listener.Accept()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return
	} else if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	var verb, name string
	if _, err := fmt.Fscanln(conn, &verb, &name); err != nil {
		fmt.Fprint(conn, hostsHelp)
	} else if out, err := s.control(verb, name); err != nil {
		fmt.Fprint(conn, err)
	} else {
		fmt.Fprint(conn, "ok ", out)
	}
}

func (s *site) control(verb, name string) (string, error) {
	s.power.Lock()
	defer s.power.Unlock()
	m, bmc := s.hosts[name], s.bmcs[name]
	switch {
	case m == nil:
		return "", fmt.Errorf("there is no host %q; use kvm-01, kvm-02 or kvm-03", name)
	case verb == "off" || verb == "unplug":
		bmc.SetFaults(func(f *ipmitest.Faults) { f.Dead = verb == "unplug" })
		defer bmc.SetPower(false)
		return "", m.cutPower()
	case verb == "on":
		bmc.SetPower(true)
		bmc.SetFaults(func(f *ipmitest.Faults) { f.Dead = false })
		if !m.running() {
			s.powerOn(name)
		}
	case !m.running():
		return "", fmt.Errorf("%s is off; run: hosts on %[1]s", name)
	case verb == "pid":
		return fmt.Sprintln(m.pid), nil
	case verb == "hang":
		s.hang(name)
	case verb == "disconnect":
		must(s.t, "ip", "link", "set", m.port(), "down")
	case verb == "connect":
		must(s.t, "ip", "link", "set", m.port(), "up")
	default:
		return "", fmt.Errorf("there is no command %q; run hosts without arguments for the list", verb)
	}
	return "", nil
}

// followShutdowns does the firmware's part after "reboot" or "poweroff" on a host. In a PID
// namespace, the kernel reports a reboot as the death of the first process by SIGHUP.
func (s *site) followShutdowns() {
	s.power.Lock()
	defer s.power.Unlock()
	for name, m := range s.hosts {
		if m.pid == 0 || m.running() {
			continue
		}
		_ = m.host.Wait() // Its status is read below.
		m.pid = 0
		switch m.host.ProcessState.Sys().(syscall.WaitStatus).Signal() {
		case syscall.SIGHUP:
			s.powerOn(name)
		case syscall.SIGKILL: // cutPower, whose caller sets the BMC's state
		default:
			s.bmcs[name].SetPower(false)
		}
	}
}
