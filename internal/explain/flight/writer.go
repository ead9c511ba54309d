package flight

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// job is one operation for the writer.
type job struct {
	kind  int
	name  string
	data  []byte
	steps int
}

// The kinds of job.
const (
	doOpen = iota
	doWrite
	doEnd
)

// writer does all file writes in its own goroutine, because they may hang.
type writer struct {
	r     *Recorder
	disk  Disk
	log   *slog.Logger
	files map[string]*openFile
}

type openFile struct {
	file File
	size int64 // up to the last complete write
	lost Lost
	bad  bool // a partial write could not be truncated
}

func (w *writer) run() {
	if err := w.recoverInterrupted(); err != nil {
		w.log.Warn("could not list earlier recordings", "error", err)
	}
	for j := range w.r.jobs {
		w.do(j)
		w.r.queued.Add(-int64(len(j.data)))
	}
}

// recoverInterrupted gives recordings that a crash interrupted their final names. They are readable.
func (w *writer) recoverInterrupted() error {
	all, err := w.disk.List()
	if err != nil {
		return err
	}
	oldestFirst(all)
	var errs []error
	for _, e := range all {
		name, partly := strings.CutSuffix(e.Name, partialSuffix)
		if !isRecording(e.Name) {
			continue
		}
		if partly {
			errs = append(errs, w.disk.Rename(e.Name, name))
		}
		w.r.addToIndex(name)
	}
	return errors.Join(append(errs, w.prune())...)
}

// incidentOf is the reverse of fileName.
func incidentOf(name string) (haven.IncidentID, bool) {
	parts := strings.Split(strings.TrimSuffix(name, suffix), ".")
	if len(parts) < 3 {
		return "", false
	}
	return haven.IncidentID(strings.Join(parts[:len(parts)-2], ".")), true
}

func (w *writer) do(j job) {
	f := w.files[j.name]
	switch {
	case j.kind == doOpen:
		file, err := w.disk.Create(j.name + partialSuffix)
		if err != nil {
			w.log.Warn("an incident is not recorded", "recording", j.name, "error", err)
			return
		}
		f = &openFile{file: file}
		w.files[j.name] = f
		w.r.addToIndex(j.name)
		f.write(w, j)
		w.pruneOrWarn()
	case f == nil: // The file could not be created.
	case j.kind == doWrite:
		f.write(w, j)
	case j.kind == doEnd:
		f.write(w, j)
		delete(w.files, j.name)
		if err := errors.Join(f.file.Sync(), f.file.Close(), w.disk.Rename(j.name+partialSuffix, j.name)); err != nil {
			w.log.Warn("could not finish a recording", "recording", j.name, "error", err)
		}
		w.pruneOrWarn()
	}
}

// write appends a piece completely or not at all. Lost steps are counted, and the count is written before
// the next piece that succeeds.
func (f *openFile) write(w *writer, j job) {
	data := j.data
	if f.lost.Blocks > 0 && !f.bad {
		data = append(gzipLine(line{Lost: &f.lost}), data...)
	}
	var err error
	if f.bad {
		err = errors.New("the file cannot be repaired")
	} else {
		_, err = f.file.Write(data)
	}
	if err == nil {
		f.size += int64(len(data))
		f.lost = Lost{}
		return
	}
	if f.lost.Blocks == 0 {
		w.log.Warn("a part of an incident is not recorded", "recording", j.name, "error", err)
	}
	f.lost.Blocks++
	f.lost.Steps += j.steps
	f.lost.Why = err.Error()
	if !f.bad {
		f.bad = f.file.Truncate(f.size) != nil
	}
}

// gzipLine compresses one line as a separate gzip member.
func gzipLine(l line) []byte {
	var buf bytes.Buffer
	zip := gzip.NewWriter(&buf)
	_, _ = fmt.Fprintf(zip, "%s\n", mustJSON(l)) // writing to a Buffer cannot fail
	_ = zip.Close()
	return buf.Bytes()
}

func (w *writer) pruneOrWarn() {
	if err := w.prune(); err != nil {
		w.log.Warn("old recordings could not be removed", "error", err)
	}
}

// prune enforces the limits on all recordings together. Until the next call, each open recording may
// grow to a quarter of MaxBytes.
func (w *writer) prune() error {
	err := pruneRecordings(w.disk, w.r.cfg.Keep, w.r.cfg.MaxBytes, func(name string) bool {
		return w.files[strings.TrimSuffix(name, partialSuffix)] != nil
	})
	all, listErr := w.disk.List()
	if listErr == nil {
		w.r.pruneIndex(func(name string) bool {
			return w.files[name] != nil || slices.ContainsFunc(all, func(e Entry) bool { return strings.TrimSuffix(e.Name, partialSuffix) == name })
		})
	}
	return errors.Join(err, listErr)
}
