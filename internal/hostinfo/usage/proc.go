package usage

import (
	"errors"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// Read reads the counters from /proc. vms maps process IDs to VMs; a process that has ended is left out.
func Read(proc fs.FS, vms map[int]haven.VMID) (Counters, error) {
	stat, statErr := fs.ReadFile(proc, "stat")
	mem, memErr := fs.ReadFile(proc, "meminfo")
	if err := errors.Join(statErr, memErr); err != nil {
		return Counters{}, err
	}
	c := Counters{CPUs: strings.Count(string(stat), "\ncpu"), VMs: map[haven.VMID]uint64{}}
	// The columns are user, nice, system, idle, iowait, irq, softirq and steal. Guest time is part of the first two.
	for column := range 8 {
		c.Total += value(stat, "cpu", column)
	}
	if c.CPUs == 0 || c.Total == 0 {
		return Counters{}, errors.New("/proc/stat has no CPU times")
	}
	c.Busy = c.Total - value(stat, "cpu", 3) - value(stat, "cpu", 4)
	c.AvailableMiB = (value(mem, "MemAvailable:", 0) + value(mem, "HugePages_Free:", 0)*value(mem, "Hugepagesize:", 0)) >> 10
	if pressure, err := fs.ReadFile(proc, "pressure/memory"); err == nil {
		c.Stalled = time.Duration(value(pressure, "some", 3)) * time.Microsecond
	}
	if vmstat, err := fs.ReadFile(proc, "vmstat"); err == nil {
		c.SwappedIn = value(vmstat, "pswpin", 0)
	}
	c.HostMiB = hostMemoryKiB(proc, mem, vms) >> 10
	for pid, id := range vms {
		line, err := fs.ReadFile(proc, strconv.Itoa(pid)+"/stat")
		if end := strings.LastIndexByte(string(line), ')'); err == nil && end >= 0 { // The name may hold any character.
			c.VMs[id] += value(line[end:], ")", 11) + value(line[end:], ")", 12) // utime and stime
		}
	}
	return c, nil
}

// hostMemoryKiB returns the memory that the kernel and programs other than VMs use, and would not give back on demand.
// It subtracts what the VMs really have, so balloons and untouched guest memory make no difference. Pages that KSM
// has merged are subtracted once for each VM, which errs in the host's favour.
func hostMemoryKiB(proc fs.FS, meminfo []byte, vms map[int]haven.VMID) uint64 {
	var notTheHosts uint64
	// Huge pages are accounted for separately. The last two hold mostly the guests' page tables and swapped pages.
	for _, key := range []string{"MemAvailable:", "Hugetlb:", "SecPageTables:", "Zswap:"} {
		notTheHosts += value(meminfo, key, 0)
	}
	// ZFS's cache shrinks to c_min under pressure, but the kernel does not count it as available.
	arc, _ := fs.ReadFile(proc, "spl/kstat/zfs/arcstats") // It is missing without ZFS.
	arcBytes := value(arc, "size", 1)
	notTheHosts += (arcBytes - min(arcBytes, value(arc, "c_min", 1))) >> 10
	for pid := range vms {
		status, _ := fs.ReadFile(proc, strconv.Itoa(pid)+"/status") // A process that has ended has no memory.
		notTheHosts += value(status, "RssAnon:", 0) + value(status, "RssShmem:", 0) + value(status, "VmPTE:", 0)
	}
	total := value(meminfo, "MemTotal:", 0)
	return total - min(total, notTheHosts)
}

// value returns a number from the line whose first word is key, or 0. Columns count from 0 after the key.
func value(text []byte, key string, column int) uint64 {
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > column+1 && f[0] == key {
			n, _ := strconv.ParseUint(strings.TrimPrefix(f[column+1], "total="), 10, 64)
			return n
		}
	}
	return 0
}
