package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

// A scan reads every process and every descriptor of the VMs, which is too costly for every second.
const (
	// tapSettleTime is how long scans look for the VM of a new tap. libvirt makes a tap before QEMU gets it.
	tapSettleTime = 30 * time.Second
	// tapScanInterval is the time between scans otherwise. Only these notice a device that is passed through to a
	// running VM.
	tapScanInterval = 10 * time.Second
	// tapScanWait is how long a check waits for the scan that it has started. A later check takes a slower one's result.
	tapScanWait = time.Second
	// tapScanPatience is how long a new tap or VM may wait for a complete scan, before the host gives its lease up.
	tapScanPatience = 10 * time.Second
)

// netDevicesDir lists the network devices. To read it takes none of the kernel's networking locks.
const netDevicesDir = "sys/class/net"

// tapFinder keeps track of which VM has which tap. It is not safe for concurrent use.
type tapFinder struct {
	root    fs.FS
	scanner tapScanner

	// running are the VMs that ran at the last call, and vms what the scans have found.
	running []haven.VMID
	vms     map[haven.VMID]vmTaps
	// newTaps and newVMs have what no scan has accounted for yet, with the time when it appeared.
	newTaps map[int]time.Time
	newVMs  map[haven.VMID]time.Time

	result      chan tapScan // nil unless a scan is under way
	startedAt   time.Time    // of the latest scan
	completedAt time.Time    // when a complete result last arrived
	incomplete  error        // of the latest result
}

func newTapFinder(root fs.FS, proc string) *tapFinder {
	return &tapFinder{
		root:    root,
		scanner: tapScanner{proc: proc, processes: qemuproc.NewScanner(proc).Find, devices: networkDevices},
		vms:     map[haven.VMID]vmTaps{},
		newTaps: map[int]time.Time{},
		newVMs:  map[haven.VMID]time.Time{},
	}
}

func networkDevices() (map[string]int, error) {
	all, err := net.Interfaces()
	indexes := make(map[string]int, len(all))
	for _, device := range all {
		indexes[device.Name] = device.Index
	}
	return indexes, err
}

// isTap reports whether a network device is one that a guest could send on: a tap or a macvtap.
func isTap(root fs.FS, name string) bool {
	if _, err := fs.Stat(root, path.Join(netDevicesDir, name, "macvtap")); err == nil {
		return true
	}
	flags, err := readDeviceNumber(root, name, "tun_flags")
	return err == nil && flags&unix.IFF_TAP != 0
}

func readDeviceNumber(root fs.FS, device, attribute string) (int, error) {
	text, err := fs.ReadFile(root, path.Join(netDevicesDir, device, attribute))
	if err != nil {
		return 0, err
	}
	number, err := strconv.ParseInt(strings.TrimSpace(string(text)), 0, 32)
	return int(number), err
}

// find returns the indexes of the taps of the protected VMs, sorted. With an error, it returns those that it knows.
// It starts at most one scan, which ends with ctx at the latest.
func (f *tapFinder) find(ctx context.Context, vms selffence.GatedVMs) (taps []int, problem error) {
	problem = f.noteNewTaps()
	f.noteNewVMs(vms.Running)
	select {
	case scan := <-f.result:
		f.apply(scan)
	default:
	}
	_, waiting := f.oldestNew(vms.Protected)
	due := waiting || f.completedAt.IsZero() || time.Since(f.startedAt) >= tapScanInterval
	if due && f.result == nil {
		f.startScan(ctx)
	}
	for _, id := range slices.Sorted(maps.Keys(f.vms)) {
		if !slices.Contains(vms.Protected, id) {
			continue
		}
		vm := f.vms[id]
		taps = append(taps, vm.taps...)
		if vm.problem != nil && problem == nil {
			problem = fmt.Errorf("it cannot filter the frames of the protected VM %s: %w", id, vm.problem)
		}
	}
	slices.Sort(taps)
	return slices.Compact(taps), cmp.Or(problem, f.checkScansKeepUp(vms.Protected))
}

func (f *tapFinder) noteNewTaps() error {
	indexes, err := f.scanner.devices()
	if err != nil {
		return fmt.Errorf("its network devices cannot be listed: %w", err)
	}
	newTaps := map[int]time.Time{}
	for name, index := range indexes {
		if since, isNew := f.newTaps[index]; isNew {
			newTaps[index] = since
		} else if f.scanner.indexes[name] != index && isTap(f.root, name) {
			newTaps[index] = time.Now()
		}
	}
	f.scanner.indexes = indexes
	f.newTaps = newTaps
	return nil
}

