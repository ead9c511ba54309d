package system

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// dialEnv has the test program, started as another user, connect to a socket.
const dialEnv = "HAVEN_TEST_DIAL"

// The peer's credentials from the kernel decide who may connect, whatever the mode of the socket file is.
func TestLocalSocketAdmitsOnlyItsOwner(t *testing.T) {
	if path := os.Getenv(dialEnv); path != "" {
		conn, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		if n, err := conn.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
			t.Errorf("the connection was not closed: %d, %v", n, err)
		}
		return
	}
	dir, err := os.MkdirTemp("", "local") // t.TempDir is closed to others
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	path := filepath.Join(dir, "s")
	l, err := listenLocal(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	accepted := make(chan net.Conn, 4)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				close(accepted)
				return
			}
			accepted <- conn
		}
	}()
	if os.Geteuid() == 0 {
		program, err := os.ReadFile("/proc/self/exe")
		if err != nil {
			t.Fatal(err)
		}
		for name, mode := range map[string]os.FileMode{dir: 0o755, path: 0o777} {
			if err := os.Chmod(name, mode); err != nil {
				t.Fatal(err)
			}
		}
		self := filepath.Join(dir, "dial")
		if err := os.WriteFile(self, program, 0o755); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(self, "-test.run=^TestLocalSocketAdmitsOnlyItsOwner$")
		cmd.Dir, cmd.Env = dir, []string{dialEnv + "=" + path}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("another user: %v: %s", err, out)
		}
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if first, ok := <-accepted; !ok {
		t.Error("the owner was not accepted")
	} else {
		_ = first.Close()
	}
	if len(accepted) > 0 {
		t.Error("two connections were accepted")
	}
}

// Only the owner can use the socket. A stale socket is replaced, but no other file is ever removed.
func TestLocalSocketReplacesOnlyAStaleSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run", "havend.sock")
	l, err := listenLocal(path)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Lstat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != 0o600 {
		t.Errorf("the socket has mode %o", got)
	}
	l.(ownersOnly).Listener.(*net.UnixListener).SetUnlinkOnClose(false) // as after a kill
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := listenLocal(path)
	if err != nil {
		t.Fatalf("with a socket left behind: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listenLocal(path); err == nil {
		t.Error("a file was replaced by the socket")
	}
	if data, err := os.ReadFile(path); err != nil || string(data) != "precious" {
		t.Errorf("the file is now %q, %v", data, err)
	}
}
