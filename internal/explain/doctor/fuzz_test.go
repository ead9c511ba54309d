package doctor

import (
	"strings"
	"testing"
)

// FuzzMountOf: the mount of a path is one that the text has, and the path is on it.
func FuzzMountOf(f *testing.F) {
	f.Add("22 1 0:20 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n30 22 0:40 / /srv/my\\040store rw - nfs4 nas:/x rw,hard\n", "/srv/my store/a")
	f.Add("22 1 0:20 / / rw - ext4", "..")
	f.Add("a b c d / f - t s", "")
	f.Add(" b c d / f -  ", "a")
	f.Fuzz(func(t *testing.T, mountinfo, file string) {
		m, ok := MountOf(mountinfo, file)
		if ok != (m.Point != "") {
			t.Fatalf("found = %t, and it is %+v", ok, m)
		}
		if ok && (m.Type == "" || !strings.Contains(mountinfo, m.Type)) {
			t.Errorf("%q has no mount of type %q", mountinfo, m.Type)
		}
		if ok && strings.HasPrefix(file, "/") && !strings.HasPrefix(file, m.Point) && !strings.Contains(file, "/.") && !strings.Contains(file, "//") {
			t.Errorf("%q is said to be on %q", file, m.Point)
		}
	})
}
