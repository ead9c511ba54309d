package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// A scan reads every process and every descriptor of the protected VMs, which is too costly for every second.
const (
	// tapSettleTime is how long every call scans after a network device has appeared. libvirt makes a tap before
	// QEMU gets it.
	tapSettleTime = 30 * time.Second
	// tapScanInterval is the time between scans otherwise. Only these notice a device that is passed through.
	tapScanInterval = 10 * time.Second
	// tapScanTimeout bounds a scan, which blocks on a process whose memory is stuck in NFS.
	tapScanTimeout = 2 * time.Second
)

// tapFinder finds the taps of VMs in the descriptors of their processes. It needs neither libvirt nor NFS.
type tapFinder struct {
	proc      string
	processes *libvirt.ProcessFinder
	// devices returns the indexes of the network devices, by name.
	devices func() (map[string]int, error)

	// What the last call saw.
	protected []haven.VMID
	indexes   map[string]int

	grownAt   time.Time // when a device last appeared
	scannedAt time.Time
	current   bool  // a scan was complete since the VMs or the devices changed
	taps      []int // sorted
	problem   error
}

func newTapFinder(proc string) *tapFinder {
	return &tapFinder{proc: proc, processes: libvirt.NewProcessFinder(proc), devices: networkDevices}
}

func networkDevices() (map[string]int, error) {
	all, err := net.Interfaces()
	indexes := make(map[string]int, len(all))
	for _, device := range all {
		indexes[device.Name] = device.Index
	}
	return indexes, err
}

// find returns the indexes of the taps of those VMs that run here. With an error, it returns those that it knows.
func (f *tapFinder) find(ctx context.Context, protected []haven.VMID) ([]int, error) {
	indexes, err := f.devices()
	if err != nil {
		return f.taps, fmt.Errorf("its network devices cannot be listed: %w", err)
	}
	now := time.Now()
	for name, index := range indexes {
		if f.indexes[name] != index {
			f.grownAt = now
		}
	}
	protected = slices.Sorted(slices.Values(protected))
	if !slices.Equal(protected, f.protected) || !maps.Equal(indexes, f.indexes) {
		f.protected, f.indexes, f.current = protected, indexes, false
	}
	settling := now.Sub(f.grownAt) < tapSettleTime
	due := now.Sub(f.scannedAt) >= tapScanInterval
	if !f.current || settling || due {
		f.scannedAt = now
		f.scan(ctx)
	}
	return f.taps, f.problem
}

func (f *tapFinder) scan(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tapScanTimeout)
	defer cancel()
	processes, incomplete := f.processes.Find(ctx)
	var taps []int
	var problem error
	for _, pid := range slices.Sorted(maps.Keys(processes)) {
		if _, protected := slices.BinarySearch(f.protected, processes[pid]); !protected {
			continue
		}
		found, err := f.tapsOf(filepath.Join(f.proc, strconv.Itoa(pid)))
		if err != nil && problem == nil {
			problem = fmt.Errorf("it cannot filter the frames of the protected VM %s: %w", processes[pid], err)
		}
		taps = append(taps, found...)
	}
	switch {
	case incomplete == nil:
		f.current = true
	case f.current: // Nothing has changed, so a hung NAS need not cost the lease.
		taps, problem = append(taps, f.taps...), cmp.Or(problem, f.problem)
	default:
		taps, problem = append(taps, f.taps...), fmt.Errorf("the processes of its VMs cannot be listed: %w", incomplete)
	}
	slices.Sort(taps)
	f.taps, f.problem = slices.Compact(taps), problem
}

// tapsOf returns the taps that a process has open, and the first reason why they are not all that it can send on.
// It reads the links to the descriptors but never follows one, because that could wait for NFS.
func (f *tapFinder) tapsOf(process string) (taps []int, problem error) {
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
			if tap, err = f.tapIndex(filepath.Join(process, "fdinfo", fd.Name())); tap != 0 {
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
func (f *tapFinder) tapIndex(fdinfo string) (int, error) {
	name, err := tapName(fdinfo)
	if name == "" {
		return 0, err
	}
	if index, ok := f.indexes[name]; ok {
		return index, nil
	}
	// The tap has just appeared or vanished, or it is out of reach.
	indexes, err := f.devices()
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
