package diskspace_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/internal/sys/diskspace"
)

func TestLow(t *testing.T) {
	const mib = 1 << 20
	for name, tt := range map[string]struct {
		usage  diskspace.Usage
		wasLow bool
		want   string
	}{
		"large disk with room":    {usage: diskspace.Usage{FreeBytes: 1024 * mib, TotalBytes: 100000 * mib}},
		"large disk, nearly full": {usage: diskspace.Usage{FreeBytes: 1023 * mib, TotalBytes: 100000 * mib}, want: "1023 of 100000 MiB are free"},
		"just above the limit":    {usage: diskspace.Usage{FreeBytes: 1100 * mib, TotalBytes: 100000 * mib}, wasLow: true, want: "1100 of 100000 MiB are free"},
		"well above the limit":    {usage: diskspace.Usage{FreeBytes: 1200 * mib, TotalBytes: 100000 * mib}, wasLow: true},
		"small disk with room":    {usage: diskspace.Usage{FreeBytes: 400 * mib, TotalBytes: 500 * mib}},
		"small disk, nearly full": {usage: diskspace.Usage{FreeBytes: 99 * mib, TotalBytes: 500 * mib}, want: "99 of 500 MiB are free"},
		"few inodes":              {usage: diskspace.Usage{FreeInodes: 999, TotalInodes: 65536}, want: "999 of 65536 inodes are free"},
		"no limits":               {wasLow: true},
	} {
		if got := tt.usage.Low(tt.wasLow); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestOf(t *testing.T) {
	dir := t.TempDir()
	if u, err := diskspace.Of(dir); err != nil || u.FreeBytes > u.TotalBytes || u.FreeInodes > u.TotalInodes {
		t.Errorf("got %+v, %v", u, err)
	}
	if _, err := diskspace.Of(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
}
