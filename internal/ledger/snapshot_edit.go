package ledger

import (
	"fmt"

	"github.com/haven-ha/haven"
)

// EditSnapshot returns a snapshot after edit has changed each of its VMs, protected or recorded.
func EditSnapshot(snapshot []byte, edit func(*VM) error) ([]byte, error) {
	s, at, err := ReadSnapshot(snapshot)
	if err != nil {
		return nil, err
	}
	for _, vms := range []map[haven.VMID]*VM{s.VMs, s.Recorded} {
		for _, vm := range vms {
			if err := edit(vm); err != nil {
				return nil, fmt.Errorf("VM %s: %w", vm.Name, err)
			}
		}
	}
	return writeSnapshot(s, at)
}
