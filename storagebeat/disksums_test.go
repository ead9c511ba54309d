package storagebeat

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	haven "github.com/haven-ha/haven"
)

func TestDiskSumsInARecord(t *testing.T) {
	for vms, fit := range map[int]int{1: 1, 4: 4, 173: 173, 200: 93, MaxVMs: 0} {
		b := fullHeartbeat()
		b.Sequence = 67 // With 200 VMs, it is the first checksums' turn.
		b.VMs, b.Complete, b.Disks = nil, true, haven.DiskSums{Uptime: time.Hour, VMs: map[haven.VMID]haven.DiskSum{}}
		for i := range vms {
			id := haven.VMID(fmt.Sprintf("%08x-0000-4000-8000-000000000000", i))
			if i == vms-1 {
				id = "ffffffff-ffff-4fff-bfff-ffffffffffff" // It sorts after the checksums.
			}
			b.VMs, b.Disks.VMs[id] = append(b.VMs, id), haven.DiskSum(i+1)
		}
		record := mustEncode(t, b)
		got, err := Decode(record)
		if err != nil || !got.Complete || !slices.Equal(got.VMs, b.VMs) || got.Disks.Uptime != time.Hour || len(got.Disks.VMs) != fit {
			t.Fatalf("%d VMs: read %d with %d checksums, want %d: %v", vms, len(got.VMs), len(got.Disks.VMs), fit, err)
		}
		for id, sum := range got.Disks.VMs {
			if sum != b.Disks.VMs[id] {
				t.Errorf("%d VMs: %s has the checksum %d, want %d", vms, id, sum, b.Disks.VMs[id])
			}
		}
		b.Disks.VMs[b.VMs[0]] = 999
		if next, err := decode(mustEncode(t, b), &got); fit > 0 && (err != nil || next.Disks.VMs[b.VMs[0]] != 999 || got.Disks.VMs[b.VMs[0]] != 1) {
			t.Errorf("%d VMs: a changed checksum is lost, or changes the earlier heartbeat: %v", vms, err)
		}
		record[offFlags] &^= byte(flagDiskSums) // An older reader ignores that.
		old, err := Decode(resum(record))
		if err != nil || !old.Complete || slices.ContainsFunc(b.VMs, func(id haven.VMID) bool { return !slices.Contains(old.VMs, id) }) {
			t.Errorf("%d VMs: an older reader misses some: %v", vms, err)
		}
	}
}

// A VM whose UUID looks like checksums must stay in the list (P1).
func TestVMWithTheMarkerOfDiskSums(t *testing.T) {
	const id = "ffd15c00-0000-4000-8000-000000000000"
	b := fullHeartbeat()
	b.VMs, b.Disks = []haven.VMID{id}, haven.DiskSums{Uptime: time.Hour, VMs: map[haven.VMID]haven.DiskSum{id: 7}}
	if got, err := Decode(mustEncode(t, b)); err != nil || !slices.Equal(got.VMs, b.VMs) {
		t.Errorf("read %v, %v", got.VMs, err)
	}
}

func TestChecksumsThatDoNotFitTakeTurns(t *testing.T) {
	for vms, records := range map[int]int{1: 1, 136: 1, 160: 4, 200: 5, 220: 19, MaxVMsWithSums: 154} {
		b := fullHeartbeat()
		b.VMs, b.Complete = nil, true
		b.Disks = haven.DiskSums{Uptime: time.Hour, VMs: map[haven.VMID]haven.DiskSum{}}
		b.Disks.Firmware = haven.FirmwareSums{Uptime: time.Minute, VMs: map[haven.VMID]haven.FirmwareSum{}}
		for i := range vms {
			id := haven.VMID(fmt.Sprintf("%08x-0000-4000-8000-000000000000", i))
			b.VMs = append(b.VMs, id)
			b.Disks.VMs[id] = haven.DiskSum(i + 1)
			b.Disks.Firmware.VMs[id] = haven.FirmwareSum(i + 1000)
		}
		if vms < MaxVMsWithSums { // Block copies would take the last entry.
			b.Disks.Copying = slices.Compact([]haven.VMID{b.VMs[0], b.VMs[vms-1]})
		}
		disks, firmware := map[haven.VMID]haven.DiskSum{}, map[haven.VMID]haven.FirmwareSum{}
		for range records {
			b.Sequence++
			got, err := Decode(mustEncode(t, b))
			if err != nil || !slices.Equal(got.VMs, b.VMs) {
				t.Fatalf("%d VMs: read %d: %v", vms, len(got.VMs), err)
			}
			if !slices.Equal(got.Disks.Copying, b.Disks.Copying) || got.Disks.Firmware.Uptime != time.Minute {
				t.Errorf("%d VMs: %v have a block copy, and the firmware was read at %s", vms, got.Disks.Copying, got.Disks.Firmware.Uptime)
			}
			maps.Copy(disks, got.Disks.VMs)
			maps.Copy(firmware, got.Disks.Firmware.VMs)
		}
		if !maps.Equal(disks, b.Disks.VMs) || !maps.Equal(firmware, b.Disks.Firmware.VMs) {
			t.Errorf("%d VMs: %d records have %d disk and %d firmware checksums, or wrong ones", vms, records, len(disks), len(firmware))
		}
	}
}
