package world

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Offer sets a machine's capabilities. A VM that needs a missing capability does not start
// there. A nil field is not reported, and satisfies every requirement.
func (m *Machine) Offer(o haven.HostCapabilities) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.capabilities = o
}

// Lack sets the paths of the disks that the machine cannot access, replacing the previous list.
func (m *Machine) Lack(disks ...string) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.lacks = slices.Clone(disks)
}

// ReadDisk returns an error if the machine cannot read a disk.
func (m *Machine) ReadDisk(path string) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.lacksDisk(path) {
		return fmt.Errorf("open %s: %w", path, fs.ErrNotExist)
	}
	return m.denied(path)
}

// lacksDisk also reports the images that have replaced a missing one. The world is locked.
func (m *Machine) lacksDisk(path string) bool {
	return slices.Contains(m.lacks, path) || slices.Contains(m.lacks, strings.TrimRight(path, "0123456789")+"img")
}

// Capabilities returns the machine's capabilities.
func (h *Hypervisor) Capabilities(ctx context.Context) (haven.HostCapabilities, error) {
	if err := h.enter(ctx); err != nil {
		return haven.HostCapabilities{}, err
	}
	defer h.m.w.mu.Unlock()
	return h.m.capabilities, nil
}

// unfit returns an error if the machine cannot run a VM. The caller holds the world's lock.
func (m *Machine) unfit(v *vm) error {
	facts, err := libvirt.Facts(v.xml)
	if err != nil {
		return err
	}
	needs := facts.Needs
	lacks := func(offered []string, need string) bool {
		return offered != nil && need != "" && !slices.Contains(offered, need)
	}
	if lacks(m.capabilities.MachineTypes, needs.MachineType) || lacks(m.capabilities.CPUModels, needs.CPUModel) {
		return errors.New("unsupported machine type or CPU model")
	}
	for _, n := range needs.Networks {
		if lacks(m.capabilities.Networks, n) {
			return fmt.Errorf("%s is not there", n)
		}
	}
	return nil
}

// LackFilters takes all network filters away from a machine, or gives them back.
func (m *Machine) LackFilters(lack bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.noFilters = lack
}

// FindFilter returns an error if the machine lacks a network filter.
func (m *Machine) FindFilter(name string) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.noFilters {
		return fmt.Errorf("network filter %s is not defined", name)
	}
	return nil
}

// Resources returns the machine's number of CPUs, and the memory that its VMs leave free.
func (m *Machine) Resources() (cpus int, freeMiB uint64) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	freeMiB = m.load.MemoryMiB
	for _, v := range m.vms {
		if v.info.State.Present() {
			freeMiB -= min(freeMiB, v.info.MemoryMiB)
		}
	}
	return m.load.CPUs, freeMiB
}
