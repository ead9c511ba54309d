package messenger

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

func TestTheNewestReadableCopyIsLoaded(t *testing.T) {
	sentAt := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	open := Told{SavedAt: sentAt, Records: []ledger.SentAlarm{{ID: "status?need=1&severity=critical&topic=quorum", At: sentAt}}}
	ended := Told{SavedAt: sentAt.Add(time.Minute)}
	dir := t.TempDir()
	file := func(name string, told Told) ToldStore {
		f := ToldFile(filepath.Join(dir, name))
		if err := f.Save(told); err != nil {
			t.Fatal(err)
		}
		return f
	}
	missing, damaged := ToldFile(filepath.Join(dir, "missing")), ToldFile(filepath.Join(dir, "damaged"))
	if err := os.WriteFile(string(damaged), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		stores   []ToldStore
		wantOpen bool
	}{
		"nothing was saved":            {[]ToldStore{missing}, false},
		"one copy is missing":          {[]ToldStore{missing, file("open", open)}, true},
		"one copy is damaged":          {[]ToldStore{damaged, file("open", open)}, true},
		"only one copy has the ending": {[]ToldStore{file("ended", ended), file("open", open)}, false},
	} {
		a := New(Deps{Told: tt.stores, Log: slog.New(slog.DiscardHandler)}).loadAbsence()
		if (a != nil) != tt.wantOpen || (a != nil && !a.lastSentAt.Equal(sentAt)) {
			t.Errorf("%s: got %+v, want an open conversation: %t", name, a, tt.wantOpen)
		}
	}
}
