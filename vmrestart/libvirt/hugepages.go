package libvirt

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// HugePagesOf maps each huge page size that a VM uses, 0 for the host's default, to the memory that it takes in
// such pages. Both are in KiB.
func HugePagesOf(d *libvirtxml.Domain) map[uint64]uint64 {
	if d.MemoryBacking == nil || d.MemoryBacking.MemoryHugePages == nil {
		return nil
	}
	pages := d.MemoryBacking.MemoryHugePages.Hugepages
	if len(pages) == 0 {
		pages = []libvirtxml.DomainMemoryHugepage{{}} // the host's default size
	}
	var cells []libvirtxml.DomainCell
	if d.CPU != nil && d.CPU.Numa != nil {
		cells = d.CPU.Numa.Cell
	}
	if len(cells) == 0 && d.Memory != nil {
		cells = []libvirtxml.DomainCell{{Memory: d.Memory.Value, Unit: d.Memory.Unit}}
	}
	bySize := map[uint64]uint64{}
	for i, cell := range cells {
		node := uint(i)
		if cell.ID != nil {
			node = *cell.ID
		}
		at := slices.IndexFunc(pages, func(p libvirtxml.DomainMemoryHugepage) bool { return inNodeset(p.Nodeset, node) })
		if at < 0 {
			at = slices.IndexFunc(pages, func(p libvirtxml.DomainMemoryHugepage) bool { return p.Nodeset == "" })
		}
		if at >= 0 {
			bySize[amountKiB(pages[at].Size, pages[at].Unit)] += amountKiB(cell.Memory, cell.Unit)
		}
	}
	delete(bySize, uint64(os.Getpagesize()>>10)) // A cell may ask for ordinary pages.
	return bySize
}

// amountKiB converts an amount in one of libvirt's units. It returns 0 for an unknown unit.
func amountKiB(n uint, unit string) uint64 {
	kib, _ := mebibytes(uint64(n)<<10, unit)
	return kib
}

// inNodeset reports whether a set such as "0-3,^2" contains a node.
func inNodeset(set string, node uint) bool {
	in := false
	for part := range strings.SplitSeq(set, ",") {
		part, excluded := strings.CutPrefix(strings.TrimSpace(part), "^")
		from, to, _ := strings.Cut(part, "-")
		first, err1 := strconv.ParseUint(from, 10, 32)
		last, err2 := strconv.ParseUint(cmp.Or(to, from), 10, 32)
		if err1 == nil && err2 == nil && first <= uint64(node) && uint64(node) <= last {
			in = !excluded
		}
	}
	return in
}
