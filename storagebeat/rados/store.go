//go:build ceph

package rados

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	ceph "github.com/ceph/go-ceph/rados"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	identityObject  = "haven.identity"
	heartbeatPrefix = "haven.beat."
	checkPrefix     = "haven.check."

	// formatKey is in the omap of every identity, so that a pool without omaps
	// is refused at once and not at the first heartbeat.
	formatKey = "haven-format"

	identityLimit = 4096
	mailboxSuffix = ".mailbox"
	maxRecords    = 3072 // bounds the read of an oversized omap
	// readers is the number of concurrent record reads. Each blocks an OS thread.
	readers = 16
)

// Type returns the type of stores in a Ceph pool. Their path is POOL or
// POOL/NAMESPACE.
func Type() storagebeat.Type {
	return storagebeat.Type{Name: storagebeat.TypeRados, Open: func(o storagebeat.OpenOptions) (storagebeat.Backend, error) {
		if err := o.Known(OptionConf, OptionUser); err != nil {
			return nil, err
		}
		place, err := ParsePlace(o.Path)
		if err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
		conf := o.Options[OptionConf]
		if conf != "" && !filepath.IsAbs(conf) {
			return nil, fmt.Errorf("open store: %s %q is not absolute", OptionConf, conf)
		}
		s := &store{session: session{place: place, conf: conf, user: o.Options[OptionUser]}, cluster: o.Cluster}
		return newBoundedStore(s), nil
	}}
}

// store is one store in a pool. It is not safe for concurrent use. Its methods may
// outlast their contexts; see boundedStore.
type store struct {
	session session
	cluster string // required cluster name; empty accepts any
}

// identityContents is the contents of the identity object.
type identityContents struct {
	text  []byte // the encoded identity, as stored
	id    storagebeat.Identity
	names []string // record names, sorted
}

func (s *store) readAll(ctx context.Context) (storagebeat.Contents, error) {
	return s.readSome(ctx, func(haven.HostID) bool { return true })
}

func (s *store) readSome(ctx context.Context, wanted func(haven.HostID) bool) (storagebeat.Contents, error) {
	h, err := s.identify(ctx)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	h.names = slices.DeleteFunc(h.names, func(name string) bool {
		host, _, _ := parseName(name)
		return !wanted(host)
	})
	all, err := s.readRecords(ctx, h.names)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	c := storagebeat.Contents{Identity: h.id}
	for _, raw := range all {
		if raw.Writer == mailbox {
			c.Pills = append(c.Pills, storagebeat.RawPill{Host: raw.Host, Data: raw.Data, Err: raw.Err})
		} else {
			c.Heartbeats = append(c.Heartbeats, raw)
		}
	}
	return c, nil
}

// mailbox is a pseudo-writer that marks a record as a mailbox instead of a heartbeat.
const mailbox storagebeat.Writer = 0

// identify reads the identity and the names of the records.
func (s *store) identify(ctx context.Context) (identityContents, error) {
	h, err := s.readHead(ctx)
	if err == nil && s.cluster != "" && h.id.Cluster != s.cluster {
		err = fmt.Errorf("store %s of cluster %q, want cluster %q: %w", h.id.ID, h.id.Cluster, s.cluster, storagebeat.ErrForeign)
	}
	return h, err
}

// readHead reads the identity object. With ErrForeign it still returns the object's
// text, which Init needs to replace it.
func (s *store) readHead(ctx context.Context) (identityContents, error) {
	var h identityContents
	after := ""
	for first := true; ; first = false {
		pool, err := s.session.openPool(ctx)
		if err != nil {
			return identityContents{}, err
		}
		text, names, last, err := readPage(pool, after)
		if errors.Is(err, ceph.ErrNotFound) {
			s.session.closePool()
			return identityContents{}, fmt.Errorf("there is no %s in %s: %w", identityObject, s.session.place, storagebeat.ErrNoIdentity)
		}
		if err != nil {
			return identityContents{}, fmt.Errorf("read identity: %w", s.session.noteError(err))
		}
		s.session.timeoutsSince = time.Time{}
		if !first && !bytes.Equal(text, h.text) {
			return identityContents{}, errors.New("read identity: it changed meanwhile")
		}
		h.text, h.names = text, append(h.names, names...)
		if len(h.names) > maxRecords {
			return h, fmt.Errorf("read identity: more than %d records: %w", maxRecords, storagebeat.ErrForeign)
		}
		if last == "" {
			break
		}
		after = last
	}
	var err error
	h.id, err = storagebeat.DecodeIdentity(h.text)
	slices.Sort(h.names)
	return h, err
}

// pageSize is below the OSDs' limit on omap entries per request.
const pageSize = 512

