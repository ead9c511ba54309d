package libvirt

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// lifecycleLine matches the lines that libvirt writes to a domain's log when it starts and stops it.
var lifecycleLine = regexp.MustCompile(`(?m)^[0-9-]+ [0-9:.+]+: (?:starting up|shutting down, reason=(.*))`)

// logTail is how much of the end of a log is searched. QEMU writes little after it was told to stop.
const logTail = 2048

// savedLogTail is how much is searched for a save. Each failed resume since has logged QEMU's whole command line.
const savedLogTail = 1 << 20

// signalLine matches what QEMU logs when a signal ends it: the signal, and the sender's pid and program.
var signalLine = regexp.MustCompile(`(?m): terminating on signal (\d+)(?: from pid (\d+) \((.*)\))?$`)

// unknownSender replaces the program if the sender has exited, or if SELinux or AppArmor hides it from QEMU.
const unknownSender = "<unknown process>"

// stopReasonFromLog corrects why a VM is shut off, from its log. A restart of libvirt erases the
// reason, and the VM would then count as crashed. And libvirt reports a clean shutdown when
// another program, such as earlyoom, has terminated QEMU.
func (c *Client) stopReasonFromLog(vm *haven.VMInfo) {
	if !stopReasonNeedsLog(vm) {
		return
	}
	erased := vm.Reason == ""
	reason, log := c.lastRun(vm.Name)
	if reason == "shutdown" {
		vm.Signal = c.foreignSignal(log, erased)
	}
	switch {
	case vm.Signal != "" && !erased:
		vm.Reason = "crashed" // as after SIGKILL
	case vm.Signal == "" && erased:
		switch reason {
		case "shutdown", "destroyed", "saved", "migrated":
			vm.Reason = reason
		case "from snapshot":
			vm.Reason = "from-snapshot"
		}
	}
}

func stopReasonNeedsLog(vm *haven.VMInfo) bool {
	return vm.State == haven.VMShutOff && (vm.Reason == "" || vm.Reason == "shutdown")
}

// lastRun returns the logged reason for the end of a VM's last run, and the end of that run's log.
func (c *Client) lastRun(name string) (reason string, log []byte) {
	log = c.endOfLog(name, logTail)
	start := 0
	for _, at := range lifecycleLine.FindAllSubmatchIndex(log, -1) {
		if at[2] < 0 { // "starting up"
			reason, start = "", at[1]
		} else {
			reason = string(log[at[2]:at[3]])
		}
	}
	return reason, log[start:]
}

func (c *Client) endOfLog(name string, length int64) (log []byte) {
	for _, suffix := range []string{".log", ".log.0", ".log.1"} { // virtlogd and logrotate make the latter.
		if log = readTail(filepath.Join(c.opts.LogDir, name+suffix), length); len(log) > 0 {
			break
		}
	}
	return log
}

// lastRunWasSaved reports whether a VM's log ends with a save. Two kinds of failed start do not count. One that failed
// before QEMU was launched, as when the start guard refuses libvirt-guests after a boot, logs only its end. In a failed
// resume, as for lack of memory or on an image's lock, QEMU was waiting for the memory and never ran the guest.
func lastRunWasSaved(log []byte) bool {
	failedAt := -1 // where the following line begins, if it logs a failure
	for _, at := range slices.Backward(lifecycleLine.FindAllSubmatchIndex(log, -1)) {
		if at[2] < 0 { // "starting up"
			if failedAt < 0 || !bytes.Contains(log[at[1]:failedAt], []byte("\n-incoming ")) {
				return false
			}
			failedAt = -1
			continue
		}
		if reason := string(log[at[2]:at[3]]); reason != "failed" {
			return reason == "saved"
		}
		failedAt = at[0]
	}
	return false
}

// foreignSignal describes the signal that ended QEMU. It returns nothing if the sender may be
// libvirt, which also ends QEMU after a guest's own shutdown, or init, which stops it on request.
func (c *Client) foreignSignal(log []byte, libvirtRestarted bool) string {
	line := signalLine.FindSubmatch(log)
	if line == nil {
		return ""
	}
	signal, pid, program := string(line[1]), string(line[2]), cmp.Or(string(line[3]), unknownSender)
	switch {
	case pid == "":
		return fmt.Sprintf("QEMU got signal %s from the kernel or from another PID namespace", signal)
	case pid == "1", program == unknownSender && libvirtRestarted:
		return ""
	case program == unknownSender: // If libvirt sent it, then libvirt still has that pid.
		comm, err := os.ReadFile(filepath.Join(c.opts.ProcRoot, pid, "comm"))
		if errors.Is(err, os.ErrNotExist) {
			return fmt.Sprintf("QEMU got signal %s from pid %s, which has exited", signal, pid)
		}
		program = string(bytes.TrimSpace(comm))
	}
	if name := filepath.Base(program); program != "" && !strings.Contains(name, "libvirtd") && !strings.Contains(name, "virtqemud") {
		return fmt.Sprintf("QEMU got signal %s from %.64q, pid %s", signal, name, pid)
	}
	return ""
}

// readTail returns the end of a file, or nothing if it cannot be read.
func readTail(path string, length int64) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	tail := make([]byte, min(size, length))
	n, _ := f.ReadAt(tail, max(0, size-length))
	return tail[:n]
}
