//go:build lab

package fdhold

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestMain is also the service's program.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "hold-watchdog" {
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, syscall.SIGTERM)
		if err := RunService(os.Getenv, stop, os.Stderr); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// manager is a real systemd, run as a user instance in namespaces and a cgroup of its own.
type manager struct {
	t   *testing.T
	pid int
}

func startManager(t *testing.T, dir string, edit *strings.Replacer) manager {
	t.Helper()
	units := map[string]string{"default.target": "[Unit]\nWants=haven-watchdog.socket\n"}
	for _, name := range []string{"haven-watchdog.socket", "haven-watchdog.service"} {
		text, err := os.ReadFile("../../../packaging/" + name)
		if err != nil {
			t.Fatal(err)
		}
		units[name] = edit.Replace(string(text))
	}
	for name, text := range units {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const script = `set -e
mount -t tmpfs tmpfs /run; mkdir -p /run/systemd/system /run/user
mount -t tmpfs tmpfs /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup
/lib/systemd/systemd --user --log-target=console & wait`
	cmd := exec.Command("unshare", "--cgroup", "--mount", "--net", "--mount-proc", "sh", "-c", script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "XDG_RUNTIME_DIR=/run/user", "SYSTEMD_UNIT_PATH=" + dir}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, UseCgroupFD: true, CgroupFD: newCgroup(t)}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	must.Eventually(t, time.Minute, "systemd listens", func() bool { _, err := os.Stat(filepath.Join(dir, "s")); return err == nil })
	m := manager{t, cmd.Process.Pid}
	m.await("haven-watchdog.socket", "ActiveState", "active")
	return m
}

func newCgroup(t *testing.T) (fd int) {
	t.Helper()
	mounts, err := exec.Command("findmnt", "-n", "-f", "-t", "cgroup2", "-o", "TARGET").Output()
	if err != nil {
		t.Fatalf("find cgroup2: %v", err)
	}
	dir, err := os.MkdirTemp(strings.TrimSpace(string(mounts)), "haven-fdhold-")
	if err == nil {
		fd, err = syscall.Open(dir, syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		closeFile(fd)
		must.Eventually(t, time.Minute, "the cgroup is removed", func() bool { return exec.Command("find", dir, "-depth", "-type", "d", "-delete").Run() == nil })
	})
	return fd
}

func (m manager) ctl(args ...string) (string, error) {
	enter := []string{fmt.Sprintf("--mount=/proc/%d/ns/mnt", m.pid), fmt.Sprintf("--pid=/proc/%d/ns/pid", m.pid), "systemctl", "--user"}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "XDG_RUNTIME_DIR=/run/user"}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (m manager) await(unit, property, want string) {
	m.t.Helper()
	must.Eventually(m.t, time.Minute, unit+" has "+property+"="+want, func() bool {
		got, _ := m.ctl("show", "--value", "-p", property, unit)
		return got == want
	})
}

// The shipped units keep a file open through everything but Release.
func TestLabSystemd(t *testing.T) {
	const service = "haven-watchdog.service"
	for _, slots := range []string{"1", "0"} {
		t.Run("store of "+slots, func(t *testing.T) {
			dir := t.TempDir()
			self, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			c := Client(filepath.Join(dir, "s"))
			m := startManager(t, dir, strings.NewReplacer("/usr/sbin/havend", self, WatchdogSocket, string(c), "StoreMax=1", "StoreMax="+slots))
			if out, err := m.ctl("start", service); err != nil {
				t.Fatal(out, err)
			}
			empty := func() bool { _, err := c.Take(); return errors.Is(err, ErrEmpty) }
			must.Eventually(t, time.Minute, "the service answers", empty)
			fd, open := pipe(t)
			err = c.Hold(fd)
			closeFile(fd)
			if slots == "0" {
				if err == nil || !strings.Contains(err.Error(), "did not store") {
					t.Errorf("hold without a store: %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, args := range [][]string{{"stop", service}, {"restart", service}, {"kill", service}, {"daemon-reexec"}, {"kill", "-s", "KILL", service}} {
				out, err := m.ctl(args...)
				t.Log(args, out, err)
				m.await("haven-watchdog.socket", "ActiveState", "active")
			}
			m.await(service, "NRestarts", "1")
			must.Eventually(t, time.Minute, "the restarted service has the file", func() bool {
				taken, err := c.Take()
				closeFile(taken)
				return err == nil
			})
			if !open() {
				t.Fatal("the file was closed")
			}
			if err := c.Release(); err != nil {
				t.Fatal(err)
			}
			must.Eventually(t, time.Minute, "the file is closed", func() bool { return !open() })
			if out, err := m.ctl("kill", service); err != nil {
				t.Fatal(out, err)
			}
			m.await(service, "ActiveState", "inactive")
		})
	}
}
