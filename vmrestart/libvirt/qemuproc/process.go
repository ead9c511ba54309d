package qemuproc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Scanner finds VM processes in /proc. Reading a command line blocks if the process's memory is stuck.
// So scans run in their own goroutine, one at a time, and can block at most one thread.
type Scanner struct {
	root string
	slot chan struct{}
	last processTable // guarded by slot
}

// processTable is what a scan found.
type processTable struct {
	vms map[int]haven.VMID
	ids []haven.VMID // the same VMs, sorted and without duplicates
	// all holds the PIDs that were examined. It is nil if the scan was incomplete.
	all map[int]bool
}

// NewScanner returns a Scanner that reads the process table at root, normally /proc.
func NewScanner(root string) *Scanner { return &Scanner{root: root, slot: make(chan struct{}, 1)} }

// Scan returns the sorted, unique UUIDs of all VM processes, from a scan that begins after the call.
// With an error the list may be incomplete.
func (s *Scanner) Scan(ctx context.Context) ([]haven.VMID, error) {
	return s.runExclusive(ctx, func() ([]haven.VMID, error) {
		s.last.all = nil
		pids, err := listProcesses(s.root)
		if err != nil {
			return nil, err
		}
		found, err := vmProcesses(ctx, s.root, pids, s.last.vms)
		s.last = processTable{vms: found, ids: slices.Compact(slices.Sorted(maps.Values(found)))}
		if err != nil {
			return s.last.ids, err
		}
		if !slices.Contains(pids, 1) { // PID 1 always exists. If it is hidden, so are other processes.
			return s.last.ids, fmt.Errorf("read process table: %s hides processes from this one (hidepid); it needs CAP_SYS_PTRACE", s.root)
		}
		s.last.all = make(map[int]bool, len(pids))
		for _, pid := range pids {
			s.last.all[pid] = true
		}
		return s.last.ids, nil
	})
}

// Last returns the VM of each process that the latest scan found, by PID.
func (s *Scanner) Last(ctx context.Context) (map[int]haven.VMID, error) {
	var found map[int]haven.VMID
	if _, err := s.runExclusive(ctx, func() ([]haven.VMID, error) {
		found = maps.Clone(s.last.vms)
		return nil, nil
	}); err != nil {
		return nil, err
	}
	return found, nil
}

// Find scans, and returns the VM of each VM process, by PID. It returns when ctx ends, even if a process
// hangs in its storage. With an error, the result may be incomplete.
func (s *Scanner) Find(ctx context.Context) (map[int]haven.VMID, error) {
	_, incomplete := s.Scan(ctx)
	found, err := s.Last(ctx)
	if err != nil {
		return nil, err
	}
	return found, incomplete
}

var errChanged = errors.New("the set of VM processes changed during the scan")

// Unchanged reports whether the last scan found exactly these VMs, their processes still exist, and no
// new process is a VM. It examines only the new processes.
func (s *Scanner) Unchanged(ctx context.Context, ids []haven.VMID) bool {
	last, err := s.runExclusive(ctx, func() ([]haven.VMID, error) {
		pids, err := listProcesses(s.root)
		if err != nil || s.last.all == nil {
			return nil, errChanged
		}
		left := 0
		for _, pid := range pids {
			if s.last.vms[pid] != "" {
				left++
			}
		}
		begun, err := vmProcesses(ctx, s.root, slices.DeleteFunc(pids, func(pid int) bool { return s.last.all[pid] }), nil)
		if err != nil || len(begun) > 0 || left < len(s.last.vms) {
			return nil, errChanged
		}
		return s.last.ids, nil
	})
	return err == nil && slices.Equal(last, ids)
}

// runExclusive runs read while holding the slot. It returns when ctx ends, even if read is blocked.
func (s *Scanner) runExclusive(ctx context.Context, read func() ([]haven.VMID, error)) ([]haven.VMID, error) {
	type answer struct {
		ids []haven.VMID
		err error
	}
	select {
	case s.slot <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("read process table: an earlier read is stuck: %w", ctx.Err())
	}
	answers := make(chan answer, 1)
	go func() {
		ids, err := read()
		<-s.slot
		answers <- answer{ids, err}
	}()
	select {
	case a := <-answers:
		return a.ids, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("read process table: %w", ctx.Err())
	}
}

