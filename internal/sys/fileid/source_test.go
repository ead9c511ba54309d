package fileid

import (
	"testing"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

func TestSourceTellsMooseFSClustersApart(t *testing.T) {
	identity := func(source string) string {
		mount := mountinfo.Mount{Type: "fuse.mfs", Source: source}
		return file{fs: mount.Type, inode: "7", source: sourceOf(mount)}.String()
	}
	first := identity("mfs#one:9421")
	for other, differs := range map[string]bool{
		identity("one:9421"):         false,
		identity("mfs#one:9421/vms"): false,
		identity("mfs#two:9421"):     true,
		"f1:fuse.mfs:7:::":           false,
	} {
		if got := SourcesDiffer(first, other); got != differs {
			t.Errorf("%s: the sources differ: %t", other, got)
		}
		if !Same(first, other) || !Ambiguous(first, other) {
			t.Errorf("%s: the name of the server decides whether it is the same file", other)
		}
	}
}
