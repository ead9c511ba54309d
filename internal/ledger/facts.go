package ledger

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// MaxFactsBytes limits the total length of the strings in a VM's facts.
const MaxFactsBytes = 64 << 10

// CheckFacts returns an error if the ledger would reject the facts derived from a definition.
func CheckFacts(f haven.VMFacts) error {
	n := len(f.PolicyError) + len(f.Needs.MachineType) + len(f.Needs.CPUModel)
	for _, list := range [][]string{f.Needs.Networks, f.Needs.Disks} {
		for _, word := range list {
			n += len(word) + 4
		}
	}
	for _, need := range f.Needs.Host {
		n += len(need.Kind) + len(need.Name) + len(need.Value) + 32
	}
	for _, network := range f.Needs.Connected {
		n += len(network.Kind) + len(network.Name) + len(network.PortGroup) + 32
	}
	for _, disk := range slices.Concat(f.Needs.Writes, f.Needs.Backing) {
		n += len(disk.Name) + len(disk.ID) + 32
	}
	for _, d := range f.Source.LiveOnly {
		n += len(d.Target) + len(d.Image) + 24
	}
	for _, image := range f.Source.Unused {
		n += len(image.Path) + 42
	}
	for _, c := range f.Source.Copies {
		n += len(c.From.Target) + len(c.From.Image) + len(c.To) + len(c.Format) + 56
	}
	for _, o := range f.Obstacles {
		n += len(o.Reason) + len(o.Device) + len(o.Why) + 40
	}
	if n > MaxFactsBytes {
		return fmt.Errorf("%w: its disks, networks and devices take %d bytes, at most %d are kept", ErrTooLarge, n, MaxFactsBytes)
	}
	if err := f.Policy.Validate(); err != nil {
		return fmt.Errorf("policy in its definition: %w", err)
	}
	return nil
}
