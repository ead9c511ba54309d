package kernelparts

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"github.com/haven-ha/haven"
)

const (
	// nvmeInterval is the time between two requests for a disk's log.
	nvmeInterval = 5 * time.Minute
	nvmeLogSize  = 512
)

// nvmeHealth is what a disk's log said last.
type nvmeHealth struct {
	state  haven.PartState
	detail string
	asked  time.Time
}

// nvmeState returns the state in a disk's SMART log.
func (r *Reader) nvmeState(now time.Time, disk string) (haven.PartState, string) {
	h, known := r.nvme[disk]
	if known && now.Sub(h.asked) < nvmeInterval {
		return h.state, h.detail
	}
	h = nvmeHealth{state: haven.PartUnknown, asked: now}
	if log, err := r.NVMeLog(r.path("dev", disk)); err == nil && len(log) == nvmeLogSize {
		h.state, h.detail = evaluateNVMeLog(log)
	}
	if r.nvme == nil {
		r.nvme = map[string]nvmeHealth{}
	}
	r.nvme[disk] = h
	return h.state, h.detail
}

// evaluateNVMeLog reads the field Critical Warning.
func evaluateNVMeLog(log []byte) (haven.PartState, string) {
	const (
		spareLow = 1 << iota
		temperature
		unreliable
		readOnly
		backupFailed
	)
	warnings, percentUsed := log[0], log[5]
	switch {
	case warnings&readOnly != 0:
		return haven.PartCritical, "the disk has become read-only"
	case warnings&unreliable != 0 && percentUsed >= 100 && warnings&spareLow == 0: // Many disks set the bit for that alone.
		return haven.PartWarning, "the disk has reached its rated endurance"
	case warnings&unreliable != 0:
		return haven.PartCritical, "the disk predicts its failure"
	case warnings&spareLow != 0:
		return haven.PartWarning, "the disk has few spare blocks left"
	case warnings&backupFailed != 0:
		return haven.PartWarning, "the disk's protection against power loss has failed"
	case warnings&temperature != 0:
		return haven.PartWarning, "the disk's temperature is out of range"
	}
	return haven.PartOK, ""
}

// nvmeCommand is struct nvme_passthru_cmd of linux/nvme_ioctl.h.
type nvmeCommand struct {
	opcode    uint8
	_         [3]byte
	namespace uint32
	_         [16]byte
	data      uint64
	_         uint32
	length    uint32
	dword10   uint32
	_         [28]byte
}

// ReadNVMeLog returns the SMART log of an NVMe device, with the request that the kernel sends to read the device's
// temperature.
func ReadNVMeLog(device string) ([]byte, error) {
	const (
		adminCommand  = 0xc0484e41 // NVME_IOCTL_ADMIN_CMD
		getLogPage    = 0x02
		smartLog      = 0x02
		allNamespaces = 0xffffffff
	)
	f, err := os.OpenFile(device, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // Nothing was written.
	log := make([]byte, nvmeLogSize)
	var pinner runtime.Pinner
	pinner.Pin(&log[0])
	defer pinner.Unpin()
	command := nvmeCommand{
		opcode: getLogPage, namespace: allNamespaces, dword10: (nvmeLogSize/4-1)<<16 | smartLog,
		data: uint64(uintptr(unsafe.Pointer(&log[0]))), length: nvmeLogSize,
	}
	status, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), adminCommand, uintptr(unsafe.Pointer(&command)))
	switch {
	case errno != 0:
		return nil, fmt.Errorf("read the SMART log of %s: %w", device, errno)
	case status != 0:
		return nil, fmt.Errorf("read the SMART log of %s: NVMe status %#x", device, status)
	}
	return log, nil
}