// listProcesses returns all PIDs. An empty list is an error.
func listProcesses(root string) ([]int, error) {
	dir, err := os.Open(root)
	if err != nil {
		return nil, fmt.Errorf("read process table: %w", err)
	}
	defer func() { _ = dir.Close() }()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return nil, fmt.Errorf("read process table: %w", err)
	}
	pids := make([]int, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	if len(pids) == 0 {
		return nil, fmt.Errorf("read process table: %s shows no process at all", root)
	}
	return pids, nil
}

// vmProcesses maps the PIDs of VM processes to their VMs. It skips a process that has vanished, and
// returns an error with the partial result if one cannot be read. An exiting process keeps the VM that
// it has in before.
func vmProcesses(ctx context.Context, root string, pids []int, before map[int]haven.VMID) (found map[int]haven.VMID, incomplete error) {
	found = map[int]haven.VMID{}
	if len(pids) == 0 {
		return found, nil
	}
	buf := make([]byte, CmdlineBufferSize)
	for _, pid := range pids {
		dir := filepath.Join(root, strconv.Itoa(pid))
		id, err := VMOf(dir, buf)
		for n := 0; mayBeVM(err) && before[pid] == "" && n < maxRereads; n++ {
			sleep.For(ctx, firstRereadDelay<<n)
			id, err = VMOf(dir, buf)
		}
		if ending := (*endingError)(nil); errors.As(err, &ending) {
			if id = before[pid]; id != "" || !mayBeVM(err) {
				err = nil
			}
		}
		switch {
		case err != nil && !vanished(err):
			incomplete = fmt.Errorf("read process table: %w", err)
		case id != "":
			found[pid] = id
		}
	}
	return found, incomplete
}

// endingError is returned for an exiting process that has released its memory, and so has no command
// line, but is still blocked. A killed QEMU waits like this for its pending writes (aio='native')
// while the storage hangs.
type endingError struct{ name string }

func (e *endingError) Error() string {
	return fmt.Sprintf("a %s process is exiting but blocked on I/O; it may belong to a VM", e.name)
}

// mayBeVM reports whether err is about an exiting process that is named like an emulator, rather than
// a tool such as qemu-img.
func mayBeVM(err error) bool {
	var e *endingError
	return errors.As(err, &e) && slices.ContainsFunc([]string{"qemu-system-", "qemu-kvm", "kvm", "qemu:"}, func(name string) bool {
		return strings.HasPrefix(e.name, name)
	})
}

// A process briefly has no command line when it starts, and when it exits normally. It is then read
// again after delays that double, because this can take a while on a busy host.
const (
	maxRereads       = 5
	firstRereadDelay = 2 * time.Millisecond
)

// VMOf returns the UUID on a process's command line, or "". If the main thread is dead, it examines
// the others: a killed QEMU may still have a thread in the kernel with a write in flight. Kernel
// threads and zombies have no command line either.
func VMOf(dir string, buf []byte) (haven.VMID, error) {
	first, err := readThread(dir, buf)
	if err != nil || first.state != threadDead {
		return first.vm, errors.Join(err, first.ending(first.name))
	}
	// The link count of this directory is the number of threads plus two.
	var task syscall.Stat_t
	if err := syscall.Stat(filepath.Join(dir, "task"), &task); err == nil && task.Nlink == 3 {
		return "", nil
	}
	threads, err := os.ReadDir(filepath.Join(dir, "task"))
	if err != nil {
		return "", err
	}
	for _, e := range threads {
		t, err := readThread(filepath.Join(dir, "task", e.Name()), buf)
		if err != nil && vanished(err) {
			continue
		}
		if err := errors.Join(err, t.ending(first.name)); err != nil || t.vm != "" {
			return t.vm, err
		}
	}
	return "", nil
}

