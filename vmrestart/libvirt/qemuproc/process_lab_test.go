//go:build lab

package qemuproc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/labfs"
)

// These arguments make this program a child of TestKilledProcessWithPendingWritesIsPresent: the VM's process, or the
// storage.
const (
	writer  = "write-and-wait"
	storage = "labfs"
)

var _ = func() bool {
	switch {
	case len(os.Args) > 2 && os.Args[1] == writer:
		fmt.Fprintln(os.Stderr, writeAndWait(os.Args[2]))
		os.Exit(1)
	case len(os.Args) == 5 && os.Args[1] == storage:
		if err := labfs.Serve(labfs.Options{Export: os.Args[2], Mount: os.Args[3], Control: os.Args[4]}); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	return false
}()

// iocb is the kernel's, of linux/aio_abi.h on little-endian machines.
type iocb struct {
	_, _       uint64 // data, key and flags
	opcode     uint16
	_          int16 // priority
	file       uint32
	buf, bytes uint64
	_, _, _    uint64 // offset, reserved, flags and event queue
}

// writeAndWait submits a write to the kernel, as QEMU does with aio='native', and then sleeps.
func writeAndWait(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var queue uint64
	if _, _, errno := syscall.Syscall(syscall.SYS_IO_SETUP, 8, uintptr(unsafe.Pointer(&queue)), 0); errno != 0 {
		return fmt.Errorf("io_setup: %w", errno)
	}
	buf := blockio.Buffer(4096)
	one := &iocb{opcode: 1, file: uint32(f.Fd()), buf: uint64(uintptr(unsafe.Pointer(&buf[0]))), bytes: 4096}
	fmt.Println("up")
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		return err
	}
	if _, _, errno := syscall.Syscall(syscall.SYS_IO_SUBMIT, uintptr(queue), 1, uintptr(unsafe.Pointer(&one))); errno != 0 {
		return fmt.Errorf("io_submit: %w", errno)
	}
	fmt.Println("under way")
	time.Sleep(time.Hour)
	return nil
}

// P1: a VM's process was killed while its storage hangs. It has no command line any
// more, and its write may still reach the disk.
func TestKilledProcessWithPendingWritesIsPresent(t *testing.T) {
	run := func(name string, args ...string) string {
		t.Helper()
		out, err := exec.Command(name, args...).CombinedOutput() //nolint:noctx // also what cleans up
		if err != nil {
			t.Fatalf("%s %v: %v, %s", name, args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	dir := t.TempDir()
	export, mount, socket := filepath.Join(dir, "export"), filepath.Join(dir, "mount"), filepath.Join(dir, "s")
	err := errors.Join(os.Mkdir(export, 0o700), os.Mkdir(mount, 0o700), os.WriteFile(filepath.Join(export, "disk"), make([]byte, 1<<20), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	server := exec.Command(os.Args[0], storage, export, mount, socket) //nolint:noctx // it outlives the test's context
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Unmount(mount, syscall.MNT_DETACH)
		_ = server.Process.Kill()
		_ = server.Wait()
	})

	set := func(m labfs.Mode) error { return labfs.Control(socket).Set(t.Context(), m) }
	must.Eventually(t, 20*time.Second, "the storage answers", func() bool { return set(labfs.OK) == nil })
	disk := run("losetup", "--find", "--show", "--direct-io=on", filepath.Join(mount, "disk"))
	t.Cleanup(func() { run("losetup", "--detach", disk) })

	id := haven.VMID(fmt.Sprintf("deadbeef-3333-4333-8444-%012d", os.Getpid()))
	cmd := exec.Command(os.Args[0], writer, disk, "-uuid", string(id))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	if err := set(labfs.Hang); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = set(labfs.OK); _ = cmd.Wait() }()
	if _, err := in.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	s := NewScanner("/proc")
	present := func() bool {
		t.Helper()
		ids, err := s.Scan(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(ids, id)
	}
	if !present() {
		t.Fatal("the process is not found while it runs")
	}
	_ = cmd.Process.Kill()
	line := filepath.Join("/proc", fmt.Sprint(cmd.Process.Pid), "cmdline")
	must.Eventually(t, 20*time.Second, "the command line is empty", func() bool {
		text, err := os.ReadFile(line)
		if errors.Is(err, fs.ErrNotExist) {
			t.Fatal("the process ended: it has no write under way")
		}
		return len(text) == 0
	})
	for range 10 {
		if !present() {
			t.Fatal("P1: a process with a write under way is taken for gone")
		}
		time.Sleep(20 * time.Millisecond)
	}
	if err := set(labfs.OK); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if present() {
		t.Error("it is still there after its end")
	}
}
