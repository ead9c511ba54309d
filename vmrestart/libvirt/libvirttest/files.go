package libvirttest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven"
)

// kernelThread is PF_KTHREAD of Linux.
const kernelThread = 0x00200000

// FakeProc makes a process table with init and a QEMU for each VM, from PID 100 on. It returns its root.
func FakeProc(t *testing.T, ids ...haven.VMID) string {
	t.Helper()
	root := t.TempDir()
	AddProcess(t, root, 1, "/sbin/init\x00")
	for i, id := range ids {
		AddProcess(t, root, 100+i, "/usr/bin/qemu-system-x86_64\x00-name\x00x\x00-uuid\x00"+string(id)+"\x00-m\x0016\x00")
	}
	return root
}

// AddProcess adds a process to the table at root.
func AddProcess(t *testing.T, root string, pid int, cmdline string) {
	t.Helper()
	dir := filepath.Join(root, fmt.Sprint(pid))
	if err := os.MkdirAll(filepath.Join(dir, "task", fmt.Sprint(pid)), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{dir, filepath.Join(dir, "task", fmt.Sprint(pid))} {
		// Without a command line it is a kernel thread.
		stat := fmt.Sprintf("%d (some (thing)) I 2 0 0 0 -1 %d 0 0", pid, kernelThread)
		err := errors.Join(os.WriteFile(filepath.Join(d, "cmdline"), []byte(cmdline), 0o644), os.WriteFile(filepath.Join(d, "stat"), []byte(stat), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
}

// WriteTree writes files below a new directory, and returns that directory.
func WriteTree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}
