package libvirt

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

// scanner finds VM processes in the process table. Reading a process's command
// line can hang as its memory hangs, so scans run in a goroutine of their own,
// one at a time: a stuck one costs one thread, however often it is asked for.
type scanner struct {
	root string
	slot chan struct{}
	last processTable // whoever has the slot has it
}

// processTable is what a scan found.
type processTable struct {
	vms map[int]haven.VMID
	ids []haven.VMID // the same, sorted, each once
	// all are the processes that were looked into; nil when some could not be.
	all map[int]bool
}

func newScanner(root string) *scanner { return &scanner{root: root, slot: make(chan struct{}, 1)} }

// scan returns the UUIDs of all VM processes, sorted, each once. The scan began
// after the call did. An error means that the list may miss some.
func (s *scanner) scan(ctx context.Context) ([]haven.VMID, error) {
	return s.inTurn(ctx, func() ([]haven.VMID, error) {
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
		if !slices.Contains(pids, 1) { // There is always a first one. Who does not see it does not see all others.
			return s.last.ids, fmt.Errorf("read process table: %s hides processes from this one (hidepid); it needs CAP_SYS_PTRACE", s.root)
		}
		s.last.all = make(map[int]bool, len(pids))
		for _, pid := range pids {
			s.last.all[pid] = true
		}
		return s.last.ids, nil
	})
}

var errChanged = errors.New("the set of VM processes changed during the scan")

// still says whether the last scan found these VMs, their processes are there, and none of
// those that began since is a VM's. Only they are looked into.
func (s *scanner) still(ctx context.Context, ids []haven.VMID) bool {
	last, err := s.inTurn(ctx, func() ([]haven.VMID, error) {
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

// inTurn reads when nobody else does, and returns when the context ends at the latest.
func (s *scanner) inTurn(ctx context.Context, read func() ([]haven.VMID, error)) ([]haven.VMID, error) {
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

// listProcesses returns the numbers of all processes, of which there is one at least.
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

// vmProcesses finds out which of some processes is of which VM. A process that
// ends meanwhile is not there; one that cannot be looked into makes the table incomplete.
// One that is ending is of the VM that it was of before.
func vmProcesses(ctx context.Context, root string, pids []int, before map[int]haven.VMID) (found map[int]haven.VMID, blind error) {
	found = map[int]haven.VMID{}
	if len(pids) == 0 {
		return found, nil
	}
	buf := make([]byte, commandLine)
	for _, pid := range pids {
		dir := filepath.Join(root, strconv.Itoa(pid))
		id, err := vmOf(dir, buf)
		for n := 0; mayBeVM(err) && before[pid] == "" && n < looksAgain; n++ {
			sleep.For(ctx, lookAgainAfter<<n)
			id, err = vmOf(dir, buf)
		}
		if ending := (*endingError)(nil); errors.As(err, &ending) {
			if id = before[pid]; id != "" || !mayBeVM(err) {
				err = nil
			}
		}
		switch {
		case err != nil && !vanished(err):
			blind = fmt.Errorf("read process table: %w", err)
		case id != "":
			found[pid] = id
		}
	}
	return found, blind
}

// endingError is returned for a process that gave up its memory, its command line with
// it, and still waits for something: a killed QEMU does so for writes that it handed to
// the kernel (aio='native'), for as long as the storage hangs.
type endingError struct{ name string }

func (e *endingError) Error() string {
	return fmt.Sprintf("a %s process is exiting but blocked on I/O; it may belong to a VM", e.name)
}

// mayBeVM says whether err is that of an ending process which has the name of an emulator,
// not of another of QEMU's programs.
func mayBeVM(err error) bool {
	var e *endingError
	return errors.As(err, &e) && slices.ContainsFunc([]string{"qemu-system-", "qemu-kvm", "kvm", "qemu:"}, func(name string) bool {
		return strings.HasPrefix(e.name, name)
	})
}

// A process that has just begun has no command line for a moment, and one that ends in
// good order has none for a little longer. Such a one is looked at again, after pauses that
// double: on a busy host a moment is long.
const (
	looksAgain     = 5
	lookAgainAfter = 2 * time.Millisecond
)

// vmOf returns the UUID on the command line of a process, or "". A killed QEMU
// whose first thread is gone has an empty command line while another of its
// threads may still sit in the kernel with a write in flight; such a process is
// looked at thread by thread. Kernel threads and zombies have none either.
func vmOf(dir string, buf []byte) (haven.VMID, error) {
	first, err := readThread(dir, buf)
	if err != nil || first.state != threadDead {
		return first.vm, errors.Join(err, first.ending(first.name))
	}
	// Linux counts the threads in the links of this directory, above the usual two.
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

// thread is what the process table says of one.
type thread struct {
	vm    haven.VMID // on the command line, which all threads of a process share
	state threadState
	name  string // as the kernel has it, at most 15 characters; empty if there was no need to know
}

type threadState int

const (
	threadLives threadState = iota
	threadEnds              // without memory already; it still waits for something
	threadDead              // others of its process may live
)

// ending is the error for a thread that ends, in a process of this name.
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

// commandLine is room for the command line of a VM with some hundred devices.
const commandLine = 64 << 10

// readLine reads a file into buf, or into more if that is too small. A process table
// has hundreds of them and is read all the time: os.ReadFile takes four times as long,
// because it begins with little room and looks at the memory of the process again for
// each piece.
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

// uuidArgument finds the argument after -uuid in a command line of arguments
// that end with NUL. Any program with such an argument counts: a wrong yes only
// holds a start back.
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

// vanished says whether a process was gone before it was read.
func vanished(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
}
