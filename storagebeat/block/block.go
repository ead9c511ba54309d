package block

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

// OptionFile accepts a regular file in place of a block device when it is "yes".
// It is for tests, whose hosts all run on one machine.
const OptionFile = "regular-file"

// Type returns the type of stores on block devices.
func Type() storagebeat.Type {
	return storagebeat.Type{Name: storagebeat.TypeBlock, Open: func(o storagebeat.OpenOptions) (storagebeat.Backend, error) {
		if err := o.Known(OptionFile); err != nil {
			return nil, err
		}
		if !filepath.IsAbs(o.Path) {
			return nil, fmt.Errorf("open store: path %q is not absolute", o.Path)
		}
		return &store{path: o.Path, cluster: o.Cluster, allowRegularFile: o.Options[OptionFile] == "yes", now: time.Now}, nil
	}}
}

// store is one device. It is not safe for concurrent use.
type store struct {
	path             string
	cluster          string // required cluster name; empty accepts any
	allowRegularFile bool
	now              func() time.Time

	// reading and writing stay open between heartbeats. Reopening a device for writing
	// would make udev probe it for file systems each time.
	reading, writing *blockio.Device

	head         header    // last header read; the fields below cache that store's state
	lastFullScan time.Time // when all slots were last read; zero for never
	// searched lists the missing hosts for which ReadHosts last scanned all slots.
	searched      []haven.HostID
	owners        map[int]haven.HostID
	writtenSlots  map[haven.HostID]int
	contestedSlot slotWatch
	buf           []byte
}

const chunk = 1 << 20

// rereads is the number of immediate retries for a torn record. A concurrent write
// has finished by then.
const rereads = 2

// ReadAll implements storagebeat.Backend.
func (s *store) ReadAll(ctx context.Context) (storagebeat.Contents, error) {
	d, err := s.device(ctx, false)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	slots, err := s.scan(ctx, d)
	if err != nil {
		s.closeDevices()
		return storagebeat.Contents{}, err
	}
	s.lastFullScan = s.now()
	return s.contents(ctx, d, slots)
}

// ReadHosts scans all slots every scanEvery to locate the hosts, or after scanMissing
// if it is asked for a missing host that it has not searched for yet.
const (
	scanEvery   = 30 * time.Second
	scanMissing = 5 * time.Second
)

// errSlotNotLocated marks the record of a host whose slot is not known yet. The record may exist.
var errSlotNotLocated = errors.New("its slot has not been searched for since the last full scan")

// ReadHosts implements storagebeat.HostReader. It reads the slots in which the hosts
// were last found.
func (s *store) ReadHosts(ctx context.Context, hosts []haven.HostID) (storagebeat.Contents, error) {
	d, err := s.device(ctx, false)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	placed := map[haven.HostID]bool{}
	for _, host := range s.owners {
		placed[host] = true
	}
	missing := slices.DeleteFunc(slices.Clone(hosts), func(h haven.HostID) bool { return placed[h] })
	fresh := slices.ContainsFunc(missing, func(h haven.HostID) bool { return !slices.Contains(s.searched, h) })
	if age := s.now().Sub(s.lastFullScan); s.lastFullScan.IsZero() || age >= scanEvery || (fresh && age >= scanMissing) {
		c, err := s.ReadAll(ctx)
		if err == nil {
			s.searched = missing // Hosts that this scan found are no longer missing in the next call.
		}
		return c.Of(hosts), err
	}
	var slots []slotData
	for _, n := range slices.Sorted(maps.Keys(s.owners)) {
		if !slices.Contains(hosts, s.owners[n]) {
			continue
		}
		at, err := s.read(d, n)
		if err == nil && at.torn() {
			at, err = s.reread(ctx, d, at)
		}
		if err != nil {
			s.closeDevices()
			return storagebeat.Contents{}, err
		}
		slots = append(slots, at)
	}
	c, err := s.contents(ctx, d, slots)
	for _, h := range missing {
		for _, w := range writers {
			c.Heartbeats = append(c.Heartbeats, storagebeat.RawHeartbeat{Host: h, Writer: w, Err: errSlotNotLocated})
		}
	}
	return c.Of(hosts), err
}

// contents returns the heartbeats and poison pills of the given slots.
func (s *store) contents(ctx context.Context, d *blockio.Device, slots []slotData) (storagebeat.Contents, error) {
	c := storagebeat.Contents{Identity: s.head.id}
	for _, at := range slots {
		c.Heartbeats = append(c.Heartbeats, at.records(s.head.id.ID)...)
	}
	markDuplicates(c.Heartbeats)
	if err := s.readPills(ctx, d, slots, &c); err != nil {
		s.closeDevices()
		return storagebeat.Contents{}, err
	}
	return c, nil
}

