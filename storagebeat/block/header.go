package block

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// Offsets of the mailboxes (if they fit before checkAt), of the scratch blocks
	// for test writes, and of the slots.
	mailAt  = 64 << 10
	checkAt = 512 << 10
	slotsAt = 1 << 20
	// maxBlock is the largest physical sector size that the format supports.
	maxBlock = 64 << 10
	// MaxSlots is the maximum number of hosts in a store. The ledger has the same limit.
	MaxSlots = 1024
	// DefaultSlots is the default number of slots in a new store. A full scan of this
	// many reads 512 KiB.
	DefaultSlots = 64
)

// The layout of the header; numbers are little-endian. Unused bytes are zero.
//
//	 0  magic            8 bytes
//	 8  version          u16
//	12  checksum         u32, CRC-32C of the header with this field zero
//	16  slots            u32
//	20  block            u32, bytes from record to record
//	24  logical sector   u32
//	32  store id         16 bytes
//	48  cluster          64 bytes: length u8, then text
const (
	headerSize = blockio.Align
	// In a store of mailVersion, the mailboxes follow the slots. In a store of
	// headerVersion they precede the slots if they fit, and otherwise do not exist.
	// Mailboxes before the slots need no version of their own, because that area
	// has always been reserved and zeroed.
	headerVersion = 1
	mailVersion   = 2

	offVersion = 8
	offSum     = 12
	offSlots   = 16
	offBlock   = 20
	offLogical = 24
	offStore   = 32
	offCluster = 48
	nameSize   = 64
)

var headerMagic = [8]byte{'H', 'A', 'V', 'E', 'N', 'B', 'L', 'K'}

// header holds the store's identity and its layout on the device.
type header struct {
	id             storagebeat.Identity
	slots          int
	block          int  // bytes from one record to the next
	logical        int  // logical sector size when the store was created
	mailAfterSlots bool // mailboxes follow the slots
}

// sizeWithoutVote returns the size of the store in bytes, excluding its vote.
func (h header) sizeWithoutVote() int64 {
	area := slotsAt + int64(h.slots)*h.slotSize()
	if h.mailAfterSlots {
		area += int64(h.slots) * int64(h.block)
	}
	return area
}

// mailFitsBefore reports whether the mailboxes fit before the slots.
func (h header) mailFitsBefore() bool { return mailAt+int64(h.slots)*int64(h.block) <= checkAt }

// mailboxOffset returns the offset of a slot's mailbox, or false if the store has no mailboxes.
func (h header) mailboxOffset(slot int) (int64, bool) {
	off := int64(slot-1) * int64(h.block)
	switch {
	case h.mailAfterSlots:
		return slotsAt + int64(h.slots)*h.slotSize() + off, true
	case h.mailFitsBefore():
		return mailAt + off, true
	}
	return 0, false
}

// slotSize returns the size of one slot in bytes.
func (h header) slotSize() int64 { return 2 * int64(h.block) }

// recordOffset returns the offset of a record. Slots are numbered from 1.
func (h header) recordOffset(slot int, w storagebeat.Writer) int64 {
	off := slotsAt + int64(slot-1)*h.slotSize()
	if w == storagebeat.WriterHelper {
		off += int64(h.block)
	}
	return off
}

func (h header) check() error {
	if err := h.id.Check(); err != nil {
		return err
	}
	switch {
	case h.slots < 1 || h.slots > MaxSlots:
		return fmt.Errorf("%d slots: want 1 to %d", h.slots, MaxSlots)
	case h.block < blockio.Align || h.block > maxBlock || h.block%blockio.Align != 0:
		return fmt.Errorf("invalid block size of %d bytes", h.block)
	case h.mailAfterSlots && h.mailFitsBefore():
		return fmt.Errorf("invalid layout: mailboxes follow %d slots, although they fit before them", h.slots)
	case h.logical < 512 || h.logical > blockio.Align || blockio.Align%h.logical != 0:
		return fmt.Errorf("invalid sector size of %d bytes", h.logical)
	}
	return nil
}

