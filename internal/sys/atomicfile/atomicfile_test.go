package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// A file is replaced whole, for its owner only, whatever an earlier attempt left beside it.
func TestWriteReplacesLeftovers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	if err := os.WriteFile(path+".new", []byte("half of a longer te"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"first", "2"} {
		if err := Write(path, []byte(text)); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if st, serr := os.Stat(path); err != nil || serr != nil || string(got) != text || st.Mode() != 0o600 {
			t.Errorf("%q, %v, %v", got, err, serr)
		}
	}
	if _, err := os.Lstat(path + ".new"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
	if err := Write(filepath.Join(path, "none"), nil); err == nil {
		t.Error("a file in no directory was written")
	}
}

func TestFailedWriteChangesNothing(t *testing.T) {
	for want, o := range map[error]Options{
		os.ErrExist:      {TempPrefix: ".x-", KeepExisting: true},
		os.ErrPermission: {Prepare: func(*os.File) error { return os.ErrPermission }},
	} {
		path := filepath.Join(t.TempDir(), "key")
		must.NoError(t, WriteWith(path, []byte("old"), Options{KeepExisting: true}))
		err := WriteWith(path, []byte("new"), o)
		got, _ := os.ReadFile(path)
		files, _ := os.ReadDir(filepath.Dir(path))
		if !errors.Is(err, want) || string(got) != "old" || len(files) != 1 {
			t.Errorf("error %v, want %v; content %q; files %v", err, want, got, files)
		}
	}
}

func TestTempSuffixFollowsNoLink(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vars")
	must.NoError(t, os.Symlink(path+".other", path+".tmp"))
	must.NoError(t, WriteWith(path, nil, Options{TempSuffix: ".tmp", Prepare: func(f *os.File) error { return f.Chmod(0o666) }}))
	if st, err := os.Lstat(path); err != nil || st.Mode() != 0o666 {
		t.Errorf("not a regular file of mode 0666: %v, %v", st, err)
	}
}

func TestSyncDirFailsForMissingDirectory(t *testing.T) {
	if err := SyncDir(filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestReadVersionedReturnsAllOrNothing(t *testing.T) {
	type record struct{ Version, N int }
	path := filepath.Join(t.TempDir(), "state.json")
	if got, err := ReadVersioned[record](path, 1); err != nil || got != (record{}) {
		t.Errorf("missing file: %v, %v", got, err)
	}
	must.NoError(t, WriteJSON(path, record{1, 7}))
	if got, err := ReadVersioned[record](path, 1); err != nil || got.N != 7 {
		t.Errorf("valid file: %v, %v", got, err)
	}
	for text, want := range map[string]string{
		"": "is damaged", `{"version":"1"}`: "is damaged", `{"version":1,"n":[]}`: "is damaged",
		"null": "has version 0", `{"version":2,"n":[]}`: "has version 2",
	} {
		must.NoError(t, Write(path, []byte(text)))
		if got, err := ReadVersioned[record](path, 1); err == nil || !strings.Contains(err.Error(), want) || got != (record{}) {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
}