// markDuplicates replaces the records of a host that has two slots with an error,
// because there is no way to know which slot is current.
func markDuplicates(all []storagebeat.RawHeartbeat) {
	type key struct {
		host   haven.HostID
		writer storagebeat.Writer
	}
	first := map[key]int{}
	for i, r := range all {
		k := key{r.Host, r.Writer}
		j, twice := first[k]
		if !twice || r.Host == "" {
			first[k] = i
			continue
		}
		all[j].Data, all[j].Err = nil, fmt.Errorf("slots %d and %d: %w", all[j].Slot, r.Slot, errTwoSlots)
		all[i].Host = "" // Report the host only once.
		all[i].Data, all[i].Err = nil, all[j].Err
	}
}

var errTwoSlots = errors.New("two slots hold records of this host")

// Write implements storagebeat.Backend.
func (s *store) Write(ctx context.Context, raw storagebeat.RawHeartbeat) error {
	d, err := s.device(ctx, true)
	if err != nil {
		return err
	}
	b, err := storagebeat.DecodeAt(s.head.id.ID, raw)
	if err != nil {
		return fmt.Errorf("heartbeat for store %s: %w", s.head.id.ID, err)
	}
	slot, err := s.slotForWrite(ctx, d, raw)
	if err != nil {
		return s.closeOnIOError(fmt.Errorf("find a slot for heartbeat %d: %w", b.Sequence, err))
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p := s.buffer(storagebeat.RecordSize)
	copy(p, raw.Data)
	if err := d.WriteAt(p, s.head.recordOffset(slot, raw.Writer)); err != nil {
		return s.closeOnIOError(fmt.Errorf("write heartbeat %d: %w", b.Sequence, err))
	}
	s.writtenSlots[raw.Host], s.owners[slot] = slot, raw.Host
	return nil
}

// closeOnIOError returns err, and closes the devices unless err is only about slot assignment.
func (s *store) closeOnIOError(err error) error {
	if !errors.Is(err, storagebeat.ErrNoSlot) && !errors.Is(err, storagebeat.ErrSlotTaken) {
		s.closeDevices()
	}
	return err
}

// device returns the open device, after verifying that the path still refers to it
// and that it holds a store of this cluster.
func (s *store) device(ctx context.Context, write bool) (*blockio.Device, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	kept := &s.reading
	if write {
		kept = &s.writing
	}
	if *kept != nil && !(*kept).Is(s.path) {
		s.closeDevices() // The path is gone, or refers to another device.
	}
	if *kept == nil {
		d, err := blockio.OpenDevice(s.path, blockio.DeviceMode{Write: write, File: s.allowRegularFile})
		if err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
		*kept = d
	}
	h, err := s.identify(*kept, write)
	if err != nil {
		s.closeDevices()
		return nil, err
	}
	if h != s.head {
		s.head = h
		s.lastFullScan, s.owners, s.writtenSlots, s.contestedSlot = time.Time{}, map[int]haven.HostID{}, map[haven.HostID]int{}, slotWatch{}
	}
	return *kept, nil
}

// identify reads and validates the header. It runs for every operation, to detect a device
// that has been replaced.
func (s *store) identify(d *blockio.Device, write bool) (header, error) {
	h, err := readHeader(d)
	if err != nil {
		return header{}, err
	}
	if s.cluster != "" && h.id.Cluster != s.cluster {
		return header{}, fmt.Errorf("store %s of cluster %q, want cluster %q: %w", h.id.ID, h.id.Cluster, s.cluster, storagebeat.ErrForeign)
	}
	g, err := d.Geometry()
	if err != nil {
		return header{}, err
	}
	if write && g.ReadOnly { // The kernel may accept writes to a device that was set read-only, and discard them.
		return header{}, blockio.ErrReadOnly
	}
	return h, h.checkGeometry(g)
}

// blankAfterHeader is how many of the unused bytes after the header are checked. Some formats begin there
// and may leave the first 4 KiB as they are: Linux RAID and bcache at 4 KiB, and ZFS at 16 KiB.
const blankAfterHeader = 16 << 10

// readHeader returns the store's header, or ErrForeign if the device has been formatted for another use.
func readHeader(d *blockio.Device) (header, error) {
	p := blockio.Buffer(headerSize + blankAfterHeader)
	if err := d.ReadAt(p, 0); err != nil {
		return header{}, fmt.Errorf("read header: %w", err)
	}
	h, err := parse(p[:headerSize])
	if err == nil && !blank(p[headerSize:]) {
		return header{}, fmt.Errorf("other data follows the store's header, so the device may have been put to another use: %w", storagebeat.ErrForeign)
	}
	return h, err
}

// buffer returns n zeroed, aligned bytes, which are valid until the next call.
func (s *store) buffer(n int) []byte {
	if len(s.buf) < n {
		s.buf = blockio.Buffer(n)
	}
	clear(s.buf[:n])
	return s.buf[:n]
}

// closeDevices closes both handles; the next operation reopens the device. Errors
// are ignored, because every write was synchronous.
func (s *store) closeDevices() {
	for _, d := range []**blockio.Device{&s.reading, &s.writing} {
		if *d != nil {
			_ = (*d).Close()
			*d = nil
		}
	}
}

// Close implements storagebeat.Backend.
func (s *store) Close() error {
	s.closeDevices()
	return nil
}
