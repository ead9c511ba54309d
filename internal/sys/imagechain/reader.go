package imagechain

import (
	"sync"

	"github.com/haven-ha/haven/internal/sys/blockio"
)

// reader serves one operation. It asks the storage once about each path, however many images have that file in their
// chain. It is safe for concurrent use.
type reader struct {
	files   Files
	known   map[string]Known // by path; not modified during the operation
	attrs   onceByPath[blockio.Attr]
	headers onceByPath[Header]
}

func newReader(files Files) *reader { return &reader{files: files, known: map[string]Known{}} }

func (r *reader) stat(path, format string) (file, error) {
	attr, err := r.attrs.get(path, r.files.Stat)
	f := file{Image{Path: path, Format: format}, attr}
	if attr.Regular {
		f.Modified = attr.MTime
	}
	return f, err
}

// header opens a file, unless its header is known for this version.
func (r *reader) header(f file) (Header, error) {
	if h := r.knownHeader(f); h != nil {
		return *h, nil
	}
	return r.headers.get(f.Path, r.files.Header)
}

func (r *reader) knownHeader(f file) *Header {
	if known := r.known[f.Path]; known.Version == f.version() {
		return known.Header
	}
	return nil
}

// onceByPath keeps the result of the first call for each path. The zero value is ready.
type onceByPath[T any] struct {
	mu    sync.Mutex
	calls map[string]*call[T]
}

type call[T any] struct {
	done sync.WaitGroup
	// value and err are valid once done.
	value T
	err   error
}

func (o *onceByPath[T]) get(path string, read func(string) (T, error)) (T, error) {
	c, first := o.callFor(path)
	if first {
		c.value, c.err = read(path)
		c.done.Done()
	}
	c.done.Wait()
	return c.value, c.err
}

func (o *onceByPath[T]) callFor(path string) (c *call[T], first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c = o.calls[path]; c != nil {
		return c, false
	}
	if o.calls == nil {
		o.calls = map[string]*call[T]{}
	}
	c = &call[T]{}
	c.done.Add(1)
	o.calls[path] = c
	return c, true
}
