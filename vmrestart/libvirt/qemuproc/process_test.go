package qemuproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// headless reports whether this is the child of TestHeadlessProcessIsFound. That process must lock its main goroutine to
// the first thread, which works only during the initialisation of variables.
var headless = func() bool {
	if len(os.Args) < 2 || os.Args[1] != "headless" {
		return false
	}
	runtime.LockOSThread()
	return true
}()

// TestMain simulates, in the headless child, a VM process whose first thread has exited while another still runs. A
// killed QEMU with a write stuck in the kernel looks like that.
func TestMain(m *testing.M) {
	if headless {
		go func() {
			for {
				time.Sleep(time.Hour)
			}
		}()
		fmt.Println("up")
		_, _, _ = syscall.RawSyscall(syscall.SYS_EXIT, 0, 0, 0)
	}
	os.Exit(m.Run())
}

func scanned(root string) ([]haven.VMID, error) {
	return NewScanner(root).Scan(context.Background())
}

func TestScanFindsVMsByTheirUUIDArgument(t *testing.T) {
	a, b := libvirttest.VMNumber(1), libvirttest.VMNumber(2)
	tests := []struct {
		name    string
		cmdline string
		want    haven.VMID
	}{
		{"qemu", "/usr/bin/qemu-system-x86_64\x00-name\x00guest=x\x00-uuid\x00" + string(a) + "\x00", a},
		{"upper case", "qemu-kvm\x00-uuid\x00" + strings.ToUpper(string(b)) + "\x00", b},
		{"two dashes", "qemu\x00--uuid\x00" + string(b) + "\x00-S\x00", b},
		{"no value", "qemu\x00-uuid\x00", ""},
		{"not a UUID", "qemu\x00-uuid\x00hello\x00", ""},
		{"a second one counts", "qemu\x00-uuid\x00hello\x00-uuid\x00" + string(a), a},
		{"inside an argument", "grep\x00-uuid " + string(a) + "\x00", ""},
		{"nothing", "", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			root := t.TempDir()
			libvirttest.AddProcess(t, root, 1, "init\x00")
			libvirttest.AddProcess(t, root, 44, tt.cmdline)
			var want []haven.VMID
			if tt.want != "" {
				want = []haven.VMID{tt.want}
			}
			if got, err := scanned(root); err != nil || !slices.Equal(got, want) {
				t.Errorf("Scan() = %v, %v, want %v", got, err, want)
			}
		})
	}
	t.Run("sorted, each once", func(t *testing.T) {
		got, err := scanned(libvirttest.FakeProc(t, b, a, b))
		if err != nil || !slices.Equal(got, []haven.VMID{a, b}) {
			t.Errorf("Scan() = %v, %v", got, err)
		}
	})
	// P5: hidepid hides other users' processes from an unprivileged reader.
	t.Run("some are hidden", func(t *testing.T) {
		root := libvirttest.FakeProc(t, a)
		if err := os.RemoveAll(filepath.Join(root, "1")); err != nil {
			t.Fatal(err)
		}
		if got, err := scanned(root); err == nil || !slices.Equal(got, []haven.VMID{a}) {
			t.Errorf("Scan() = %v, %v, want the one that is seen and an error", got, err)
		}
	})
	t.Run("one that cannot be read", func(t *testing.T) {
		root := libvirttest.FakeProc(t, a)
		libvirttest.AddProcess(t, root, 200, "")
		if err := errors.Join(os.Remove(filepath.Join(root, "200", "cmdline")), os.Mkdir(filepath.Join(root, "200", "cmdline"), 0o755)); err != nil {
			t.Fatal(err)
		}
		if got, err := scanned(root); err == nil || !slices.Equal(got, []haven.VMID{a}) {
			t.Errorf("Scan() = %v, %v, want the other one and an error", got, err)
		}
	})
}

// P1: a killed VM process that has released its memory may still have writes in flight. A scanner that saw it earlier
// knows its VM; a new scanner cannot know.
func TestExitingProcessStillCountsAsPresent(t *testing.T) {
	a := libvirttest.VMNumber(1)
	end := func(t *testing.T, root, stat string) {
		for _, d := range []string{"100", "100/task/100"} {
			err := errors.Join(os.WriteFile(filepath.Join(root, d, "cmdline"), nil, 0o644), os.WriteFile(filepath.Join(root, d, "stat"), []byte(stat), 0o644))
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, tt := range []struct {
		name, stat       string
		present, unknown bool // for a scanner that saw it earlier, and for a new one
	}{
		{"waits for its writes", "100 (qemu-system-x86) D 1 100 100 0 -1 4196100 0 0", true, true},
		{"frees its memory", "100 (qemu-kvm) R 1 100 100 0 -1 4196100 0 0", true, true},
		{"ended", "100 (qemu-system-x86) Z 1 100 100 0 -1 4196100 0 0", false, false},
		{"another program", "100 (cp (1)) D 1 100 100 0 -1 4196100 0 0", true, false},
		{"a kernel thread", "100 (kworker/0:1) I 2 0 0 0 -1 69238880 0 0", false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := libvirttest.FakeProc(t, a)
			s := NewScanner(root)
			if ids, err := s.Scan(t.Context()); err != nil || !slices.Equal(ids, []haven.VMID{a}) {
				t.Fatalf("Scan() = %v, %v", ids, err)
			}
			end(t, root, tt.stat)
			for range 2 { // the result is stable
				if ids, err := s.Scan(t.Context()); err != nil || slices.Contains(ids, a) != tt.present {
					t.Errorf("P1: Scan() = %v, %v, want present: %t", ids, err, tt.present)
				}
			}
			if ids, err := scanned(root); (err != nil) != tt.unknown || len(ids) != 0 {
				t.Errorf("P5: a new scanner: %v, %v, want an error: %t", ids, err, tt.unknown)
			}
		})
	}
}

// P1: a killed VM process is not gone while one of its threads remains. This
// looks at a real process in the real process table.
func TestHeadlessProcessIsFound(t *testing.T) {
	id := haven.VMID("deadbeef-2222-4333-8444-555555555555")
	cmd := exec.Command(os.Args[0], "headless", "-uuid", string(id))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	dir := fmt.Sprintf("/proc/%d", cmd.Process.Pid)
	for line := []byte("x"); len(line) > 0; {
		if line, err = os.ReadFile(filepath.Join(dir, "cmdline")); err != nil {
			t.Fatal(err)
		}
		runtime.Gosched()
	}
	ids, err := NewScanner("/proc").Scan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := slices.BinarySearch(ids, id); !ok {
		t.Errorf("Scan() = %v, want %s among them", ids, id)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if ids, err := NewScanner("/proc").Scan(t.Context()); err != nil || slices.Contains(ids, id) {
		t.Errorf("after its end Scan() = %v, %v", ids, err)
	}
}

// FuzzCommandLine: a process is a VM's only when its command line names that VM.
func FuzzCommandLine(f *testing.F) {
	f.Add([]byte("/usr/bin/qemu-system-x86_64\x00-name\x00guest=a\x00-uuid\x0000000000-0000-4000-8000-000000000001\x00"))
	f.Add([]byte("-uuid\x00-uuid\x00"))
	f.Fuzz(func(t *testing.T, line []byte) {
		id := uuidArgument(line)
		if id == "" {
			return
		}
		if again, err := haven.ParseVMID(string(id)); err != nil || again != id {
			t.Fatalf("%q is no VM: %v", id, err)
		}
	})
}
