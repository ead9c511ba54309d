package fileid

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestMirrorIsFoundBelowOtherLayers(t *testing.T) {
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	write := func(name, text string) error {
		return errors.Join(os.MkdirAll(filepath.Dir(at(name)), 0o700), os.WriteFile(at(name), []byte(text+"\n"), 0o600))
	}
	link := func(name, target string) error {
		return errors.Join(os.MkdirAll(filepath.Dir(at(name)), 0o700), os.MkdirAll(at(target), 0o700), os.Symlink(at(target), at(name)))
	}
	if err := errors.Join(
		link("block/drbd0/slaves/sda", "block/sda"), link("block/dm-0/slaves/drbd0", "block/drbd0"),
		link("block/dm-1/slaves/dm-0", "block/dm-0"), link("block/dm-2/slaves/sdb", "block/sdb"),
		write("block/md0/md/level", "raid1"), write("block/md0/md0p1/partition", "1"), write("block/md1/md/level", "raid0"),
	); err != nil {
		t.Fatal(err)
	}
	for i, tt := range []struct {
		device      string
		onEveryHost bool
		want        string
	}{
		{"drbd0", true, "DRBD"},
		{"dm-1", true, "DRBD"},
		{"drbd0", false, "DRBD"},
		{"md0/md0p1", true, "an MD mirror"},
		{"md0/md0p1", false, ""},
		{"md1", true, ""},
		{"dm-2", true, ""},
		{"sda", true, ""},
	} {
		if err := link(fmt.Sprintf("dev/block/7:%d", i), "block/"+tt.device); err != nil {
			t.Fatal(err)
		}
		if got := sysfs(root).mirror(7, uint32(i), tt.onEveryHost); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
	if got := sysfs(root).mirror(0, 40, true); got != "" {
		t.Errorf("a network file system is on %q", got)
	}
}
