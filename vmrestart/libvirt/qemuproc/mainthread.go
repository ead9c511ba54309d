package qemuproc

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strconv"
)

// MainThread is the state of the thread that runs QEMU's event loop, and so answers its monitor.
type MainThread struct {
	// Stopped is set if a signal or a debugger has stopped it.
	Stopped bool
	// Sleeps counts how often it has gone to sleep. It stays the same while the thread is idle, blocked or spinning.
	Sleeps uint64
}

// ReadMainThread reads the state of a process's main thread from the process table at root. It does not touch the
// process's memory, so it does not block.
func ReadMainThread(root string, pid int) (MainThread, error) {
	path := filepath.Join(root, strconv.Itoa(pid), "status")
	var buf [4096]byte
	status, err := readLine(path, buf[:])
	if err != nil {
		return MainThread{}, err
	}
	state := statusField(status, "State")
	sleeps, err := strconv.ParseUint(string(statusField(status, "voluntary_ctxt_switches")), 10, 64)
	if err != nil || len(state) == 0 {
		return MainThread{}, fmt.Errorf("%s is not understood", path)
	}
	return MainThread{Stopped: state[0] == 'T' || state[0] == 't', Sleeps: sleeps}, nil
}

// statusField returns a value of proc_pid_status(5), or nothing.
func statusField(status []byte, name string) []byte {
	_, rest, _ := bytes.Cut(status, []byte("\n"+name+":"))
	value, _, _ := bytes.Cut(rest, []byte("\n"))
	return bytes.TrimSpace(value)
}
