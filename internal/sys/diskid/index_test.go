package diskid

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestConflicts(t *testing.T) {
	for name, tt := range map[string]struct {
		a, b              string
		oneHost, twoHosts bool
	}{
		"file on NFS":                {"f1:nfs4:7::g:h", "f1:nfs4:7::g:h", true, true},
		"same inode, other export":   {"f1:nfs4:7::g:h", "f1:nfs4:7::i:j", false, false},
		"two paths on one MooseFS":   {"f1:fuse.mfs:7::@m:", "f1:fuse.mfs:7::@m:", true, true},
		"same inode, other MooseFS":  {"f1:fuse.mfs:7::@m:", "f1:fuse.mfs:7::@n:", false, false},
		"file server and client":     {"f1:local:7:b:g:", "f1:nfs4:7::g:h", true, true},
		"local file":                 {"f1:local:7:b:g:", "f1:local:7:b:g:", true, false},
		"only an inode in common":    {"f1:local:7:::", "f1:local:7:::", false, false},
		"volume that was extended":   {"b1:v:y", "b1:v:x,y", true, true},
		"volume, by two versions":    {"b1:v:x", "b1:v:x,p@x", true, true},
		"two volumes of one LUN":     {"b1:v:x", "b1:w:x", false, false},
		"local device":               {Local("x"), Local("x"), true, false},
		"unidentified":               {"none", "none", false, false},
		"format of a later version":  {"z9:x", "z9:x", false, false},
		"a server in common":         {Remote("p/a b", "s", "t"), Remote("p/a b", "t"), true, true},
		"same name on other servers": {Remote("p/a", "s"), Remote("p/a", "t"), false, false},
	} {
		for host, want := range map[haven.HostID]bool{"h1": tt.oneHost, "h2": tt.twoHosts} {
			var x Index[int]
			a := x.Set(1, "h1", []haven.DiskWriter{{VM: "a", Disk: haven.WritableDisk{Name: "/a", ID: tt.a}}}, time.Time{})[0]
			b := x.Set(2, host, []haven.DiskWriter{{VM: "b", Disk: haven.WritableDisk{Name: "/b", ID: tt.b}}}, time.Time{})[0]
			if ab, ba := len(x.Conflicts(a)) > 0, len(x.Conflicts(b)) > 0; ab != want || ba != want {
				t.Errorf("%s on h1 and %s: %t and %t, want %t", name, host, ab, ba, want)
			}
			if x.Set(2, host, []haven.DiskWriter{a.DiskWriter}, time.Time{}); len(x.Conflicts(a)) > 0 {
				t.Errorf("%s: the two ends of a migration conflict", name)
			}
			if x.Prune(func(int) bool { return true }); len(x.sources)+len(x.buckets) > 0 {
				t.Errorf("%s: an empty index keeps %v", name, x.buckets)
			}
		}
	}
}
