package storagebeat

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
)

// Disk checksums travel as extra entries in a record's list of VM ids, because older readers refuse
// any other use of that space. They take the entries for VMs that they do not know, which is harmless.
//
//	0  marker     3 bytes
//	3  number     u8, from 0
//	4  checksums  3 × u32, of the VMs at positions 3×number and following in the sorted list
//
// VM ids come first: checksums that do not fit are left out. A record has such entries only with
// flagDiskSums.
const (
	sumsMarker   = "\xff\xd1\x5c"
	sumsPerEntry = 3
)

func isSumsEntry(entry [16]byte) bool { return string(entry[:len(sumsMarker)]) == sumsMarker }

// withDiskSums adds the checksums to a sorted list of VM ids, and returns the uptime for the record.
func withDiskSums(ids [][16]byte, sums haven.DiskSums) ([][16]byte, time.Duration) {
	if sums.Uptime <= 0 || slices.ContainsFunc(ids, isSumsEntry) {
		return ids, 0
	}
	var entries [][16]byte
	for first := 0; first < len(ids) && len(ids)+len(entries) < MaxVMs; first += sumsPerEntry {
		entry := [16]byte{3: byte(first / sumsPerEntry)}
		copy(entry[:], sumsMarker)
		for i, id := range ids[first:min(first+sumsPerEntry, len(ids))] {
			binary.LittleEndian.PutUint32(entry[4+4*i:], uint32(sums.VMs[haven.VMID(formatUUID(id))]))
		}
		if !blank(entry[4:]) {
			entries = append(entries, entry)
		}
	}
	at, _ := slices.BinarySearchFunc(ids, []byte(sumsMarker), func(id [16]byte, marker []byte) int { return bytes.Compare(id[:], marker) })
	return slices.Insert(ids, at, entries...), sums.Uptime
}

// splitDiskSums separates a record's list into VM ids and checksum entries.
func splitDiskSums(list []byte) (ids, entries []byte) {
	from := 0
	for from < len(list) && !isSumsEntry([16]byte(list[from:])) {
		from += 16
	}
	to := from
	for to < len(list) && isSumsEntry([16]byte(list[to:])) {
		to += 16
	}
	return append(list[:from:from], list[to:]...), list[from:to]
}

// unpackDiskSums reads checksum entries. It returns the earlier map itself if that has the same.
func unpackDiskSums(entries []byte, vms []haven.VMID, earlier map[haven.VMID]haven.DiskSum) map[haven.VMID]haven.DiskSum {
	each := func(found func(haven.VMID, haven.DiskSum)) {
		for entry := range slices.Chunk(entries, 16) {
			for i := range sumsPerEntry {
				if at, sum := int(entry[3])*sumsPerEntry+i, binary.LittleEndian.Uint32(entry[4+4*i:]); at < len(vms) && sum != 0 {
					found(vms[at], haven.DiskSum(sum))
				}
			}
		}
	}
	count, same := 0, true
	each(func(id haven.VMID, sum haven.DiskSum) { count, same = count+1, same && earlier[id] == sum })
	switch {
	case count == 0:
		return nil
	case same && count == len(earlier):
		return earlier
	}
	sums := make(map[haven.VMID]haven.DiskSum, count)
	each(func(id haven.VMID, sum haven.DiskSum) { sums[id] = sum })
	return sums
}
