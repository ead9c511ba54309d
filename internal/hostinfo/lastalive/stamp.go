// Package lastalive keeps the last signs of life of hosts and their VMs. They date outages; no recovery
// decision depends on them.
package lastalive

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Interval is how often an agent saves its stamp.
const Interval = 5 * time.Second

// Precision is how far apart the two beginnings of an outage may be, and still count as one.
const Precision = Interval + time.Second

// Stamp is what a host last saved about itself. It is the only evidence after all hosts went down.
type Stamp struct {
	Boot haven.BootID `json:"boot"`
	At   time.Time    `json:"at"`
	// VMs are those that ran. Complete is false if the hypervisor did not answer.
	VMs      []haven.VMID `json:"vms,omitempty"`
	Complete bool         `json:"complete,omitempty"`
	// Rebooting is set if the host was going down for a reboot, while no other host was still booting.
	Rebooting bool `json:"rebooting,omitempty"`
}

// Running returns the VMs of an inventory that have a QEMU process, even if it is paused or libvirt has lost track
// of it. Heartbeats list the same VMs.
func Running(inv *haven.Inventory) (ids []haven.VMID) {
	for _, vm := range inv.VMs {
		if vm.State.Present() || slices.Contains(inv.Processes, vm.ID) {
			ids = append(ids, vm.ID)
		}
	}
	return ids
}

// File is the path of a stamp.
type File string

// In returns the file in a data directory.
func In(dataDir string) File { return File(filepath.Join(dataDir, "last-alive.json")) }

// Load reads the stamp. It is zero if there is none.
func (f File) Load() (s Stamp, _ error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return Stamp{}, fmt.Errorf("%s is damaged: %w", f, err)
	}
	return s, nil
}

// Save replaces the stamp. If that fails it removes the old one, which would date an outage too early.
func (f File) Save(s Stamp) error {
	err := atomicfile.WriteJSON(string(f), s)
	if err != nil {
		_ = os.Remove(string(f)) // The first error names the cause.
	}
	return err
}