// Exited reports whether no thread of the VM process in dir can execute any more. The kernel may take
// seconds longer to free its memory, and to complete writes that are in flight.
func Exited(dir string, buf []byte) bool {
	id, err := VMOf(dir, buf)
	_, ending := errors.AsType[*endingError](err)
	return id == "" && (err == nil || ending || vanished(err))
}

// thread is the information in /proc about one thread.
type thread struct {
	vm    haven.VMID // on the command line, which all threads of a process share
	state threadState
	name  string // the kernel's name, at most 15 characters; read only when needed
}

type threadState int

const (
	threadLives threadState = iota
	threadEnds              // exiting: it has released its memory, but is still blocked
	threadDead              // other threads of its process may still run
)

// ending returns an endingError with the process's name if the thread is exiting, and otherwise nil.
func (t thread) ending(process string) error {
	if t.state != threadEnds {
		return nil
	}
	return &endingError{process}
}

func readThread(dir string, buf []byte) (thread, error) {
	line, err := readLine(filepath.Join(dir, "cmdline"), buf)
	if err != nil || len(line) > 0 {
		return thread{vm: uuidArgument(line)}, err
	}
	stat, err := readLine(filepath.Join(dir, "stat"), buf)
	if err != nil {
		return thread{}, err
	}
	// PID (NAME) STATE and numbers, of which the sixth has flags: proc_pid_stat(5). A
	// name may have any characters.
	_, rest, _ := strings.Cut(string(stat), " (")
	end := strings.LastIndexByte(rest, ')')
	fields := strings.Fields(rest[end+1:])
	if end < 0 || len(fields) < 7 {
		return thread{}, fmt.Errorf("%s/stat is not understood: %q", dir, stat)
	}
	t := thread{name: rest[:end]}
	flags, err := strconv.ParseUint(fields[6], 10, 32)
	switch {
	case err != nil:
		return thread{}, fmt.Errorf("%s/stat: flags: %w", dir, err)
	case flags&kernelThread != 0:
	case fields[0] == "Z", fields[0] == "X":
		t.state = threadDead
	default:
		t.state = threadEnds
	}
	return t, nil
}

// kernelThread is PF_KTHREAD of Linux.
const kernelThread = 0x00200000

// CmdlineBufferSize is a buffer size that holds the command line of a VM with a few hundred devices.
const CmdlineBufferSize = 64 << 10

// readLine reads a file into buf, which it grows if necessary. Scans read hundreds of command lines,
// and os.ReadFile would take four times as long: it starts with a small buffer, and each read accesses
// the process's memory again.
func readLine(path string, buf []byte) ([]byte, error) {
	fd, err := ignoringEINTR(func() (int, error) { return syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0) })
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.Close(fd) }()
	for n := 0; ; {
		if n == len(buf) {
			buf = append(buf, make([]byte, len(buf))...)
		}
		m, err := ignoringEINTR(func() (int, error) { return syscall.Read(fd, buf[n:]) })
		if err != nil {
			return nil, &fs.PathError{Op: "read", Path: path, Err: err}
		}
		if m == 0 {
			return buf[:n], nil
		}
		n += m
	}
}

func ignoringEINTR(f func() (int, error)) (int, error) {
	for {
		if n, err := f(); !errors.Is(err, syscall.EINTR) {
			return n, err
		}
	}
}

// uuidArgument returns the argument after -uuid in a NUL-separated command line. It accepts any
// program, because a false match only holds back a start.
func uuidArgument(line []byte) haven.VMID {
	var arg []byte
	for more := true; more; {
		isUUID := string(arg) == "-uuid" || string(arg) == "--uuid"
		arg, line, more = bytes.Cut(line, []byte{0})
		if !isUUID {
			continue
		}
		if id, err := haven.ParseVMID(string(arg)); err == nil {
			return id
		}
	}
	return ""
}

// vanished reports whether an error means that the process no longer exists.
func vanished(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
}
