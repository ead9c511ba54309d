package messenger

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

func TestTheNewestReadableCopyIsLoaded(t *testing.T) {
	sentAt := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	open := SentMessages{SavedAt: sentAt, Records: []ledger.SentAlarm{{ID: "status?need=1&severity=critical&topic=no-master", At: sentAt}}}
	ended := SentMessages{SavedAt: sentAt.Add(time.Minute)}
	dir := t.TempDir()
	file := func(name string, sent SentMessages) SentStore {
		f := SentFile(filepath.Join(dir, name))
		if err := f.Save(sent); err != nil {
			t.Fatal(err)
		}
		return f
	}
	missing, damaged := SentFile(filepath.Join(dir, "missing")), SentFile(filepath.Join(dir, "damaged"))
	if err := os.WriteFile(string(damaged), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		stores   []SentStore
		wantOpen bool
	}{
		"nothing was saved":            {[]SentStore{missing}, false},
		"one copy is missing":          {[]SentStore{missing, file("open", open)}, true},
		"a copy from before a reset":   {[]SentStore{file("old", SentMessages{State: "other", SavedAt: sentAt, Records: open.Records})}, false},
		"one copy is damaged":          {[]SentStore{damaged, file("open", open)}, true},
		"only one copy has the ending": {[]SentStore{file("ended", ended), file("open", open)}, false},
	} {
		a := New(Deps{SentMessages: tt.stores, Log: slog.New(slog.DiscardHandler)}).loadAbsence()
		if (a != nil) != tt.wantOpen || (a != nil && !a.lastSentAt.Equal(sentAt)) {
			t.Errorf("%s: got %+v, want an open conversation: %t", name, a, tt.wantOpen)
		}
	}
}

// fullDisk is a SentStore that fails until it has room.
type fullDisk struct {
	hasRoom, saved atomic.Bool
}

func (d *fullDisk) Load() (SentMessages, error) { return SentMessages{}, nil }

func (d *fullDisk) Save(SentMessages) error {
	if !d.hasRoom.Load() {
		return syscall.ENOSPC
	}
	d.saved.Store(true)
	return nil
}

func TestACopyIsSavedOnceItsDiskHasRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{}
		ms := New(Deps{SentMessages: []SentStore{disk}, Log: slog.New(slog.DiscardHandler)})
		go ms.RunSave(t.Context())
		ms.saveLater(nil)
		synctest.Wait()
		disk.hasRoom.Store(true)
		time.Sleep(saveRetryEvery)
		synctest.Wait()
		if !disk.saved.Load() {
			t.Error("the save was not tried again")
		}
	})
}
