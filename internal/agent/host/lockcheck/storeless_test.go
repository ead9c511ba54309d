package lockcheck

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/explain/doctor"
)

func TestEachServerWithDisksNeedsAStore(t *testing.T) {
	mounts := []doctor.Mount{
		{Point: "/srv/vms", Options: []string{"clientaddr=10.0.0.1", "addr=10.0.0.5"}},
		{Point: "/srv/haven", Options: []string{"addr=10.0.0.5"}},
		{Point: "/srv/archive", Options: []string{"addr=10.0.0.6"}},
	}
	for _, tt := range []struct {
		name          string
		disks, stores []string
		why           string
	}{
		{"one mount", []string{"/srv/vms"}, []string{"/srv/vms"}, ""},
		{"two exports of one server", []string{"/srv/vms"}, []string{"/srv/haven"}, ""},
		{"no VMs", nil, nil, ""},
		{"the store is not on NFS", []string{"/srv/vms"}, []string{"/mnt/cephfs"}, "10.0.0.5 has disks of its VMs in /srv/vms"},
		{"a second server", []string{"/srv/vms", "/srv/archive"}, []string{"/srv/haven"}, "10.0.0.6 has disks of its VMs in /srv/archive"},
	} {
		if got := whyStoreless(mounts, tt.disks, tt.stores); !strings.Contains(got, tt.why) || (got == "") != (tt.why == "") {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.why)
		}
	}
}
