package libvirt

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// NodeInfo returns the host's capacity, and how much of it the VMs in inv leave free. Free memory is
// memory that is not assigned to a VM. Paused and incoming VMs count, and it does not matter how much
// a guest has touched.
//
// The total comes from the kernel, because libvirt's NodeGetInfo has been seen to report 4.4 GiB on a
// 23 GiB machine whose memory is allocated lazily.
func (c *Client) NodeInfo(inv haven.Inventory) (haven.HostLoad, error) {
	load, err := c.emptyHostLoad()
	if err != nil {
		return haven.HostLoad{}, err
	}
	for _, vm := range inv.VMs {
		if !vm.State.Present() && inv.Has(vm.ID) == haven.No {
			continue
		}
		load.MemoryFreeMiB -= min(load.MemoryFreeMiB, vm.MemoryMiB)
		load.HugePagesFreeMiB -= min(load.HugePagesFreeMiB, vm.HugePagesMiB)
		load.VCPUsRunning += vm.VCPUs
	}
	return load, nil
}

// hostSize is a cached reading of the host's memory and CPU count.
type hostSize struct {
	mib, hugePagesMiB uint64
	cpus              int
	at                time.Time
}

// sizeCacheAge is how long a size is cached. It seldom changes, and reading /proc/stat makes the
// kernel add up every interrupt of every processor.
const sizeCacheAge = 10 * time.Second

// emptyHostLoad returns the load of a host without VMs.
func (c *Client) emptyHostLoad() (load haven.HostLoad, err error) {
	s := c.size.Load()
	if s == nil || time.Since(s.at) >= sizeCacheAge {
		s = &hostSize{at: time.Now()}
		if s.mib, s.hugePagesMiB, err = memorySize(filepath.Join(c.opts.ProcRoot, "meminfo")); err != nil {
			return load, err
		}
		if s.cpus, err = countCPUs(filepath.Join(c.opts.ProcRoot, "stat")); err != nil {
			return load, err
		}
		c.size.Store(s)
	}
	busy := busyPercent(filepath.Join(c.opts.ProcRoot, "loadavg"), s.cpus)
	return haven.HostLoad{
		MemoryMiB: s.mib, MemoryFreeMiB: s.mib, HugePagesMiB: s.hugePagesMiB, HugePagesFreeMiB: s.hugePagesMiB,
		CPUs: s.cpus, BusyPercent: busy,
	}, nil
}

// busyPercent returns the one-minute load average as a percentage of the CPUs. It returns 0 on error,
// which is harmless because the load only ranks hosts.
func busyPercent(path string, cpus int) int {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	minute, _, _ := strings.Cut(string(b), " ")
	load, err := strconv.ParseFloat(minute, 64)
	if err != nil {
		return 0
	}
	return min(100, int(100*load)/cpus)
}

// memorySize returns the host's memory, and the part of it that the kernel keeps as huge pages of any size.
func memorySize(path string) (totalMiB, hugePagesMiB uint64, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, fmt.Errorf("read memory size: %w", err)
	}
	kib := map[string]uint64{}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) == 3 && f[2] == "kB" {
			if n, err := strconv.ParseUint(f[1], 10, 64); err == nil {
				kib[f[0]] = n
			}
		}
	}
	total, found := kib["MemTotal:"]
	if !found {
		return 0, 0, fmt.Errorf("read memory size: %s has no MemTotal", path)
	}
	return total >> 10, kib["Hugetlb:"] >> 10, nil
}

// countCPUs counts the online processors of the machine, not those this process
// may use.
func countCPUs(path string) (int, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, fmt.Errorf("count processors: %w", err)
	}
	n := 0
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		if l := s.Text(); len(l) > 3 && strings.HasPrefix(l, "cpu") && l[3] >= '0' && l[3] <= '9' {
			n++
		}
	}
	if n == 0 {
		return 0, fmt.Errorf("count processors: %s names none", path)
	}
	return n, nil
}

// VMProcesses returns the VM of each process that the latest inventory found, by process ID.
func (c *Client) VMProcesses(ctx context.Context) (map[int]haven.VMID, error) {
	return c.procs.Last(ctx)
}
