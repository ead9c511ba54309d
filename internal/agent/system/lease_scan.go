package system

import (
	"cmp"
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
)

// tapScanner finds the taps of VMs in the descriptors of their processes. It needs neither libvirt nor NFS.
type tapScanner struct {
	proc string
	// processes returns the VM of each VM process, by PID. With an error, the result may be incomplete.
	processes func(context.Context) (map[int]haven.VMID, error)
	// devices returns the indexes of the network devices, by name, and indexes is its latest result.
	devices func() (map[string]int, error)
	indexes map[string]int
}

// tapScan is the result of one scan.
type tapScan struct {
	began time.Time
	vms   map[haven.VMID]vmTaps
	// incomplete is why vms may lack a VM.
	incomplete error
}

// vmTaps are the taps of one VM, and the first reason why they are not all that it can send on.
type vmTaps struct {
	taps    []int
	problem error
}

// scan examines all VMs. It blocks until ctx ends on a process whose memory is stuck in NFS.
func (s tapScanner) scan(ctx context.Context) tapScan {
	result := tapScan{began: time.Now(), vms: map[haven.VMID]vmTaps{}}
	processes, incomplete := s.processes(ctx)
	result.incomplete = incomplete
	for _, pid := range slices.Sorted(maps.Keys(processes)) {
		taps, problem := s.tapsOf(filepath.Join(s.proc, strconv.Itoa(pid)))
		vm := result.vms[processes[pid]]
		vm.taps = append(vm.taps, taps...)
		vm.problem = cmp.Or(vm.problem, problem)
		result.vms[processes[pid]] = vm
	}
	return result
}

// tapsOf returns the taps that a process has open, and the first reason why they are not all that it can send on.
// It reads the links to the descriptors but never follows one, because that could wait for NFS.
func (s tapScanner) tapsOf(process string) (taps []int, problem error) {
	descriptors, err := os.ReadDir(filepath.Join(process, "fd"))
	if err != nil {
		return nil, unlessClosed(err)
	}
	for _, fd := range descriptors {
		file, err := os.Readlink(filepath.Join(process, "fd", fd.Name()))
		if err == nil {
			err = checkFilterable(file)
		}
		if strings.HasPrefix(file, "/dev/net/tun") {
			var tap int
			if tap, err = s.tapIndex(filepath.Join(process, "fdinfo", fd.Name())); tap != 0 {
				taps = append(taps, tap)
			}
		}
		problem = cmp.Or(problem, unlessClosed(err))
	}
	return taps, problem
}

// checkFilterable returns an error for a device file through which a guest's frames bypass every tap.
func checkFilterable(file string) error {
	switch {
	case strings.HasPrefix(file, "/dev/tap"):
		return errors.New("it has a macvtap interface")
	case strings.HasPrefix(file, "/dev/vfio/"), file == "anon_inode:[vfio-device]":
		return errors.New("it has a device that is passed through with VFIO")
	case strings.HasPrefix(file, "/dev/vhost-vdpa"):
		return errors.New("it has a vDPA device")
	}
	return nil
}

// tapIndex returns the index of the tap that a descriptor is attached to, or 0 if there is none.
func (s tapScanner) tapIndex(fdinfo string) (int, error) {
	name, err := tapName(fdinfo)
	if name == "" {
		return 0, err
	}
	if index, ok := s.indexes[name]; ok {
		return index, nil
	}
	// The tap has just appeared or vanished, or it is out of reach.
	indexes, err := s.devices()
	if index, ok := indexes[name]; ok || err != nil {
		return index, err
	}
	if still, err := tapName(fdinfo); still != name {
		return 0, err
	}
	return 0, fmt.Errorf("its tap %s is in another network namespace", name)
}

func tapName(fdinfo string) (string, error) {
	text, err := os.ReadFile(fdinfo)
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "iff:"); ok {
			return strings.TrimSpace(name), nil
		}
	}
	return "", err
}

// unlessClosed returns err, or nil if it means that a descriptor was closed or its process has ended.
func unlessClosed(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
