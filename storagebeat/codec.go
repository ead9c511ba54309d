package storagebeat

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
)

// RecordSize is the size of a record in bytes: one page, and a multiple of
// every sector size in use, so that most storage writes it whole or not at all.
const RecordSize = 4096

// MaxVMs is how many VM ids fit into a record. With more, the list is cut and
// marked incomplete.
const MaxVMs = (offTail - offVMs) / 16

// The layout of a record; numbers are little-endian. Unused bytes are zero.
//
//	   0  magic             8 bytes
//	   8  version           u16
//	  10  writer, leave     u8, u8
//	  12  checksum          u32, CRC-32C of the record with this field zero
//	  16  flags             u32
//	  20  number of entries u32, in the list at 384
//	  24  store id          16 bytes
//	  40  incarnation, sequence, interval (ns), generation, term, watchdog (ns)   u64 each
//	  88  machine           u32 each for system UUID and state ID
//	  96  host, boot, state, master   64 bytes each: length u8, then text
//	 352  departures        8 × u32
//	 384  VM ids            16 bytes each, and disk checksums; see sumsMarker
//	4080  uptime (ns) at which the disk checksums were read   u64
//	4088  sequence again: detects a torn record independently of the checksum
//
// A newer release may put optional data in unused flags, which older readers
// ignore. Any other change needs a new format version, which must not be written until
// every agent and helper can read it.
const (
	offVersion  = 8
	offWriter   = 10
	offLeave    = 11
	offSum      = 12
	offFlags    = 16
	offCount    = 20
	offStore    = 24
	offNumbers  = 40
	offMachine  = 88
	offNames    = 96
	offDeparted = 352
	offVMs      = 384
	offTail     = 4080
	offSequence = 4088

	nameSize      = 64
	recordVersion = 1
)

const (
	flagIsolated uint32 = 1 << iota
	flagKnowsLedger
	flagComplete
	flagReleasing
	flagResetting
	flagMayDepart
	flagDiskSums
	flagPoweringOff
	flagLease
	flagEnd // the first unused flag
)

var recordMagic = [8]byte{'H', 'A', 'V', 'E', 'N', 'B', 'T', '\n'}

// Reasons why a record is not a valid heartbeat. None is evidence about its host.
var (
	// ErrBlank is returned when nothing was written yet.
	ErrBlank = errors.New("nothing was written here yet")
	// ErrTorn is returned when the checksum does not fit: the record is damaged,
	// or was read in the middle of a write.
	ErrTorn = errors.New("torn or damaged record")
	// ErrForeign is returned when a record or an identity belongs to another store,
	// cluster or host, or is not in Haven's format.
	ErrForeign = errors.New("foreign data")
	// ErrVersion is returned when a record is of another format version.
	ErrVersion = errors.New("unknown record version")
)

// The index of a leave reason is its number in the record.
func leaveReasons() []haven.LeaveReason {
	return []haven.LeaveReason{haven.LeaveNone, haven.LeaveStopped, haven.LeaveShutdown, haven.LeaveUninstall}
}

// Encode returns a heartbeat as a record of RecordSize bytes, with the VM IDs sorted.
// IDs that do not fit or are not UUIDs are omitted, and the list is then marked
// incomplete. Encode fails only for invalid input, such as a name that is too long.
func Encode(b Heartbeat) ([]byte, error) {
	r := make([]byte, RecordSize)
	ids, all := packVMs(b.VMs)
	b.Complete = b.Complete && all
	ids, uptime := withDiskSums(ids, b.Disks, b.Sequence)
	b.Disks.Uptime = uptime
	binary.LittleEndian.PutUint64(r[offTail:], uint64(uptime))
	if err := encodeHead(r, &b, len(ids)); err != nil {
		return nil, err
	}
	for i, id := range ids {
		copy(r[offVMs+16*i:], id[:])
	}
	binary.LittleEndian.PutUint64(r[offSequence:], b.Sequence)
	binary.LittleEndian.PutUint32(r[offSum:], checksum(r))
	return r, nil
}

