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

// OptionFile takes a regular file for a device when it is "yes". It is for tests:
// nothing but the hosts of one test sees such a file.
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
		return &store{path: o.Path, cluster: o.Cluster, file: o.Options[OptionFile] == "yes", now: time.Now}, nil
	}}
}

// store is one device. It is not safe for concurrent use.
type store struct {
	path    string
	cluster string // the store must be of this cluster; empty takes any
	file    bool
	now     func() time.Time

	// reading and writing stay open from beat to beat. Opening a device for writing
	// anew each time would make the system look at it for file systems each time.
	reading, writing *blockio.Device

	head header    // of the store that was there last; all below is about that one
	seen time.Time // when all slots were last read; zero for never
	// unfound are the hosts that were missing when all slots were last read for them.
	unfound []haven.HostID
	owners  map[int]haven.HostID
	own     map[haven.HostID]int
	watch   watch
	buf     []byte
}

const chunk = 1 << 20

// rereads is how often a torn record is read again at once: a write that was in
// the middle is done by then.
const rereads = 2

// ReadAll implements storagebeat.Backend.
func (s *store) ReadAll(ctx context.Context) (storagebeat.Contents, error) {
	d, err := s.device(ctx, false)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	slots, err := s.scan(ctx, d)
	if err != nil {
		s.drop()
		return storagebeat.Contents{}, err
	}
	s.seen = s.now()
	return s.contents(ctx, d, slots)
}

// A reader of some hosts reads all slots now and then, to find where they are, and
// sooner when it misses one that it has not looked for.
const (
	scanEvery   = 30 * time.Second
	scanMissing = 5 * time.Second
)

// errNotSought is in the record of a host whose slot is not known yet: it may be there.
var errNotSought = errors.New("its slot has not been searched for since the last full scan")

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
	fresh := slices.ContainsFunc(missing, func(h haven.HostID) bool { return !slices.Contains(s.unfound, h) })
	if age := s.now().Sub(s.seen); s.seen.IsZero() || age >= scanEvery || fresh && age >= scanMissing {
		c, err := s.ReadAll(ctx)
		if err == nil {
			s.unfound = missing // Those that were found now are not missing the next time.
		}
		return c.Of(hosts), err
	}
	var slots []slotAt
	for _, n := range slices.Sorted(maps.Keys(s.owners)) {
		if !slices.Contains(hosts, s.owners[n]) {
			continue
		}
		at, err := s.read(d, n)
		if err == nil && at.torn() {
			at, err = s.reread(ctx, d, at)
		}
		if err != nil {
			s.drop()
			return storagebeat.Contents{}, err
		}
		slots = append(slots, at)
	}
	c, err := s.contents(ctx, d, slots)
	for _, h := range missing {
		for _, w := range writers {
			c.Beats = append(c.Beats, storagebeat.RawBeat{Host: h, Writer: w, Err: errNotSought})
		}
	}
	return c.Of(hosts), err
}

// contents is what some slots hold.
func (s *store) contents(ctx context.Context, d *blockio.Device, slots []slotAt) (storagebeat.Contents, error) {
	c := storagebeat.Contents{Identity: s.head.id}
	for _, at := range slots {
		c.Beats = append(c.Beats, at.records(s.head.id.ID)...)
	}
	single(c.Beats)
	if err := s.readPills(ctx, d, slots, &c); err != nil {
		s.drop()
		return storagebeat.Contents{}, err
	}
	return c, nil
}

// single makes sure that no record comes twice: of a host that seems to have two
// slots nobody can say which of them is meant.
func single(all []storagebeat.RawBeat) {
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
		all[i].Host = "" // It is not another one's either.
		all[i].Data, all[i].Err = nil, all[j].Err
	}
}

var errTwoSlots = errors.New("two slots hold records of this host")

// Write implements storagebeat.Backend.
func (s *store) Write(ctx context.Context, raw storagebeat.RawBeat) error {
	d, err := s.device(ctx, true)
	if err != nil {
		return err
	}
	b, err := storagebeat.DecodeAt(s.head.id.ID, raw)
	if err != nil {
		return fmt.Errorf("heartbeat for store %s: %w", s.head.id.ID, err)
	}
	slot, err := s.place(ctx, d, raw)
	if err != nil {
		return s.failed(fmt.Errorf("find a slot for heartbeat %d: %w", b.Sequence, err))
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p := s.buffer(storagebeat.RecordSize)
	copy(p, raw.Data)
	if err := d.WriteAt(p, s.head.at(slot, raw.Writer)); err != nil {
		return s.failed(fmt.Errorf("write heartbeat %d: %w", b.Sequence, err))
	}
	s.own[raw.Host], s.owners[slot] = slot, raw.Host
	return nil
}

// failed drops the open devices after an error of theirs.
func (s *store) failed(err error) error {
	if !errors.Is(err, storagebeat.ErrNoSlot) && !errors.Is(err, storagebeat.ErrSlotTaken) {
		s.drop()
	}
	return err
}

// device returns the open device, after it made sure that the path still leads to
// it and that the store on it is the right one.
func (s *store) device(ctx context.Context, write bool) (*blockio.Device, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	kept := &s.reading
	if write {
		kept = &s.writing
	}
	if *kept != nil && !(*kept).Is(s.path) {
		s.drop() // The name leads to another device now, or nowhere.
	}
	if *kept == nil {
		d, err := blockio.OpenDevice(s.path, blockio.DeviceMode{Write: write, File: s.file})
		if err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
		*kept = d
	}
	h, err := s.identify(*kept, write)
	if err != nil {
		s.drop()
		return nil, err
	}
	if h != s.head {
		s.head = h
		s.seen, s.owners, s.own, s.watch = time.Time{}, map[int]haven.HostID{}, map[haven.HostID]int{}, watch{}
	}
	return *kept, nil
}

// identify reads the header, every time: this is what tells a device from another
// one that was put in its place.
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
	if write && g.ReadOnly { // The kernel may take writes to a device that was made so, and lose them.
		return header{}, blockio.ErrReadOnly
	}
	return h, h.fits(g)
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

// buffer returns n octets for one transfer.
func (s *store) buffer(n int) []byte {
	if len(s.buf) < n {
		s.buf = blockio.Buffer(n)
	}
	clear(s.buf[:n])
	return s.buf[:n]
}

// drop closes the device; the next operation opens it anew. What a closed device
// says is nobody's business: every write was waited for.
func (s *store) drop() {
	for _, d := range []**blockio.Device{&s.reading, &s.writing} {
		if *d != nil {
			_ = (*d).Close()
			*d = nil
		}
	}
}

// Close implements storagebeat.Backend.
func (s *store) Close() error {
	s.drop()
	return nil
}
