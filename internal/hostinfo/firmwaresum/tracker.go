package firmwaresum

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

const (
	interval = time.Second
	// delayRounds is how many rounds old the published checksums are. A healthy host has sent a change to the master by
	// then, so a guest that writes all the time is not held for its last write.
	delayRounds = 2
	// locateTimeout bounds the calls to libvirt in one round.
	locateTimeout = time.Second
)

// Host is what a Tracker reads.
type Host struct {
	Inventory func() haven.Inventory
	// Locate returns the paths of an active VM's UEFI variables and TPM state. Either may be empty. After an error it
	// is called again in the next round.
	Locate func(ctx context.Context, id haven.VMID) (nvram, tpm string, err error)
	Uptime func() time.Duration
}

// Tracker follows the firmware state of a host's active VMs. While nothing changes, a round costs a few stat calls for
// each VM that has such state. The zero value is ready to use.
type Tracker struct {
	// vms and waiting belong to Run. waiting has the readings that are not published yet, oldest first.
	vms     map[haven.VMID]*trackedVM
	waiting []haven.FirmwareSums

	published atomic.Pointer[haven.FirmwareSums]
}

type trackedVM struct {
	definition string   // the digest of the definition for which paths holds
	paths      []string // without those on shared storage
	// sum is the checksum of the files in these versions. files is nil if they must be read again.
	files []version
	sum   haven.FirmwareSum
}

// Sums returns the checksums for the heartbeat. It never waits.
func (t *Tracker) Sums() haven.FirmwareSums {
	if sums := t.published.Load(); sums != nil {
		return *sums
	}
	return haven.FirmwareSums{}
}

// Run reads the checksums until ctx ends.
func (t *Tracker) Run(ctx context.Context, h Host) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			t.round(ctx, h)
		}
	}
}

func (t *Tracker) round(ctx context.Context, h Host) {
	t.followInventory(ctx, h)
	reading := haven.FirmwareSums{Uptime: h.Uptime()}
	for id, vm := range t.vms {
		vm.refresh()
		if vm.sum == 0 {
			continue
		}
		if reading.VMs == nil {
			reading.VMs = map[haven.VMID]haven.FirmwareSum{}
		}
		reading.VMs[id] = vm.sum
	}
	t.waiting = append(t.waiting, reading)
	if len(t.waiting) > delayRounds {
		t.published.Store(new(t.waiting[0]))
		t.waiting = slices.Delete(t.waiting, 0, 1)
	}
}

// followInventory adds the VMs that have begun to run, and drops those that have ended. A VM stays while libvirt does
// not answer. One that is migrating here is not added yet, because QEMU writes its variables only when it lets it run.
func (t *Tracker) followInventory(ctx context.Context, h Host) {
	if t.vms == nil {
		t.vms = map[haven.VMID]*trackedVM{}
	}
	inv := h.Inventory()
	maps.DeleteFunc(t.vms, func(id haven.VMID, _ *trackedVM) bool { return inv.Has(id) == haven.No })
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	for _, info := range inv.VMs {
		vm := t.vms[info.ID]
		located := vm != nil && vm.definition == info.DefinitionSHA
		if located || info.State != haven.VMRunning || info.Manager != "" {
			continue
		}
		nvram, tpm, err := h.Locate(ctx, info.ID)
		if err != nil {
			continue
		}
		if paths, err := localPaths(nvram, tpm); err == nil {
			t.vms[info.ID] = &trackedVM{definition: info.DefinitionSHA, paths: paths}
		}
	}
}

// localPaths leaves out empty paths, block devices and shared storage, whose state the ledger does not copy.
func localPaths(paths ...string) ([]string, error) {
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	if len(paths) == 0 {
		return nil, nil
	}
	mounts, err := fileid.ReadMounts()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(paths, func(path string) bool {
		if mounts.Remote(path) { // It may hang.
			return true
		}
		info, err := os.Stat(path)
		return err == nil && info.Mode().Type() == fs.ModeDevice
	}), nil
}

// refresh brings the checksum up to date. It is 0 if a file cannot be read, which the agent reports.
func (vm *trackedVM) refresh() {
	var files []version
	for _, path := range vm.paths {
		file, err := currentVersion(path)
		if err != nil {
			vm.files, vm.sum = nil, 0
			return
		}
		files = append(files, file)
	}
	if slices.Equal(files, vm.files) {
		return
	}
	settled := !slices.ContainsFunc(files, func(v version) bool { return !v.settled() })
	sum, err := ofFiles(files)
	vm.files, vm.sum = nil, sum
	if err == nil && settled {
		vm.files = files
	}
}
