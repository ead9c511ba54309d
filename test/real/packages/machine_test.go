//go:build lab

// Package packages installs the packages as an operator would, on a Debian with a
// systemd and a libvirt of its own, and looks at what became of it.
package packages

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab/labdog"
)

// What make packagetest gives.
var (
	debian = flag.String("root", "", "`directory` with the Debian of root.sh")
	newer  = flag.String("newer", "", "`directory` with the packages under a higher version")
	again  = flag.String("again", "", "`directory` with the packages, built once more")
)

// limit bounds each wait. It is for machines that are slow and busy.
const limit = 2 * time.Minute

// machine is a Debian whose files are its own. Until it is booted, commands run in it
// without a service manager.
type machine struct {
	t    *testing.T
	root string
	pid  int // of its systemd; 0 while it is off
	host *exec.Cmd

	chassis       chassis
	watchdog      labdog.Control // empty if it has none
	watchdogFired atomic.Bool
}

// newMachine lays an empty layer over the Debian. The process must have mounts of its
// own (unshare --mount), so that none is left when it is killed.
func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	if *debian == "" {
		t.Skip("make packagetest runs this")
	}
	dir := t.TempDir()
	m := &machine{t: t, root: filepath.Join(dir, "root")}
	for _, d := range []string{"root", "upper", "work"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, "mount", "-t", "overlay", "-o", fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%s/work", *debian, dir, dir), "overlay", m.root)
	t.Cleanup(func() { mustRun(t, "umount", m.root) })
	m.attach("../../../build/packages", "/packages")
	if *newer != "" {
		m.attach(*newer, "/next")
	}
	m.write("/etc/hostname", name+"\n")
	return m
}

// attach shows a directory on the machine.
func (m *machine) attach(dir, at string) {
	m.t.Helper()
	mustRun(m.t, "mkdir", "-p", m.path(at))
	mustRun(m.t, "mount", "--bind", dir, m.path(at))
	m.t.Cleanup(func() { mustRun(m.t, "umount", m.path(at)) })
}

func (m *machine) path(p string) string { return filepath.Join(m.root, p) }

func mustRun(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// try runs a line of shell on the machine.
func (m *machine) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	args := []string{"chroot", m.root}
	if m.pid != 0 {
		args = []string{"nsenter", "-t", fmt.Sprint(m.pid), "-m", "-p", "-u", "-i", "-n", "-C"}
	}
	args = append(args, "/usr/bin/env", "-i", "HOME=/root", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-ec", line)
	begin := time.Now()
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if took := time.Since(begin); took > 5*time.Second {
		m.t.Logf("%v for: %s", took.Round(time.Second), line)
	}
	return strings.TrimSpace(string(out)), err
}

// run is try for what has to succeed.
func (m *machine) run(line string) string {
	m.t.Helper()
	out, err := m.try(line)
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

// refuses is try for what has to fail, and to say why.
func (m *machine) refuses(line, why string) {
	m.t.Helper()
	if out, err := m.try(line); err == nil || !strings.Contains(out, why) {
		m.t.Errorf("%s: %v, want a refusal with %q:\n%s", line, err, why, out)
	}
}

// comes waits until a line of shell succeeds.
func (m *machine) comes(line string) string {
	m.t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(200 * time.Millisecond) {
		out, err := m.try(line)
		if err == nil {
			return out
		}
		if time.Now().After(end) {
			log, _ := m.try("journalctl --no-pager -n 60")
			m.t.Fatalf("does not come: %s: %v\n%s\n%s", line, err, out, log)
		}
	}
}

// write makes a file on the machine.
func (m *machine) write(path, text string) {
	m.t.Helper()
	if err := os.MkdirAll(filepath.Dir(m.path(path)), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(m.path(path), []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

// boot starts the machine's systemd and waits until it is up.
func (m *machine) boot() {
	m.t.Helper()
	m.startSystemd()
	m.comes("systemctl is-system-running --wait | grep -E 'running|degraded'")
}

// startSystemd begins a boot.
func (m *machine) startSystemd() {
	m.t.Helper()
	host := exec.Command("./boot.sh", m.root)
	host.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := host.Start(); err != nil {
		m.t.Fatal(err)
	}
	m.host, m.pid = host, 0
	m.t.Cleanup(func() {
		_ = host.Process.Kill() // its systemd ends with it
		_ = host.Wait()
		m.cleanCgroup(host.Process.Pid)
	})
	for end := time.Now().Add(limit); m.pid == 0; time.Sleep(100 * time.Millisecond) {
		out, _ := exec.Command("pgrep", "-x", "-P", fmt.Sprint(m.host.Process.Pid), "systemd").Output()
		_, _ = fmt.Sscan(string(out), &m.pid)
		if time.Now().After(end) {
			m.t.Fatal("its systemd does not start")
		}
	}
}

// cleanCgroup removes what the machine's systemd made in its own.
func (m *machine) cleanCgroup(pid int) {
	script := fmt.Sprintf("for d in /sys/fs/cgroup/haven-packages-%[1]d /sys/fs/cgroup/*/haven-packages-%[1]d; do [ ! -d $d ] || find $d -depth -type d -exec rmdir {} +; done", pid)
	for end := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		out, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			m.t.Errorf("its cgroup is left: %v: %s", err, out)
			return
		}
	}
}

// powerOff shuts the machine down as its operator would.
func (m *machine) powerOff() {
	m.t.Helper()
	m.run("systemctl poweroff --no-block")
	ended := make(chan error, 1)
	go func() { ended <- m.host.Wait() }()
	select {
	case <-ended: //nolint:errcheck // A power-off ends the namespace with a signal.
		m.pid = 0
	case <-time.After(limit):
		m.t.Fatal("it does not shut down")
	}
}

// running reports whether the machine has a process. The first process of a namespace becomes
// a zombie only after all others have ended.
func (m *machine) running() bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// port names the machine's port on the site's bridge.
func (m *machine) port() string { return fmt.Sprint("port", m.pid) }

// storagePort names its port on the storage network, which only a site with Ceph has.
func (m *machine) storagePort() string { return fmt.Sprint("san", m.pid) }

// disconnect takes all of the machine's links down.
func (m *machine) disconnect() error {
	for _, port := range []string{m.port(), m.storagePort()} {
		if _, err := net.InterfaceByName(port); err != nil {
			continue
		}
		if out, err := exec.Command("ip", "link", "set", port, "down").CombinedOutput(); err != nil && m.running() {
			return fmt.Errorf("disconnect it: %w: %s", err, out)
		}
	}
	return nil
}

// cutPower kills all of the machine's processes, and returns when they are gone.
func (m *machine) cutPower() error {
	// Unacknowledged connections keep its network namespace alive, which would go on answering probes.
	if err := m.disconnect(); err != nil {
		return err
	}
	if err := m.host.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if !m.running() {
			return m.stopWatchdog()
		}
	}
	return errors.New("its processes do not end")
}
