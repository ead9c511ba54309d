package storagebeat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

const (
	identityName = "identity.json"
	heartbeatDir = "beats"
	// maxFiles bounds the number of directory entries that are read.
	maxFiles = 3072
	// mailboxSuffix is not a writer's name, so versions without mailboxes ignore
	// these files.
	mailboxSuffix = ".mailbox"
	// rereads is the number of immediate retries for a torn record. A concurrent
	// write has finished by then.
	rereads = 2
	// Records are read concurrently, because each takes 1 to 2 ms on a network file
	// system and all must be read every second.
	recordsPerReader = 32
	maxReaders       = 16
)

// dirStore is a store in a directory of a shared file system:
//
//	identity.json          the store's identity
//	heartbeats/HOST.agent       the agent's heartbeat
//	heartbeats/HOST.helper      the helper's heartbeat
//	heartbeats/HOST.mailbox     the host's poison pill, if one was ever written
//	heartbeats/votes            the store's vote, in a cluster of two hosts
//
// It runs in the child process, because any call may block indefinitely. It is not
// safe for concurrent use.
//
// Files stay open between heartbeats, to avoid name lookups. But a handle may outlive
// its file, so a record that looks unchanged is read again through a new handle.
// Opening also makes a network file system revalidate the file. A stale handle
// therefore never makes a heartbeat appear stopped.
type dirStore struct {
	path         string
	cluster      string // required cluster name; empty accepts any
	fs           files
	id           Identity
	readHandles  map[string]*openRecordFile
	writeHandles map[string]file
	written      map[string][]byte // last data written, to detect a write through a stale handle
	buf          []byte
	readers      []recordReader // the first one uses buf, too
	listed       []string       // the names that readAll found last
	speed        dirSpeed
	// votesLookupDue is when the file of the vote is next looked up; see withVoteFile.
	votesLookupDue time.Time
}

type openRecordFile struct {
	f    file
	last [RecordSize]byte
}

func newDirStore(path, cluster string) *dirStore {
	buf := blockio.Buffer(RecordSize)
	return &dirStore{
		path: path, cluster: cluster, fs: osFiles{},
		readHandles: make(map[string]*openRecordFile), writeHandles: make(map[string]file), written: make(map[string][]byte),
		buf: buf, readers: []recordReader{{buf}},
	}
}

// readAll reads all records. Errors of single records are in the records.
func (d *dirStore) readAll() (Contents, error) {
	var c Contents
	var names, expected []string
	var listErr error
	steps := []func(){func() { names, listErr = d.list() }}
	if d.speed.slow() && len(d.listed) > 0 { // The names rarely change, so do not wait for them.
		expected = d.listed
		steps = append(steps, func() { c = d.readNames(expected, false) })
	}
	id, err := d.verifyIdentityAndRun(steps...)
	if err != nil {
		return Contents{}, err
	}
	if listErr != nil {
		d.closeFiles()
		return Contents{}, listErr
	}
	if expected == nil || !slices.Equal(names, expected) {
		c = d.readNames(names, false)
	}
	c.Identity, d.listed = id, names
	return c, nil
}

// readHosts reads the records of some hosts. It does not list the directory, which in
// a large cluster costs more than the records do.
func (d *dirStore) readHosts(hosts []haven.HostID) (Contents, error) {
	names := make([]string, 0, 3*len(hosts))
	for _, h := range hosts {
		names = append(names, heartbeatName(h, WriterAgent), heartbeatName(h, WriterHelper), mailboxName(h))
	}
	slices.Sort(names)
	names = slices.Compact(names)
	var c Contents
	id, err := d.verifyIdentityAndRun(func() { c = d.readNames(names, true) })
	if err != nil {
		return Contents{}, err
	}
	c.Identity = id
	return c, nil
}

// readNames reads the named files. The names must be sorted and unique. If optional is
// set, a missing file is omitted instead of being reported with an error.
func (d *dirStore) readNames(names []string, optional bool) Contents {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, _, heartbeats := parseHeartbeatName(name)
		_, mail := parseMailboxName(name)
		return !heartbeats && !mail
	})
	var c Contents
	for i, found := range d.readRecords(names) {
		name, data, err := names[i], found.data, found.err
		if optional && errors.Is(err, os.ErrNotExist) {
			continue
		}
		if host, writer, ok := parseHeartbeatName(name); ok {
			c.Heartbeats = append(c.Heartbeats, RawHeartbeat{Host: host, Writer: writer, Data: data, Err: err})
		} else if host, ok := parseMailboxName(name); ok {
			c.Pills = append(c.Pills, RawPill{Host: host, Data: data, Err: err})
		}
		if want := d.written[name]; want != nil && !bytes.Equal(want, data) {
			d.closeWriteHandle(name)
		}
	}
	for name := range d.readHandles {
		if _, ok := slices.BinarySearch(names, name); !ok {
			d.closeReadHandle(name)
		}
	}
	return c
}