// encodeHead writes the fields before the VM list, except the checksum. vms is the list's length.
func encodeHead(r []byte, b *Heartbeat, vms int) error {
	if _, err := haven.ParseHostID(string(b.Host)); err != nil {
		return fmt.Errorf("encode heartbeat: %w", err)
	}
	if b.Writer != WriterAgent && b.Writer != WriterHelper {
		return fmt.Errorf("encode heartbeat: unknown %s", b.Writer)
	}
	leave := slices.Index(leaveReasons(), b.Left)
	if leave < 0 {
		return fmt.Errorf("encode heartbeat: unknown leave reason %q", b.Left)
	}
	if b.Interval < 0 || b.Watchdog < 0 {
		return fmt.Errorf("encode heartbeat: interval %s and watchdog %s must not be negative", b.Interval, b.Watchdog)
	}
	copy(r, recordMagic[:])
	binary.LittleEndian.PutUint16(r[offVersion:], recordVersion)
	r[offWriter], r[offLeave] = byte(b.Writer), byte(leave)
	copy(r[offStore:], b.Store[:])
	for i, n := range []uint64{
		uint64(b.Incarnation), b.Sequence, uint64(b.Interval), b.Term.Generation, b.Term.Term, uint64(b.Watchdog),
	} {
		binary.LittleEndian.PutUint64(r[offNumbers+8*i:], n)
	}
	binary.LittleEndian.PutUint32(r[offMachine:], b.Machine.UUID)
	binary.LittleEndian.PutUint32(r[offMachine+4:], b.Machine.State)
	for i, s := range namesOf(b) {
		if len(s) >= nameSize {
			return fmt.Errorf("encode heartbeat: name %q is longer than %d bytes", s, nameSize-1)
		}
		at := offNames + nameSize*i
		r[at] = byte(len(s))
		copy(r[at+1:], s)
	}
	for i, sum := range b.Departed {
		binary.LittleEndian.PutUint32(r[offDeparted+4*i:], sum)
	}
	binary.LittleEndian.PutUint32(r[offCount:], uint32(vms))
	binary.LittleEndian.PutUint32(r[offFlags:], flagsOf(b))
	return nil
}

// namesOf returns a heartbeat's string fields in record order.
func namesOf(b *Heartbeat) [4]string {
	return [4]string{string(b.Host), string(b.Boot), string(b.State), string(b.Master)}
}

func flagsOf(b *Heartbeat) uint32 {
	var f uint32
	if b.Isolated {
		f |= flagIsolated
	}
	if b.KnowsLedger {
		f |= flagKnowsLedger
	}
	if b.MayDepart {
		f |= flagMayDepart
	}
	if b.Releasing {
		f |= flagReleasing
	}
	if b.Resetting {
		f |= flagResetting
	}
	if b.PoweringOff {
		f |= flagPoweringOff
	}
	if b.Lease {
		f |= flagLease
	}
	if b.Disks.Uptime > 0 {
		f |= flagDiskSums
	}
	if b.Complete {
		f |= flagComplete
	}
	return f
}

