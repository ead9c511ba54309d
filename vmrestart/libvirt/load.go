package libvirt

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// NodeInfo says what the host has, and what is left of it beside the VMs of
// inv. Memory is the kernel's own figure: libvirt's NodeGetInfo was seen to
// report 4.4 GiB on a machine of 23 GiB whose memory is given lazily. Free
// means not promised to any VM that is there, so a VM that is paused or on its
// way in counts, and whether its guest has touched the memory does not.
func (c *Client) NodeInfo(inv haven.Inventory) (haven.HostLoad, error) {
	load, err := c.measure()
	if err != nil {
		return haven.HostLoad{}, err
	}
	for _, vm := range inv.VMs {
		if !vm.State.Present() && inv.Has(vm.ID) == haven.No {
			continue
		}
		load.MemoryFreeMiB -= min(load.MemoryFreeMiB, vm.MemoryMiB)
		load.VCPUsRunning += vm.VCPUs
	}
	return load, nil
}

// size is the memory and the processors of the host, as they were read at some time.
type size struct {
	mib  uint64
	cpus int
	at   time.Time
}

// sizeFor is how long a size is believed. It seldom changes, and for /proc/stat the kernel adds
// up every interrupt of every processor.
const sizeFor = 10 * time.Second

// measure returns the load of a host without VMs.
func (c *Client) measure() (load haven.HostLoad, err error) {
	s := c.size.Load()
	if s == nil || time.Since(s.at) >= sizeFor {
		s = &size{at: time.Now()}
		if s.mib, err = memTotalMiB(filepath.Join(c.opts.ProcRoot, "meminfo")); err != nil {
			return load, err
		}
		if s.cpus, err = countCPUs(filepath.Join(c.opts.ProcRoot, "stat")); err != nil {
			return load, err
		}
		c.size.Store(s)
	}
	busy := busyPercent(filepath.Join(c.opts.ProcRoot, "loadavg"), s.cpus)
	return haven.HostLoad{MemoryMiB: s.mib, MemoryFreeMiB: s.mib, CPUs: s.cpus, BusyPercent: busy}, nil
}

// busyPercent is 0 when it cannot be told: it only sorts hosts, and keeps no VM from one.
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

func memTotalMiB(path string) (uint64, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, fmt.Errorf("read memory size: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) == 3 && f[0] == "MemTotal:" && f[2] == "kB" {
			kib, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil {
				return 0, fmt.Errorf("read memory size: %w", err)
			}
			return kib >> 10, nil
		}
	}
	return 0, fmt.Errorf("read memory size: %s has no MemTotal", path)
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
	var found map[int]haven.VMID
	if _, err := c.procs.inTurn(ctx, func() ([]haven.VMID, error) {
		found = maps.Clone(c.procs.last.vms)
		return nil, nil
	}); err != nil {
		return nil, err
	}
	return found, nil
}
