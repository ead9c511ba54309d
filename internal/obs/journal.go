package obs

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"time"
)

// LogOptions configures NewLog.
type LogOptions struct {
	Level  string // debug, info, warn or error; anything else is info
	Format string // json, or else text
	// JournalStream is the value of the environment's JOURNAL_STREAM, by which systemd
	// names the stream that leads to its journal.
	JournalStream string
}

// NewLog returns a logger that writes to w.
//
// If w is connected to systemd's journal, each line begins with its sd-daemon(3) priority, so that
// "journalctl -p warning" works. The time is omitted, because the journal adds its own.
//
// An identical warning or error within a minute becomes a debug record. The first one after that
// minute has the count in "repeated".
//
// Errors are shortened, except in JSON and at the debug level.
func NewLog(w io.Writer, o LogOptions) *slog.Logger {
	var level slog.Level
	if level.UnmarshalText([]byte(o.Level)) != nil {
		level = slog.LevelInfo
	}
	journal, brief, errs := isJournal(w, o.JournalStream), o.Format != "json" && level > slog.LevelDebug, newErrorText()
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if journal {
			a = withoutTime(groups, a)
		}
		if brief {
			a = errs.replace(a)
		}
		return a
	}}
	handler := func(w io.Writer) slog.Handler {
		if o.Format == "json" {
			return slog.NewJSONHandler(w, options)
		}
		return slog.NewTextHandler(w, options)
	}
	if !journal {
		return slog.New(dedupHandler{next: handler(w), repeats: newLosslessFilter()})
	}
	var j journalHandler
	for i, priority := range priorities {
		j[i] = handler(prefixed{w, fmt.Sprintf("<%d>", priority)})
	}
	return slog.New(dedupHandler{next: j, repeats: newLosslessFilter()})
}

// isJournal reports whether w has the device and inode that stream, the value of JOURNAL_STREAM, names.
func isJournal(w io.Writer, stream string) bool {
	f, ok := w.(*os.File)
	if !ok || stream == "" {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && stream == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

func withoutTime(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// priorities are syslog's: error, warning, info, debug.
var priorities = [4]int{3, 4, 6, 7}

// journalHandler has one handler for each priority.
type journalHandler [len(priorities)]slog.Handler

func (j journalHandler) at(level slog.Level) slog.Handler {
	switch {
	case level >= slog.LevelError:
		return j[0]
	case level >= slog.LevelWarn:
		return j[1]
	case level >= slog.LevelInfo:
		return j[2]
	}
	return j[3]
}

func (j journalHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return j.at(level).Enabled(ctx, level)
}

func (j journalHandler) Handle(ctx context.Context, r slog.Record) error {
	return j.at(r.Level).Handle(ctx, r)
}

func (j journalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for i := range j {
		j[i] = j[i].WithAttrs(attrs)
	}
	return j
}

func (j journalHandler) WithGroup(name string) slog.Handler {
	for i := range j {
		j[i] = j[i].WithGroup(name)
	}
	return j
}

// prefixed puts a prefix before each record. Handlers write a record with one call.
type prefixed struct {
	w      io.Writer
	prefix string
}

func (p prefixed) Write(line []byte) (int, error) {
	n, err := p.w.Write(append([]byte(p.prefix), line...))
	return max(0, n-len(p.prefix)), err
}

// dedupHandler demotes warnings and errors that repeat word for word.
type dedupHandler struct {
	next    slog.Handler
	with    string // the handler's attributes and groups, as part of each record's key
	repeats *repeatFilter
}

func (c dedupHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return c.next.Enabled(ctx, level)
}

func (c dedupHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return c.next.Handle(ctx, r)
	}
	var key bytes.Buffer
	fmt.Fprintf(&key, "%s\x00%s\x00%s", r.Level, c.with, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(&key, "\x00%s", a)
		return true
	})
	level, repeated := c.repeats.admit(time.Now(), r.Level, key.String())
	if !c.next.Enabled(ctx, level) {
		return nil
	}
	r.Level = level
	if repeated > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", repeated))
	}
	return c.next.Handle(ctx, r)
}

func (c dedupHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	var with strings.Builder
	for _, a := range attrs {
		fmt.Fprintf(&with, "\x00%s", a)
	}
	return dedupHandler{c.next.WithAttrs(attrs), c.with + with.String(), c.repeats}
}

func (c dedupHandler) WithGroup(name string) slog.Handler {
	return dedupHandler{c.next.WithGroup(name), c.with + "\x00" + name, c.repeats}
}