// readPage reads the identity and one page of its omap keys in one operation. last
// is the key after which the next page starts, or empty on the final page.
func readPage(pool *ceph.IOContext, after string) (text []byte, names []string, last string, err error) {
	op := ceph.CreateReadOp()
	defer op.Release()
	op.AssertExists()
	buf := make([]byte, identityLimit)
	read := op.Read(0, buf)
	keys := op.GetOmapValues(after, "", pageSize)
	if err := op.Operate(pool, identityObject, ceph.OperationNoFlag); err != nil {
		return nil, nil, "", err
	}
	for {
		kv, err := keys.Next()
		if err != nil {
			return nil, nil, "", err
		}
		if kv == nil {
			break
		}
		last = kv.Key
		if _, _, ok := parseName(kv.Key); ok {
			names = append(names, kv.Key)
		}
	}
	if !keys.More() {
		last = ""
	}
	return buf[:read.BytesRead], names, last, nil
}

// readRecords reads heartbeats and poison pills concurrently. Errors are reported per
// record, because only part of a pool may be down. If every read times out, the whole
// call fails.
func (s *store) readRecords(ctx context.Context, names []string) ([]storagebeat.RawHeartbeat, error) {
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return nil, err
	}
	found := make([]storagebeat.RawHeartbeat, len(names))
	next := make(chan int)
	var wg sync.WaitGroup
	for range min(readers, len(names)) {
		wg.Go(func() {
			for i := range next {
				found[i] = readHeartbeat(ctx, pool, names[i])
			}
		})
	}
	for i := range names {
		next <- i
	}
	close(next)
	wg.Wait()
	timeoutErr, answered := error(nil), 0
	heartbeats := found[:0]
	for _, b := range found {
		if errors.Is(b.Err, ceph.ErrNotFound) {
			answered++
			continue // A record is registered before its first write.
		}
		if b.Err != nil {
			b.Err = fmt.Errorf("read heartbeat: %w", s.session.noteError(b.Err))
		}
		if errors.Is(b.Err, storagebeat.ErrTimeout) || errors.Is(b.Err, context.DeadlineExceeded) {
			timeoutErr = b.Err
		} else {
			answered++
		}
		heartbeats = append(heartbeats, b)
	}
	if timeoutErr != nil && answered == 0 {
		return nil, timeoutErr
	}
	return heartbeats, ctx.Err()
}

func readHeartbeat(ctx context.Context, pool *ceph.IOContext, name string) storagebeat.RawHeartbeat {
	host, writer, _ := parseName(name)
	raw := storagebeat.RawHeartbeat{Host: host, Writer: writer}
	if raw.Err = ctx.Err(); raw.Err != nil {
		return raw
	}
	data := make([]byte, storagebeat.RecordSize) // A short object reads as zeros: blank or torn, never a heartbeat.
	if _, raw.Err = pool.Read(heartbeatPrefix+name, data, 0); raw.Err == nil {
		raw.Data = data
	}
	return raw
}

func (s *store) write(ctx context.Context, raw storagebeat.RawHeartbeat) error {
	h, err := s.identify(ctx)
	if err != nil {
		return err
	}
	b, err := storagebeat.DecodeAt(h.id.ID, raw)
	if err != nil {
		return fmt.Errorf("heartbeat for store %s: %w", h.id.ID, err)
	}
	name := nameOf(raw.Host, raw.Writer)
	if _, there := slices.BinarySearch(h.names, name); !there {
		if err := s.register(ctx, h, name); err != nil {
			return fmt.Errorf("register heartbeat: %w", err)
		}
	}
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	if err := put(pool, heartbeatPrefix+name, raw.Data); err != nil {
		return fmt.Errorf("write heartbeat %d: %w", b.Sequence, s.session.noteError(err))
	}
	return nil
}

// writePill writes a poison pill unless the mailbox holds one from a newer term. A
// compare-and-swap detects a pill that arrives between the read and the write.
func (s *store) writePill(ctx context.Context, raw storagebeat.RawPill) error {
	h, err := s.identify(ctx)
	if err != nil {
		return err
	}
	p, err := storagebeat.DecodePillAt(h.id.ID, raw)
	if err != nil {
		return fmt.Errorf("pill for store %s: %w", h.id.ID, err)
	}
	name := nameOf(raw.Host, mailbox)
	if _, there := slices.BinarySearch(h.names, name); !there {
		if err := s.register(ctx, h, name); err != nil {
			return fmt.Errorf("register mailbox: %w", err)
		}
	}
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	op := ceph.CreateWriteOp()
	defer op.Release()
	old := readHeartbeat(ctx, pool, name)
	switch {
	case errors.Is(old.Err, ceph.ErrNotFound):
		op.Create(ceph.CreateExclusive)
	case old.Err != nil:
		return fmt.Errorf("read mailbox: %w", s.session.noteError(old.Err))
	default:
		if err := p.MayReplace(old.Data); err != nil {
			return fmt.Errorf("write pill: %w", err)
		}
		op.CmpExt(old.Data, 0)
	}
	op.WriteFull(raw.Data)
	err = op.Operate(pool, heartbeatPrefix+name, ceph.OperationFullTry)
	if errors.Is(err, ceph.ErrObjectExists) || errnoOf(err) == compareFailed {
		return fmt.Errorf("write pill: another pill was written at the same time: %w", storagebeat.ErrNewerPill)
	}
	if err != nil {
		return fmt.Errorf("write pill: %w", s.session.noteError(err))
	}
	return nil
}

