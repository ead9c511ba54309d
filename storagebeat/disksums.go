package storagebeat

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
)

// Checksums travel as extra entries in a record's list of VM ids, because older readers refuse
// any other use of that space. They take the entries for VMs that they do not know, which is harmless.
//
//	0  marker  3 bytes
//	3  number  u8
//	4  data    12 bytes
//
// The number says what the data is. Entry n of a range describes the n-th group of VMs in the sorted list.
//
//	  0 to  76  disk checksums      3 × u32
//	 80 to 156  firmware checksums  3 × u32
//	160         uptime (ns) at which the firmware checksums were read   u64
//	161 to 163  VMs with a running block copy   96 bits
//
// A reader that knows only the first range ignores the others, because no VM has such a position. VM ids come first:
// checksums that do not all fit take turns in consecutive records. A record has such entries only with flagDiskSums.
const (
	sumsMarker   = "\xff\xd1\x5c"
	offEntryData = 4
	sumsPerEntry = 3
	bitsPerEntry = 96

	firstDiskEntry      = 0
	firstFirmwareEntry  = 80
	firmwareUptimeEntry = 160
	firstCopyingEntry   = 161
)

// MaxVMsWithSums is the most VMs that leave room in a record for checksums. Those need an entry for their uptime,
// and one in which they take turns.
const MaxVMsWithSums = MaxVMs - 2

func isSumsEntry(entry [16]byte) bool { return string(entry[:len(sumsMarker)]) == sumsMarker }

func newEntry(number int) (entry [16]byte) {
	copy(entry[:], sumsMarker)
	entry[len(sumsMarker)] = byte(number)
	return entry
}

func entryNumber(entry []byte) int { return int(entry[len(sumsMarker)]) }

func compareEntries(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }

// withDiskSums adds the checksums to a sorted list of VM ids, and returns the uptime for the record.
func withDiskSums(ids [][16]byte, sums haven.DiskSums, sequence uint64) ([][16]byte, time.Duration) {
	if sums.Uptime <= 0 || slices.ContainsFunc(ids, isSumsEntry) {
		return ids, 0
	}
	entries := chooseEntries(ids, sums, sequence)
	slices.SortFunc(entries, compareEntries)
	at, _ := slices.BinarySearchFunc(ids, newEntry(0), compareEntries)
	return slices.Insert(ids, at, entries...), sums.Uptime
}

// chooseEntries returns the entries that fit into the record with this sequence number. Firmware checksums are the
// first to take turns, because they matter only while a host cannot report for a while.
func chooseEntries(ids [][16]byte, sums haven.DiskSums, sequence uint64) [][16]byte {
	room := MaxVMs - len(ids)
	disks := packSums(ids, sums.VMs, firstDiskEntry)
	inTurns := packSums(ids, sums.Firmware.VMs, firstFirmwareEntry)
	always := packCopying(ids, sums.Copying)
	if len(inTurns) > 0 {
		uptime := newEntry(firmwareUptimeEntry)
		binary.LittleEndian.PutUint64(uptime[offEntryData:], uint64(sums.Firmware.Uptime))
		always = append(always, uptime)
	}
	if len(always)+len(disks) < room {
		always = append(always, disks...)
	} else {
		inTurns = append(disks, inTurns...)
	}
	entries := always[:min(len(always), room)]
	taken := min(len(inTurns), room-len(entries))
	for i := range taken {
		next := sequence*uint64(taken) + uint64(i)
		entries = append(entries, inTurns[next%uint64(len(inTurns))])
	}
	return entries
}

// packSums returns the entries of one range of checksums, without those that would be empty.
func packSums[Sum ~uint32](ids [][16]byte, sums map[haven.VMID]Sum, firstEntry int) (entries [][16]byte) {
	for first := 0; first < len(ids) && len(sums) > 0; first += sumsPerEntry {
		entry := newEntry(firstEntry + first/sumsPerEntry)
		for i, id := range ids[first:min(first+sumsPerEntry, len(ids))] {
			binary.LittleEndian.PutUint32(entry[offEntryData+4*i:], uint32(sums[haven.VMID(formatUUID(id))]))
		}
		if !blank(entry[offEntryData:]) {
			entries = append(entries, entry)
		}
	}
	return entries
}

func packCopying(ids [][16]byte, copying []haven.VMID) (entries [][16]byte) {
	for first := 0; first < len(ids) && len(copying) > 0; first += bitsPerEntry {
		entry := newEntry(firstCopyingEntry + first/bitsPerEntry)
		for i, id := range ids[first:min(first+bitsPerEntry, len(ids))] {
			if slices.Contains(copying, haven.VMID(formatUUID(id))) {
				entry[offEntryData+i/8] |= 1 << (i % 8)
			}
		}
		if !blank(entry[offEntryData:]) {
			entries = append(entries, entry)
		}
	}
	return entries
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

// unpackDiskSums reads the checksum entries of a record, which lack the uptime of the disk checksums.
func unpackDiskSums(entries []byte, vms []haven.VMID, earlier *haven.DiskSums) (sums haven.DiskSums) {
	sums.VMs = unpackSums(entries, firstDiskEntry, vms, earlier.VMs)
	sums.Firmware.VMs = unpackSums(entries, firstFirmwareEntry, vms, earlier.Firmware.VMs)
	for entry := range slices.Chunk(entries, 16) {
		switch number := entryNumber(entry); {
		case number == firmwareUptimeEntry:
			sums.Firmware.Uptime = time.Duration(binary.LittleEndian.Uint64(entry[offEntryData:]))
		case number >= firstCopyingEntry:
			first := (number - firstCopyingEntry) * bitsPerEntry
			for i := range min(bitsPerEntry, len(vms)-first) {
				if entry[offEntryData+i/8]&(1<<(i%8)) != 0 {
					sums.Copying = append(sums.Copying, vms[first+i])
				}
			}
		}
	}
	return sums
}

// unpackSums reads one range of checksums. It returns the earlier map itself if that has the same.
func unpackSums[Sum ~uint32](entries []byte, firstEntry int, vms []haven.VMID, earlier map[haven.VMID]Sum) map[haven.VMID]Sum {
	each := func(found func(haven.VMID, Sum)) {
		for entry := range slices.Chunk(entries, 16) {
			for i := range sumsPerEntry {
				at := (entryNumber(entry)-firstEntry)*sumsPerEntry + i
				sum := Sum(binary.LittleEndian.Uint32(entry[offEntryData+4*i:]))
				if at >= 0 && at < len(vms) && sum != 0 {
					found(vms[at], sum)
				}
			}
		}
	}
	count, same := 0, true
	each(func(id haven.VMID, sum Sum) {
		count++
		same = same && earlier[id] == sum
	})
	switch {
	case count == 0:
		return nil
	case same && count == len(earlier):
		return earlier
	}
	sums := make(map[haven.VMID]Sum, count)
	each(func(id haven.VMID, sum Sum) { sums[id] = sum })
	return sums
}
