package config

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// Secrets caches a configuration's secret files in memory, so that neither a failed disk nor a
// half-written file prevents fencing. A file is read again when the operator requests a reload, or
// after its secret was rejected. It is safe for concurrent use.
type Secrets struct {
	log *slog.Logger

	mu    sync.Mutex
	files map[string]*SecretFile
}

// NewSecrets returns an empty cache.
func NewSecrets(log *slog.Logger) *Secrets {
	return &Secrets{log: log, files: map[string]*SecretFile{}}
}

// File returns the cache entry for a file path or a secret:NAME reference. A file is read on first
// use; a named secret gets its value from Replace.
func (s *Secrets) File(path string) *SecretFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[path]
	if f == nil {
		f = &SecretFile{path: path, log: s.log, readTimeout: secretReadTimeout}
		if path != "" { // An unset path must not be reloaded.
			s.files[path] = f
		}
	}
	return f
}

// Reloaded is the result of reloading one file.
type Reloaded struct {
	Path    string
	Changed bool
	// Err is set if the reload failed. The previous value, if any, stays in use.
	Err error
}

// Reload reloads all files in parallel; see SecretFile.Reload.
func (s *Secrets) Reload() []Reloaded {
	s.mu.Lock()
	var files []*SecretFile
	for _, f := range s.files {
		if !f.isClusterSecret() {
			files = append(files, f)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(files, func(a, b *SecretFile) int { return strings.Compare(a.path, b.path) })
	out := make([]Reloaded, len(files))
	var all sync.WaitGroup
	for i, f := range files {
		all.Go(func() {
			changed, err := f.Reload()
			out[i] = Reloaded{Path: f.path, Changed: changed, Err: err}
		})
	}
	all.Wait()
	return out
}

// SecretFile is the cached value of one secret.
type SecretFile struct {
	path        string
	log         *slog.Logger
	readTimeout time.Duration // bounds the wait for one read

	mu       sync.Mutex
	cached   Secret
	changes  uint64 // how often the value has changed
	warned   string
	rejected bool // the value was rejected, so the file may have a newer one
	reading  *secretRead
}

type secretRead struct {
	done    chan struct{}
	changed bool
	err     error
}

// secretReadTimeout bounds the wait for a file. It is ample for a working disk, and short compared
// with a fencing operation.
const secretReadTimeout = 2 * time.Second

// ErrSlowSecret is returned when a file could not be read in time.
var ErrSlowSecret = errors.New("the file system does not answer")

// Text returns the secret. It reads the file on first use and after MarkRejected, and otherwise returns the
// cached value.
func (f *SecretFile) Text() (string, error) {
	f.mu.Lock()
	cached, mustRead := f.cached, f.cached.IsZero() || f.rejected
	f.rejected = false
	f.mu.Unlock()
	if !mustRead {
		return cached.Reveal(), nil
	}
	_, err := f.Reload()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cached.IsZero() {
		return "", err
	}
	if err != nil {
		f.log.Error("a secret was rejected and its file cannot be reloaded; keeping the previous value", "file", f.path, "error", err)
	}
	return f.cached.Reveal(), nil
}

// Changes returns how often the value has changed.
func (f *SecretFile) Changes() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes
}

// MarkRejected records that a device or server rejected the secret. The file is read again before the next use.
func (f *SecretFile) MarkRejected() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rejected = true
}

// Reload reads the file again and reports whether the value changed. It fails with ErrSlowSecret if a
// read takes more than two seconds. After an error, the previous value stays in use.
func (f *SecretFile) Reload() (changed bool, err error) {
	if f.isClusterSecret() {
		return false, f.checkHasValue()
	}
	for joined := true; joined; {
		f.mu.Lock()
		r := f.reading
		// A read in progress may return content from before this call, so wait for it and read again.
		if joined = r != nil; !joined {
			r = &secretRead{done: make(chan struct{})}
			f.reading = r
			go f.read(r) // A read that hangs in the kernel cannot be cancelled, so each file has at most one.
		}
		f.mu.Unlock()
		slow := time.NewTimer(f.readTimeout)
		select {
		case <-r.done:
			changed, err = r.changed, r.err
		case <-slow.C:
			return false, fmt.Errorf("cannot read %s: %w", f.path, ErrSlowSecret)
		}
		slow.Stop()
	}
	return changed, err
}

func (f *SecretFile) read(r *secretRead) {
	s, warning, err := LoadSecret(f.path)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		r.changed = f.cached.Reveal() != s.Reveal()
		f.cached, f.rejected = s, false
		if r.changed {
			f.changes++
		}
		if warning != f.warned && warning != "" {
			f.log.Warn("a secret file needs attention", "warning", warning)
		}
		f.warned = warning
	}
	r.err, f.reading = err, nil
	close(r.done)
}