// packVMs returns the IDs sorted and deduplicated, and reports whether all were valid and fit.
func packVMs(vms []haven.VMID) (ids [][16]byte, all bool) {
	ids, all = make([][16]byte, 0, len(vms)), true
	for _, vm := range vms {
		id, ok := parseUUID(string(vm))
		if !ok {
			all = false
			continue
		}
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
	ids = slices.Compact(ids)
	if len(ids) > MaxVMs {
		return ids[:MaxVMs], false
	}
	return ids, all
}

// Decode parses a record. It accepts only the output of Encode, from this or a newer
// version. Its errors wrap ErrBlank, ErrTorn, ErrForeign or ErrVersion.
func Decode(r []byte) (Heartbeat, error) { return decode(r, &Heartbeat{}) }

// decode is Decode, but reuses the unchanged strings and VM list of an earlier heartbeat.
// That avoids allocations, because they rarely change and are read every second.
func decode(r []byte, earlier *Heartbeat) (Heartbeat, error) {
	if len(r) != RecordSize {
		return Heartbeat{}, fmt.Errorf("%d bytes instead of %d: %w", len(r), RecordSize, ErrTorn)
	}
	if blank(r) {
		return Heartbeat{}, ErrBlank
	}
	if [8]byte(r) != recordMagic {
		return Heartbeat{}, fmt.Errorf("starts with % x: %w", r[:8], ErrForeign)
	}
	if !recordIntact(r) {
		return Heartbeat{}, ErrTorn
	}
	if v := binary.LittleEndian.Uint16(r[offVersion:]); v != recordVersion {
		return Heartbeat{}, fmt.Errorf("version %d, this program supports %d: %w", v, recordVersion, ErrVersion)
	}
	b, err := unpack(r, earlier)
	if err != nil {
		return Heartbeat{}, err
	}
	// A record with a valid checksum but a non-canonical encoding was written by another
	// program, so its meaning is unknown.
	var head [offVMs]byte
	entries := int(binary.LittleEndian.Uint32(r[offCount:]))
	if err := encodeHead(head[:], &b, entries); err != nil || !sameKnownFields(head[:], r) || !ascending(r[offVMs:offTail], entries) {
		return Heartbeat{}, fmt.Errorf("not in canonical form: %w", ErrForeign)
	}
	return b, nil
}

// sameKnownFields reports whether r matches own, its re-encoded head, apart from the checksum
// and what a newer version may have added. It runs for every heartbeat read, so it copies nothing.
func sameKnownFields(own, r []byte) bool {
	if binary.LittleEndian.Uint32(own[offFlags:]) != binary.LittleEndian.Uint32(r[offFlags:])&(flagEnd-1) {
		return false
	}
	for _, known := range [][2]int{
		{0, offSum}, {offCount, offNumbers + 6*8}, {offNames, offNames + 4*nameSize},
	} {
		if !bytes.Equal(own[known[0]:known[1]], r[known[0]:known[1]]) {
			return false
		}
	}
	return true
}

// ascending reports whether list holds vms strictly ascending IDs, followed by zeros.
func ascending(list []byte, vms int) bool {
	for at := 16; at < 16*vms; at += 16 {
		if bytes.Compare(list[at-16:at], list[at:at+16]) >= 0 {
			return false
		}
	}
	return blank(list[16*vms:])
}

func unpack(r []byte, earlier *Heartbeat) (Heartbeat, error) {
	var numbers [6]uint64
	for i := range numbers {
		numbers[i] = binary.LittleEndian.Uint64(r[offNumbers+8*i:])
	}
	names := namesOf(earlier)
	for i := range names {
		at := offNames + nameSize*i
		n := int(r[at])
		if n >= nameSize {
			return Heartbeat{}, fmt.Errorf("name of %d bytes: %w", n, ErrForeign)
		}
		if name := r[at+1 : at+1+n]; string(name) != names[i] {
			names[i] = string(name)
		}
	}
	leaves := leaveReasons()
	leave, count := int(r[offLeave]), binary.LittleEndian.Uint32(r[offCount:])
	if leave >= len(leaves) || count > MaxVMs {
		return Heartbeat{}, fmt.Errorf("leave reason %d, %d VMs: %w", leave, count, ErrForeign)
	}
	flags := binary.LittleEndian.Uint32(r[offFlags:])
	b := Heartbeat{
		Store:       StoreID(r[offStore : offStore+16]),
		Writer:      Writer(r[offWriter]),
		Host:        haven.HostID(names[0]),
		Boot:        haven.BootID(names[1]),
		State:       haven.StateID(names[2]),
		Master:      haven.HostID(names[3]),
		Incarnation: haven.Incarnation(numbers[0]),
		Machine:     Machine{UUID: binary.LittleEndian.Uint32(r[offMachine:]), State: binary.LittleEndian.Uint32(r[offMachine+4:])},
		Sequence:    numbers[1],
		Interval:    time.Duration(numbers[2]),
		Term:        haven.Term{Generation: numbers[3], Term: numbers[4]},
		Watchdog:    time.Duration(numbers[5]),
		Left:        leaves[leave],
		Isolated:    flags&flagIsolated != 0,
		KnowsLedger: flags&flagKnowsLedger != 0,
		Complete:    flags&flagComplete != 0,
		MayDepart:   flags&flagMayDepart != 0,
		Releasing:   flags&flagReleasing != 0,
		Resetting:   flags&flagResetting != 0,
		PoweringOff: flags&flagPoweringOff != 0,
		Lease:       flags&flagLease != 0,
	}
	for i := range b.Departed {
		b.Departed[i] = binary.LittleEndian.Uint32(r[offDeparted+4*i:])
	}
	ids, sums := r[offVMs:offVMs+16*count], []byte(nil)
	if flags&flagDiskSums != 0 {
		ids, sums = splitDiskSums(ids)
	}
	b.VMs = unpackVMs(ids, earlier.VMs)
	if flags&flagDiskSums != 0 {
		b.Disks = unpackDiskSums(sums, b.VMs, &earlier.Disks)
		b.Disks.Uptime = time.Duration(binary.LittleEndian.Uint64(r[offTail:]))
	}
	return b, nil
}

// unpackVMs decodes a list of IDs. It returns earlier if the list is unchanged.
func unpackVMs(list []byte, earlier []haven.VMID) []haven.VMID {
	same := len(list) == 16*len(earlier)
	for i := 0; same && i < len(earlier); i++ {
		same = isTextOf([16]byte(list[16*i:]), string(earlier[i]))
	}
	if same {
		return earlier
	}
	vms := slices.Grow([]haven.VMID(nil), len(list)/16)
	for id := range slices.Chunk(list, 16) {
		vms = append(vms, haven.VMID(formatUUID([16]byte(id))))
	}
	return slices.Clip(vms)
}

// DecodeAt decodes a record and verifies that it belongs to the store, and to the host
// and writer of raw. It returns raw.Err if that is set, and otherwise the errors of Decode.
func DecodeAt(store StoreID, raw RawHeartbeat) (Heartbeat, error) {
	return decodeAt(store, raw, &Heartbeat{})
}

func decodeAt(store StoreID, raw RawHeartbeat, earlier *Heartbeat) (Heartbeat, error) {
	if raw.Err != nil {
		return Heartbeat{}, raw.Err
	}
	b, err := decode(raw.Data, earlier)
	if err != nil {
		return Heartbeat{}, err
	}
	if b.Store != store {
		return Heartbeat{}, fmt.Errorf("written for store %s: %w", b.Store, ErrForeign)
	}
	if b.Host != raw.Host || b.Writer != raw.Writer {
		return Heartbeat{}, fmt.Errorf("written by %s of %s: %w", b.Writer, b.Host, ErrForeign)
	}
	return b, nil
}

// recordIntact reports whether a heartbeat or pill record is intact, and not torn between two writes.
func recordIntact(r []byte) bool {
	return binary.LittleEndian.Uint32(r[offSum:]) == checksum(r) &&
		([8]byte(r) == pillMagic || bytes.Equal(r[offSequence:offSequence+8], r[offNumbers+8:offNumbers+16]))
}

func checksum(r []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(0, table, r[:offSum])
	sum = crc32.Update(sum, table, make([]byte, 4))
	return crc32.Update(sum, table, r[offSum+4:RecordSize])
}

func blank(r []byte) bool { return bytes.Count(r, []byte{0}) == len(r) }

// Claims returns the host that a possibly damaged record of this store names. A torn write keeps the store
// ID and host name together, because they are in one sector.
func Claims(store StoreID, r []byte) (haven.HostID, bool) {
	if len(r) != RecordSize || [8]byte(r) != recordMagic || StoreID(r[offStore:offStore+16]) != store {
		return "", false
	}
	n := int(r[offNames])
	if n >= nameSize {
		return "", false
	}
	host, err := haven.ParseHostID(string(r[offNames+1 : offNames+1+n]))
	return host, err == nil
}