// encode encodes the header into p, which must be headerSize bytes long.
func (h header) encode(p []byte) error {
	if err := h.check(); err != nil {
		return err
	}
	clear(p)
	copy(p, headerMagic[:])
	version := uint16(headerVersion)
	if h.mailAfterSlots {
		version = mailVersion
	}
	binary.LittleEndian.PutUint16(p[offVersion:], version)
	binary.LittleEndian.PutUint32(p[offSlots:], uint32(h.slots))
	binary.LittleEndian.PutUint32(p[offBlock:], uint32(h.block))
	binary.LittleEndian.PutUint32(p[offLogical:], uint32(h.logical))
	copy(p[offStore:], h.id.ID[:])
	p[offCluster] = byte(len(h.id.Cluster))
	copy(p[offCluster+1:], h.id.Cluster)
	binary.LittleEndian.PutUint32(p[offSum:], sumOf(p))
	return nil
}

// parse accepts exactly what put writes.
func parse(p []byte) (header, error) {
	switch {
	case blank(p):
		return header{}, fmt.Errorf("the device begins with zeros: %w", storagebeat.ErrNoIdentity)
	case [8]byte(p) != headerMagic:
		return header{}, fmt.Errorf("the device begins with % x: %w", p[:8], storagebeat.ErrForeign)
	case binary.LittleEndian.Uint32(p[offSum:]) != sumOf(p):
		return header{}, fmt.Errorf("the store's header is damaged: %w", storagebeat.ErrForeign)
	}
	v := binary.LittleEndian.Uint16(p[offVersion:])
	if v != headerVersion && v != mailVersion {
		return header{}, fmt.Errorf("store format %d, this program supports %d and %d: %w", v, headerVersion, mailVersion, storagebeat.ErrForeign)
	}
	n := int(p[offCluster])
	if n >= nameSize {
		return header{}, fmt.Errorf("cluster name of %d bytes: %w", n, storagebeat.ErrForeign)
	}
	h := header{
		mailAfterSlots: v == mailVersion,
		slots:          int(binary.LittleEndian.Uint32(p[offSlots:])),
		block:          int(binary.LittleEndian.Uint32(p[offBlock:])),
		logical:        int(binary.LittleEndian.Uint32(p[offLogical:])),
		id:             storagebeat.Identity{ID: storagebeat.StoreID(p[offStore : offStore+16]), Cluster: string(p[offCluster+1 : offCluster+1+n])},
	}
	again := make([]byte, headerSize)
	if err := h.encode(again); err != nil {
		return header{}, fmt.Errorf("%w: %w", err, storagebeat.ErrForeign)
	}
	if !bytes.Equal(again, p) {
		return header{}, fmt.Errorf("the header is not in canonical form: %w", storagebeat.ErrForeign)
	}
	return h, nil
}

// checkGeometry returns ErrForeign if the device's size or sector sizes no longer suit the store.
func (h header) checkGeometry(g blockio.Geometry) error {
	switch {
	case g.Logical != h.logical:
		return fmt.Errorf("the device has sectors of %d bytes, the store was created with %d: %w", g.Logical, h.logical, storagebeat.ErrForeign)
	case g.Physical > h.block:
		return fmt.Errorf("the device has physical sectors of %d bytes, the store was created for %d: %w", g.Physical, h.block, storagebeat.ErrForeign)
	case g.Size < h.sizeWithoutVote():
		return fmt.Errorf("the device has %d bytes, the store needs %d: %w", g.Size, h.sizeWithoutVote(), storagebeat.ErrForeign)
	}
	return nil
}

func sumOf(p []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(0, table, p[:offSum])
	sum = crc32.Update(sum, table, make([]byte, 4))
	return crc32.Update(sum, table, p[offSum+4:headerSize])
}

func blank(p []byte) bool { return len(bytes.TrimLeft(p, "\x00")) == 0 }
