package storagewatch

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "store-child" {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout))
	}
	os.Exit(m.Run())
}

func newSystem(t *testing.T) *System {
	s := NewSystem([]string{"/proc/self/exe", "store-child"})
	t.Cleanup(func() { s.Close() })
	return s
}

func TestProbeModifiesNothing(t *testing.T) {
	s, dir := newSystem(t), t.TempDir()
	must.NoError(t, os.WriteFile(dir+"/disk", []byte("data"), 0o600))
	for _, name := range []string{dir, dir + "/disk"} {
		before, err := os.Stat(name)
		must.NoError(t, err)
		space, err := s.Probe(t.Context(), Disk{dir + "/disk", true})
		if err != nil || space.Free == 0 || space.Free > space.Total {
			t.Fatalf("Probe() = %+v, %v", space, err)
		}
		if after, err := os.Stat(name); err != nil || !after.ModTime().Equal(before.ModTime()) {
			t.Errorf("%s was modified (%v)", name, err)
		}
	}
	if _, err := s.Probe(t.Context(), Disk{dir + "/gone", true}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing disk: %v", err)
	}
}

func TestLocate(t *testing.T) {
	link := t.TempDir() + "/images"
	must.NoError(t, os.Symlink("/nfs/vms", link))
	mounts := fileid.ParseMounts("1 0 8:1 / / rw - ext4 a\n2 1 0:5 / /dev rw - devtmpfs b\n" +
		"3 1 0:7 / /nfs rw - autofs c\n4 3 0:8 / /nfs rw - nfs4 d\n5 4 0:9 / /nfs/fast rw - nfs4 e\n")
	got := locate(mounts, []Disk{{Path: link + "/a"}, {Path: "/nfs/fast/b"}, {Path: "/nfs2/c"}, {Path: "/dev/no-such-vg/d"}})
	want := []Location{
		{Storage{"/nfs", "4"}, "/nfs/vms/a"},
		{Storage{"/nfs/fast", "5"}, "/nfs/fast/b"},
		{Storage{"/", "1"}, "/nfs2/c"},
		{Storage{"/dev/no-such-vg/d", ""}, "/dev/no-such-vg/d"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