// loadIdentity reads the identity file by name each time, to detect a mount that has gone.
func (d *dirStore) loadIdentity() (Identity, error) {
	var id Identity
	err := retryStale(func() error {
		text, err := d.fs.identity(d.path)
		if err == nil {
			id, err = DecodeIdentity(text)
		}
		return err
	})
	if err == nil && d.cluster != "" && id.Cluster != d.cluster {
		err = fmt.Errorf("store %s of cluster %q, want cluster %q: %w", id.ID, id.Cluster, d.cluster, ErrForeign)
	}
	return id, err
}

// list returns the names in the directory of heartbeats, sorted.
func (d *dirStore) list() (names []string, err error) {
	err = retryStale(func() error {
		names, err = d.fs.names(filepath.Join(d.path, heartbeatDir), maxFiles+1)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list heartbeats: %w", err)
	}
	if len(names) > maxFiles {
		return nil, fmt.Errorf("list heartbeats: more than %d files: %w", maxFiles, ErrForeign)
	}
	slices.Sort(names)
	return slices.Compact(names), nil // A directory that changes may show a name twice.
}

// recordReadResult is the result of reading one file.
type recordReadResult struct {
	open *openRecordFile // nil when there is nothing to keep open
	data []byte
	err  error
}

// readRecords reads the named records concurrently.
func (d *dirStore) readRecords(names []string) []recordReadResult {
	found := make([]recordReadResult, len(names))
	for i, name := range names {
		found[i].open = d.readHandles[name]
	}
	n := min(1+len(names)/recordsPerReader, maxReaders)
	if d.speed.slow() {
		n = max(1, min(len(names), maxReaders))
	}
	// A record that does not change is read twice. If all are opened at once instead, a host's death does not make the read slower.
	reopen := d.speed.slow() && len(names) <= maxReaders
	for len(d.readers) < n {
		d.readers = append(d.readers, recordReader{blockio.Buffer(RecordSize)})
	}
	var next atomic.Int64
	read := func(r recordReader) {
		for i := int(next.Add(1)) - 1; i < len(names); i = int(next.Add(1)) - 1 {
			if reopen && found[i].open != nil {
				_ = found[i].open.f.Close()
				found[i].open = nil
			}
			found[i] = r.read(d.fs, d.heartbeatPath(names[i]), found[i].open)
		}
	}
	var others sync.WaitGroup
	for _, r := range d.readers[1:n] {
		others.Go(func() { read(r) })
	}
	read(d.readers[0])
	others.Wait()
	for i, name := range names {
		if found[i].open == nil {
			delete(d.readHandles, name)
		} else {
			d.readHandles[name] = found[i].open
		}
	}
	return found
}

// recordReader reads one record at a time, into a buffer aligned for direct I/O.
type recordReader struct{ buf []byte }

// read reads a record, through the cached handle h if it is not nil.
func (r recordReader) read(fs files, path string, h *openRecordFile) recordReadResult {
	if h != nil {
		if err := r.readIntoBuffer(h.f); err == nil && recordIntact(r.buf) && !bytes.Equal(r.buf, h.last[:]) {
			h.last = [RecordSize]byte(r.buf)
			return recordReadResult{open: h, data: bytes.Clone(r.buf)}
		}
		// The read failed, or the record is torn or unchanged. Reopen the file in case
		// it has been replaced.
		_ = h.f.Close()
	}
	if err := retryStale(func() (err error) { h, err = r.openAndRead(fs, path); return err }); err != nil {
		return recordReadResult{err: err}
	}
	h.last = [RecordSize]byte(r.buf)
	return recordReadResult{open: h, data: bytes.Clone(r.buf)}
}

// openAndRead opens a record's file and reads it.
func (r recordReader) openAndRead(fs files, path string) (*openRecordFile, error) {
	f, err := fs.open(path, blockio.Read)
	if err != nil {
		return nil, fmt.Errorf("open heartbeat: %w", err)
	}
	err = r.readIntoBuffer(f)
	for i := 0; i < rereads && err == nil && !recordIntact(r.buf) && !blank(r.buf); i++ {
		err = r.readIntoBuffer(f)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("read heartbeat: %w", err)
	}
	return &openRecordFile{f: f}, nil
}

func (r recordReader) readIntoBuffer(f file) error {
	clear(r.buf)
	_, err := f.ReadAt(r.buf, 0) // A short file reads as zeros: blank or torn, never a heartbeat.
	return err
}

// write writes one record in place. It returns when the storage has it.
func (d *dirStore) write(raw RawHeartbeat) error {
	name := heartbeatName(raw.Host, raw.Writer)
	id, err := d.verifyIdentityAndRun(func() { d.dropIfReplaced(name) })
	if err != nil {
		return err
	}
	b, err := DecodeAt(id.ID, raw)
	if err != nil {
		return fmt.Errorf("heartbeat for store %s: %w", id.ID, err)
	}
	if err = retryStale(func() error { return d.writeHeartbeat(name, raw.Data) }); err != nil {
		return fmt.Errorf("write heartbeat %d: %w", b.Sequence, err)
	}
	d.written[name] = bytes.Clone(raw.Data)
	return nil
}

// writePill writes a poison pill unless the mailbox holds one from a newer term.
func (d *dirStore) writePill(raw RawPill) error {
	name := mailboxName(raw.Host)
	id, err := d.verifyIdentityAndRun(func() { d.dropIfReplaced(name) })
	if err != nil {
		return err
	}
	p, err := DecodePillAt(id.ID, raw)
	if err != nil {
		return fmt.Errorf("pill for store %s: %w", id.ID, err)
	}
	there := d.readRecords([]string{name})[0]
	err = there.err
	if err == nil {
		err = p.MayReplace(there.data)
	} else if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if err == nil {
		err = retryStale(func() error { return d.writeHeartbeat(name, raw.Data) })
	}
	if err != nil {
		return fmt.Errorf("write pill: %w", err)
	}
	return nil
}

func (d *dirStore) writeHeartbeat(name string, data []byte) (err error) {
	defer func() {
		if err != nil {
			d.closeWriteHandle(name)
		}
	}()
	f := d.writeHandles[name]
	if f == nil {
		if f, err = d.openForWriting(name); err != nil {
			return err
		}
		d.writeHandles[name] = f
	}
	copy(d.buf, data)
	begun := time.Now()
	err = f.WriteAt(d.buf, 0)
	d.speed.write = time.Since(begun)
	return err
}

// dropIfReplaced closes a file that is open for writing, if its name no longer leads to it.
func (d *dirStore) dropIfReplaced(name string) {
	if f := d.writeHandles[name]; f != nil && !f.Is(d.heartbeatPath(name)) {
		d.closeWriteHandle(name)
	}
}

// openForWriting opens or creates a record's file. The first write allocates its full
// size and later writes overwrite it in place, so heartbeats continue on a full store.
func (d *dirStore) openForWriting(name string) (file, error) {
	f, err := d.fs.open(d.heartbeatPath(name), blockio.Create)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err == nil && size < RecordSize {
		err = d.fs.syncDir(filepath.Join(d.path, heartbeatDir))
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// closeFiles closes everything; the next operation opens again.
func (d *dirStore) closeFiles() {
	for name := range d.readHandles {
		d.closeReadHandle(name)
	}
	for name := range d.writeHandles {
		d.closeWriteHandle(name)
	}
	d.id = Identity{}
}

func (d *dirStore) closeReadHandle(name string) {
	if h := d.readHandles[name]; h != nil {
		_ = h.f.Close()
		delete(d.readHandles, name)
	}
}

func (d *dirStore) closeWriteHandle(name string) {
	if f := d.writeHandles[name]; f != nil {
		_ = f.Close() // Every write was synchronous, so no data is lost.
		delete(d.writeHandles, name)
	}
	delete(d.written, name)
}

func (d *dirStore) heartbeatPath(name string) string {
	return filepath.Join(d.path, heartbeatDir, name)
}

func heartbeatName(h haven.HostID, w Writer) string { return string(h) + "." + w.String() }

func mailboxName(h haven.HostID) string { return string(h) + mailboxSuffix }

func parseMailboxName(name string) (haven.HostID, bool) {
	host, ok := strings.CutSuffix(name, mailboxSuffix)
	if !ok {
		return "", false
	}
	h, err := haven.ParseHostID(host)
	return h, err == nil
}

func parseHeartbeatName(name string) (haven.HostID, Writer, bool) {
	host, writer, found := strings.CutLast(name, ".")
	if !found {
		return "", 0, false
	}
	h, err := haven.ParseHostID(host)
	if err != nil {
		return "", 0, false
	}
	w, err := ParseWriter(writer)
	return h, w, err == nil
}
