package imagelock

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestSetAsideKeepsOneCopyAndSparesOpenImages(t *testing.T) {
	dir := t.TempDir()
	first, second := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	paths := []string{first, filepath.Join(dir, "missing"), second}
	for _, run := range []string{"earlier run", "last run"} {
		must.NoError(t, os.WriteFile(first, []byte(run), 0o600))
		open, err := os.Create(second)
		must.NoError(t, err)
		must.NoError(t, unix.FcntlFlock(open.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: writingByte, Len: 1}))
		if used, err := (Files{}).SetAside(t.Context(), paths); used != second || err != nil {
			t.Fatalf("with a lock, SetAside() = %q, %v", used, err)
		}
		_, err = os.Stat(first)
		must.NoError(t, err)
		must.NoError(t, open.Close())
		if used, err := (Files{}).SetAside(t.Context(), paths); used != "" || err != nil {
			t.Fatalf("without a lock, SetAside() = %q, %v", used, err)
		}
		kept, _ := os.ReadFile(first + AsideSuffix)
		if files, _ := os.ReadDir(dir); string(kept) != run || len(files) != 2 {
			t.Errorf("after the %s, it kept %q among %v", run, kept, files)
		}
	}
}
