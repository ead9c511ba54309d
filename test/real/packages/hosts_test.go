//go:build lab

package packages

import (
	"bufio"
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

	"github.com/haven-ha/haven/test/lab"
)

var (
	hostsDir    = flag.String("hosts", "", "`directory` for the commands of make hosts")
	hostsScript = flag.String("script", "", "`file` to run instead of an interactive shell")
)

const hostsHelp = `Hosts kvm-01 to kvm-03 (10.0.0.11 to 13) have the packages and share /mnt/nfs1 and /mnt/haven. kvm-03 runs the VM db1.
Their BMCs are 10.1.0.11 to 13, with the user haven and the password ` + bmcPassword + ` (in /root/bmc.password).

  kvm-01 [COMMAND]         open a root shell on that host, or run a command line there
  hosts off HOST           cut its power; its BMC still answers
  hosts unplug HOST        cut the power of the host and of its BMC
  hosts plug HOST          put the plug back; the host follows its restore policy
  hosts on HOST            restore the power and switch it on; without a POST, wait until it has booted
  hosts panic HOST         crash it, and let it reboot by itself
  hosts hang HOST          freeze it, as a kernel hang does
  hosts disconnect HOST    take its network link down
  hosts connect HOST       bring the link up again
  hosts post HOST 2m       be silent for so long at each boot, while the BMC reads "on"
  hosts bmc-boot HOST 30s  let its BMC be silent for so long after the plug is back
  hosts restore HOST WHAT  set its restore policy: always-on (the default), always-off or previous
  hosts redfish HOST       let its BMC speak only Redfish, with a new key
  hosts nomount HOST       leave /mnt/nfs1 empty from its next boot on
  hosts mount HOST         mount /mnt/nfs1 again
  exit                     remove the hosts

HOST can be "all". Other terminals find these commands in build/hosts/. Continue with "Create the cluster" in docs/guide/tutorial.md.`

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
		default:
			s.runFirmware()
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
		s.t.Cleanup(func() { mustRun(s.t, "rm", "-f", path) })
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
	line, err := bufio.NewReader(conn).ReadString('\n')
	words := strings.Fields(line)
	if err != nil || len(words) < 2 {
		fmt.Fprint(conn, hostsHelp)
		return
	}
	names := words[1:2]
	if words[1] == "all" {
		names = s.names()
	}
	var answer strings.Builder
	for _, name := range names {
		out, err := s.control(words[0], name, strings.Join(words[2:], " "))
		if err != nil {
			fmt.Fprint(conn, err)
			return
		}
		answer.WriteString(out)
	}
	if words[0] != "pid" { // A boot would delay that answer, which could then be outdated.
		s.runFirmware()
	}
	fmt.Fprint(conn, "ok ", answer.String())
}

func (s *site) control(verb, name, value string) (string, error) {
	s.power.Lock()
	defer s.power.Unlock()
	m := s.hosts[name]
	switch {
	case m == nil:
		return "", fmt.Errorf("there is no host %q; use kvm-01, kvm-02, kvm-03 or all", name)
	case verb == "post" || verb == "bmc-boot" || verb == "restore":
		return "", m.chassis.set(verb, value)
	case value != "":
		return "", fmt.Errorf("unexpected %q after the host; run hosts without arguments for the commands", value)
	case verb == "off" || verb == "on":
		return "", errors.Join(s.plug(name), s.setPower(name, verb == "on"))
	case verb == "unplug":
		return "", s.unplug(name)
	case verb == "plug":
		return "", s.plug(name)
	case verb == "redfish":
		return "", s.useRedfish(name)
	case verb == "nomount":
		m.chassis.noMount = true
	case verb == "mount":
		m.chassis.noMount = false
		if m.running() {
			m.run("! mountpoint -q " + parkedStorage + " || mount --move " + parkedStorage + " /mnt/nfs1")
		}
	case !m.chassis.postEnds.IsZero():
		return "", fmt.Errorf("%s is in its POST for another %v", name, time.Until(m.chassis.postEnds).Round(time.Second))
	case !m.running():
		return "", fmt.Errorf("%s is off; run: hosts on %[1]s", name)
	case verb == "pid":
		return fmt.Sprintln(m.pid), nil
	case verb == "panic":
		return "", errors.Join(m.switchPower(false), m.switchPower(true))
	case verb == "hang":
		s.hang(name)
	case verb == "disconnect":
		mustRun(s.t, "ip", "link", "set", m.port(), "down")
	case verb == "connect":
		mustRun(s.t, "ip", "link", "set", m.port(), "up")
	default:
		return "", fmt.Errorf("there is no command %q; run hosts without arguments for the list", verb)
	}
	return "", nil
}

// set changes a boot time or the restore policy.
func (c *chassis) set(verb, value string) (err error) {
	boot := c.Boot
	switch {
	case value == "":
		err = fmt.Errorf("hosts %s needs a value after the host", verb)
	case verb == "post":
		boot.POST, err = time.ParseDuration(value)
	case verb == "bmc-boot":
		boot.BMC, err = time.ParseDuration(value)
	default:
		boot.Restore = lab.RestorePolicy(value)
	}
	if err = errors.Join(err, boot.Check()); err == nil {
		c.Boot = boot
	}
	return err
}
