package libvirt

import (
	"io"
	"os"
	"path/filepath"
	"regexp"

	"github.com/haven-ha/haven"
)

// lifecycleLine matches the lines that libvirt writes to a domain's log when it starts and stops it.
var lifecycleLine = regexp.MustCompile(`(?m)^[0-9-]+ [0-9:.+]+: (?:starting up|shutting down, reason=(.*))`)

// logTail is how much of the end of a log is searched. QEMU writes little after it was told to stop.
const logTail = 2048

// recallStopReason fills in why a VM is shut off if a restart of libvirt has erased that, and the VM's
// log says that it was on purpose. Without a reason it would count as crashed.
func (c *Client) recallStopReason(vm *haven.VMInfo) {
	if vm.State != haven.VMShutOff || vm.Reason != "" {
		return
	}
	var tail []byte
	for _, suffix := range []string{".log", ".log.0", ".log.1"} { // virtlogd and logrotate make the latter.
		if tail = readTail(filepath.Join(c.opts.LogDir, vm.Name+suffix)); len(tail) > 0 {
			break
		}
	}
	if lines := lifecycleLine.FindAllSubmatch(tail, -1); len(lines) > 0 {
		switch reason := string(lines[len(lines)-1][1]); reason {
		case "shutdown", "destroyed", "saved", "migrated":
			vm.Reason = reason
		case "from snapshot":
			vm.Reason = "from-snapshot"
		}
	}
}

// readTail returns the end of a file, or nothing if it cannot be read.
func readTail(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	tail := make([]byte, logTail)
	n, _ := f.ReadAt(tail, max(0, size-logTail))
	return tail[:n]
}