// register adds a record's name to the omap, unless the store has been recreated since
// h was read.
func (s *store) register(ctx context.Context, h identityContents, name string) error {
	if len(h.names) >= maxRecords {
		return fmt.Errorf("the store is full: it holds %d records", len(h.names))
	}
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	op := ceph.CreateWriteOp()
	defer op.Release()
	op.CmpExt(h.text, 0)
	op.SetOmap(map[string][]byte{name: []byte("beat")})
	err = op.Operate(pool, identityObject, ceph.OperationFullTry)
	if errnoOf(err) == compareFailed {
		return fmt.Errorf("the store was recreated during the operation: %w", storagebeat.ErrForeign)
	}
	return s.session.noteError(err)
}

// put replaces an object. On a full pool it still overwrites an object of the same size
// instead of waiting for space, so that heartbeats continue.
func put(pool *ceph.IOContext, object string, data []byte) error {
	op := ceph.CreateWriteOp()
	defer op.Release()
	op.WriteFull(data)
	return op.Operate(pool, object, ceph.OperationFullTry)
}

func (s *store) check(ctx context.Context) (storagebeat.CheckReport, error) {
	started := time.Now()
	c, err := s.readAll(ctx)
	if err != nil {
		return storagebeat.CheckReport{}, err
	}
	r := storagebeat.CheckReport{Identity: c.Identity, Direct: true, Records: len(c.Heartbeats)}
	if len(c.Heartbeats) > 0 {
		r.ReadLatency = time.Since(started) / time.Duration(len(c.Heartbeats))
	}
	for _, raw := range c.Heartbeats {
		if _, err := storagebeat.DecodeAt(c.Identity.ID, raw); err == nil {
			r.Valid++
		}
	}
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return r, err
	}
	fsid, err := s.session.conn.GetFSID()
	if err != nil {
		return r, fmt.Errorf("ask for the cluster's id: %w", s.session.noteError(err))
	}
	r.FileSystem = "pool of Ceph cluster " + fsid
	err = s.tryWrite(ctx, pool, &r)
	return r, err
}

func (s *store) tryWrite(ctx context.Context, pool *ceph.IOContext, r *storagebeat.CheckReport) (err error) {
	data, back := make([]byte, storagebeat.RecordSize), make([]byte, storagebeat.RecordSize)
	if _, err := rand.Read(data); err != nil {
		return err
	}
	object := fmt.Sprintf("%s%x", checkPrefix, data[:8])
	started := time.Now()
	if err := put(pool, object, data); err != nil {
		return fmt.Errorf("test write: %w", s.session.noteError(err))
	}
	r.WriteLatency = time.Since(started)
	defer func() {
		if rerr := pool.Delete(object); err == nil && rerr != nil {
			err = fmt.Errorf("remove the test object: %w", s.session.noteError(rerr))
		}
	}()
	if err := ctx.Err(); err != nil {
		return err
	}
	if _, err := pool.Read(object, back, 0); err != nil {
		return fmt.Errorf("read back: %w", s.session.noteError(err))
	}
	if !bytes.Equal(back, data) {
		return fmt.Errorf("read back: %w", storagebeat.ErrTorn)
	}
	return nil
}

// unsupported reports whether the pool's type does not support the operation.
func unsupported(err error) bool { return errnoOf(err) == int(syscall.EOPNOTSUPP) }

func nameOf(h haven.HostID, w storagebeat.Writer) string {
	if w == mailbox {
		return string(h) + mailboxSuffix
	}
	return string(h) + "." + w.String()
}

func parseName(name string) (haven.HostID, storagebeat.Writer, bool) {
	i := strings.LastIndexByte(name, '.')
	if i < 0 {
		return "", 0, false
	}
	h, err := haven.ParseHostID(name[:i])
	if err != nil {
		return "", 0, false
	}
	if name[i:] == mailboxSuffix {
		return h, mailbox, true
	}
	w, err := storagebeat.ParseWriter(name[i+1:])
	return h, w, err == nil
}
