package obs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// journal is a file that stands for the journal's stream, and its name in the
// environment.
func journal(t *testing.T) (f *os.File, stream string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	var st syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	return f, fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

// TestJournal: what goes to systemd's journal has the priorities by which journalctl
// finds it, whatever was added to the logger; what goes elsewhere has none.
func TestJournal(t *testing.T) {
	speak := func(w io.Writer, o LogOptions) {
		log := NewLog(w, o).With("self", "kvm-01")
		log.Debug("d")
		log.Info("i", "n", 1)
		log.Warn("w", "text", "two\nlines")
		log.WithGroup("g").Error("e", "error", errors.New("no"))
	}
	f, stream := journal(t)
	tests := []struct {
		name string
		o    LogOptions
		want string
	}{
		{"journal", LogOptions{JournalStream: stream, Level: "debug"}, `<7>level=DEBUG msg=d self=kvm-01
<6>level=INFO msg=i self=kvm-01 n=1
<4>level=WARN msg=w self=kvm-01 text="two\nlines"
<3>level=ERROR msg=e self=kvm-01 g.error=no
`},
		{"journal, json", LogOptions{JournalStream: stream, Format: "json", Level: "error"}, `<3>{"level":"ERROR","msg":"e","self":"kvm-01","g":{"error":"no"}}` + "\n"},
		{"another stream", LogOptions{JournalStream: "1:2", Level: "error"}, "time=T level=ERROR msg=e self=kvm-01 g.error=no\n"},
		{"no systemd", LogOptions{Level: "bad"}, `time=T level=INFO msg=i self=kvm-01 n=1
time=T level=WARN msg=w self=kvm-01 text="two\nlines"
time=T level=ERROR msg=e self=kvm-01 g.error=no
`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if err := f.Truncate(0); err != nil {
				t.Fatal(err)
			}
			if _, err := f.Seek(0, io.SeekStart); err != nil {
				t.Fatal(err)
			}
			speak(f, tt.o)
			got, err := os.ReadFile(f.Name())
			if err != nil {
				t.Fatal(err)
			}
			if text := regexp.MustCompile(`time=\S+`).ReplaceAllString(string(got), "time=T"); text != tt.want {
				t.Errorf("got\n%swant\n%s", text, tt.want)
			}
		})
	}
}

// TestRepetitionsAreCounted: what repeats word for word is told once a minute; what
// differs in anything is told at once, however much there is of it.
func TestRepetitionsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var buf bytes.Buffer
		log := NewLog(&buf, LogOptions{})
		took := func() string {
			defer buf.Reset()
			return regexp.MustCompile(`time=\S+ `).ReplaceAllString(buf.String(), "")
		}
		for range 5 {
			log.Warn("store fails", "store", "a")
			log.With("self", "x").Warn("store fails", "store", "a")
			log.Info("started")
		}
		if got, want := took(), "level=WARN msg=\"store fails\" store=a\nlevel=WARN msg=\"store fails\" self=x store=a\n"+strings.Repeat("level=INFO msg=started\n", 5); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
		time.Sleep(quietWindow)
		log.Warn("store fails", "store", "a")
		if got, want := took(), "level=WARN msg=\"store fails\" store=a repeated=4\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		for i := range 3 * losslessKeys {
			log.Error("VM failed", "vm", i)
		}
		if n := strings.Count(took(), "\n"); n != 3*losslessKeys {
			t.Errorf("%d of %d different messages were told", n, 3*losslessKeys)
		}
		if n := len(log.Handler().(dedupHandler).repeats.seen); n > losslessKeys {
			t.Errorf("%d messages are remembered", n)
		}
	})
}

var _ slog.Handler = journalHandler{}
