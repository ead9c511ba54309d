package bugreport

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/obs/redact"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/targz"
)

var errNoRoom = errors.New("the size limit was reached")

// Limits of the list of omissions.
const maxOmitted, maxOmittedLength = 20, 300

// bundle collects the files of one directory of the report's archive, up to limit bytes. The scrubber
// removes secrets from every file before it is stored. One goroutine adds files, and another may call
// contents meanwhile.
type bundle struct {
	dir      string
	limit    int
	scrubber *redact.Scrubber

	mu      sync.Mutex
	files   []byte
	omitted []string
}

func (b *bundle) contents() (files []byte, omitted []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.files, slices.Clone(b.omitted)
}

func (b *bundle) bytesLeft() int { return b.limit - len(b.files) }

// store adds scrubbed data, if it takes at most room bytes in the archive.
func (b *bundle) store(name string, data []byte, room int) error {
	entry, err := targz.Entry(path.Join(client.BugReportDir, b.dir, name), data, time.Now())
	if err != nil {
		return err
	}
	if len(entry) > room {
		return errNoRoom
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.files = append(b.files, entry...)
	return nil
}

// noteOmission records why something is left out, unless err is nil.
func (b *bundle) noteOmission(what string, err error) {
	if err == nil || len(b.omitted) == maxOmitted {
		return
	}
	text := plain.Clip(what+": "+b.scrubber.Text(err.Error()), maxOmittedLength)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.omitted = append(b.omitted, text)
}

func (b *bundle) addJSON(name string, v any) {
	doc, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = b.store(name, append(b.scrubber.JSON(doc), '\n'), b.bytesLeft())
	}
	b.noteOmission(name, err)
}

// addLog adds a log that is already scrubbed. It drops the oldest lines until the log fits into half of
// the remaining space, which leaves the other half for incident recordings.
func (b *bundle) addLog(name, text string) {
	err := b.store(name, []byte(text), b.bytesLeft()/2)
	b.noteOmission("the older lines of "+name, err)
	for err != nil && text != "" {
		_, text, _ = strings.Cut(text[len(text)/3:], "\n")
		err = b.store(name, []byte(text), b.bytesLeft()/2)
	}
	b.noteOmission(name, err)
}

// addRecordings adds the recordings that fit, newest first.
func (b *bundle) addRecordings(ctx context.Context, disk flight.Disk) {
	all, err := flight.Recordings(disk)
	b.noteOmission("the recordings", err)
	tooLarge := 0
	for _, e := range all {
		switch err := b.addRecording(ctx, disk, e); {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNoRoom):
			tooLarge++
		default:
			b.noteOmission(e.Name, err)
		}
	}
	if tooLarge > 0 {
		b.noteOmission(plain.Count(tooLarge, "recording"), errNoRoom)
	}
}

func (b *bundle) addRecording(ctx context.Context, disk flight.Disk, e flight.Entry) error {
	if e.Bytes > int64(b.bytesLeft()) {
		return errNoRoom
	}
	data, err := flight.Export(ctx, disk, e, b.scrubber.JSON)
	if err != nil {
		return err
	}
	return b.store("recordings/"+e.Name, data, b.bytesLeft())
}