func (f *tapFinder) noteNewVMs(running []haven.VMID) {
	maps.DeleteFunc(f.newVMs, func(id haven.VMID, _ time.Time) bool { return !slices.Contains(running, id) })
	for _, id := range running {
		if !slices.Contains(f.running, id) {
			f.newVMs[id] = time.Now()
		}
	}
	f.running = running
}

// oldestNew returns since when a tap or a protected VM waits for a scan, and whether any does.
func (f *tapFinder) oldestNew(protected []haven.VMID) (since time.Time, waiting bool) {
	times := slices.Collect(maps.Values(f.newTaps))
	for id, at := range f.newVMs {
		if slices.Contains(protected, id) {
			times = append(times, at)
		}
	}
	if len(times) == 0 {
		return time.Time{}, false
	}
	return slices.MinFunc(times, time.Time.Compare), true
}

func (f *tapFinder) startScan(ctx context.Context) {
	scanner, result := f.scanner, make(chan tapScan, 1)
	f.result = result
	f.startedAt = time.Now()
	go func() { result <- scanner.scan(ctx) }()
	select {
	case scan := <-result:
		f.apply(scan)
	case <-time.After(tapScanWait):
	}
}

// apply takes in the result of the scan that was under way.
func (f *tapFinder) apply(scan tapScan) {
	f.result = nil
	f.incomplete = scan.incomplete
	complete := scan.incomplete == nil
	if complete {
		f.completedAt = time.Now()
		clear(f.vms)
	}
	for id, vm := range scan.vms {
		f.vms[id] = vm
		for _, tap := range vm.taps {
			delete(f.newTaps, tap)
		}
	}
	// That QEMU does not have a tap yet says nothing until the tap has settled.
	maps.DeleteFunc(f.newTaps, func(_ int, since time.Time) bool { return complete && scan.began.Sub(since) >= tapSettleTime })
	maps.DeleteFunc(f.newVMs, func(id haven.VMID, since time.Time) bool {
		_, found := scan.vms[id]
		return (found || complete) && !scan.began.Before(since)
	})
}

// checkScansKeepUp returns an error if the scans are so slow that they may have missed a tap or a VM. While nothing is
// new they may take any time, so a hung NAS does not cost the lease.
func (f *tapFinder) checkScansKeepUp(protected []haven.VMID) error {
	since, waiting := f.oldestNew(protected)
	overdue := waiting && min(time.Since(since), time.Since(f.completedAt)) > tapScanPatience
	if !overdue && !f.completedAt.IsZero() {
		return nil
	}
	return fmt.Errorf("the processes of its VMs cannot be listed: %w", cmp.Or(f.incomplete, errSlowScan))
}

var errSlowScan = errors.New("reading /proc takes too long")

// unscannedTaps returns the new taps if the scans lag behind, so that any of them may belong to a protected VM.
func (f *tapFinder) unscannedTaps() []int {
	if f.result == nil && f.incomplete == nil {
		return nil
	}
	return slices.Collect(maps.Keys(f.newTaps))
}

// coverage returns what the last call of find has accounted for.
func (f *tapFinder) coverage(protected []haven.VMID) tapCoverage {
	c := tapCoverage{root: f.root, devices: map[int]bool{}, filtered: map[haven.VMID]bool{}}
	for _, index := range f.scanner.indexes {
		_, isNew := f.newTaps[index]
		c.devices[index] = !isNew
	}
	for _, id := range slices.AppendSeq(slices.Clone(f.running), maps.Keys(f.vms)) {
		_, isNew := f.newVMs[id]
		c.filtered[id] = !isNew && slices.Contains(protected, id)
	}
	return c
}

// tapCoverage is what a check of the taps has accounted for. It never changes.
type tapCoverage struct {
	root fs.FS
	// devices has true for each network device that is filtered or needs no filter.
	devices map[int]bool
	// filtered has the VMs that ran, with true for those whose taps are filtered.
	filtered map[haven.VMID]bool
}

// missed returns an error if there is now a tap or a protected VM that the check has not accounted for.
func (c tapCoverage) missed(vms selffence.GatedVMs) error {
	for _, id := range vms.Protected {
		filtered, ran := c.filtered[id]
		if !filtered && (ran || slices.Contains(vms.Running, id)) {
			return fmt.Errorf("the protected VM %s may have no filter", id)
		}
	}
	devices, err := fs.ReadDir(c.root, netDevicesDir)
	if err != nil {
		return fmt.Errorf("its network devices cannot be listed: %w", err)
	}
	for _, device := range devices {
		index, _ := readDeviceNumber(c.root, device.Name(), "ifindex") // A device that has vanished is no tap either.
		if !c.devices[index] && isTap(c.root, device.Name()) {
			return fmt.Errorf("the tap %s may have no filter", device.Name())
		}
	}
	return nil
}
