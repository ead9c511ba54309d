package fdhold

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

type failingStore struct{}

func (failingStore) Add(int) error { return errors.New("store is full") }
func (failingStore) Clear() error  { return nil }

func serve(t *testing.T, store Store) Client {
	t.Helper()
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- NewServer(store).Serve(l) }()
	t.Cleanup(func() {
		if err := errors.Join(l.Close(), <-ended); err != nil {
			t.Error(err)
		}
	})
	return Client(path)
}

// pipe returns the write end as the file to hold, and a function that reports whether any process
// still has it open.
func pipe(t *testing.T) (fd int, open func() bool) {
	t.Helper()
	var ends [2]int
	if err := syscall.Pipe2(ends[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeFile(ends[0]) })
	return ends[1], func() bool {
		_, err := syscall.Read(ends[0], make([]byte, 1))
		return errors.Is(err, syscall.EAGAIN)
	}
}

func TestHoldTakeRelease(t *testing.T) {
	c := serve(t, nil)
	if _, err := c.Take(); !errors.Is(err, ErrEmpty) {
		t.Fatalf("take before hold: %v", err)
	}
	fd, open := pipe(t)
	if err := errors.Join(c.Hold(fd), c.Hold(fd)); err != nil {
		t.Fatal(err)
	}
	other, _ := pipe(t)
	defer closeFile(other)
	if err := c.Hold(other); err == nil {
		t.Error("a second file replaced the first")
	}
	taken, err := c.Take()
	if err != nil || !sameFile(taken, fd) {
		t.Fatalf("take: %d, %v", taken, err)
	}
	closeFile(taken)
	if closeFile(fd); !open() {
		t.Error("the file was closed with the client's copies")
	}
	if err := errors.Join(c.Release(), c.Release()); err != nil || open() {
		t.Errorf("release: %v, still open: %v", err, open())
	}
}

// A file that would be closed by the server's death is not reported as held.
func TestStoreRefuses(t *testing.T) {
	c := serve(t, failingStore{})
	fd, open := pipe(t)
	err := c.Hold(fd)
	if closeFile(fd); err == nil || !strings.Contains(err.Error(), "store is full") || Unreachable(err) || open() {
		t.Errorf("hold: %v, still open: %v", err, open())
	}
}

func TestNoServer(t *testing.T) {
	if err := Client(filepath.Join(t.TempDir(), "s")).Release(); !Unreachable(err) {
		t.Error(err)
	}
	if err := RunService(func(string) string { return "" }, make(chan os.Signal), io.Discard); err == nil {
		t.Error("it runs without a socket")
	}
}
