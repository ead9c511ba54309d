package election

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSetAsideOverwritesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	names := []string{dir + ".old", dir + ".old.2"}
	for _, want := range names {
		if err := os.WriteFile(filepath.Join(dir, "mark"), []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if kept, err := SetAside(DirStorage(dir), "old", "new", testLog()); err != nil || kept != want {
			t.Fatalf("kept in %s, want %s: %v", kept, want, err)
		}
	}
	for _, kept := range names {
		if mark, err := os.ReadFile(filepath.Join(kept, "mark")); string(mark) != kept {
			t.Errorf("%s has %q: %v", kept, mark, err)
		}
	}
}
