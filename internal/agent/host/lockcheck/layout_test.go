package lockcheck

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/explain/doctor"
)

func TestLayoutsThatForbidALease(t *testing.T) {
	mounts := []doctor.Mount{
		{Point: "/srv/vms", Options: []string{"clientaddr=10.0.0.1", "addr=10.0.0.5"}},
		{Point: "/srv/haven", Options: []string{"addr=10.0.0.5"}},
		{Point: "/srv/archive", Options: []string{"addr=10.0.0.6"}},
	}
	links := map[string]string{
		"/var/lib/libvirt/images/db.img": "/srv/vms/db.img", "/var/lib/store": "/srv/haven", "/srv/vms/old.img": "/srv/archive/old.img",
	}
	for _, tt := range []struct{ name, disks, stores, why string }{
		{"one mount", "/srv/vms/db.img", "/srv/vms/.haven", ""},
		{"two exports of one server", "/srv/vms/db.img", "/srv/haven", ""},
		{"links from local directories", "/var/lib/libvirt/images/db.img", "/var/lib/store", ""},
		{"no VMs", "", "/dev/sdb", ""},
		{"the store is not on NFS", "/srv/vms/db.img", "/dev/sdb", "10.0.0.5 has disks of its VMs in /srv/vms"},
		{"a second server", "/srv/vms/db.img /srv/archive/a.img", "/srv/haven", "10.0.0.6 has disks of its VMs in /srv/archive"},
		{"a link to another mount", "/srv/vms/old.img", "/srv/haven /srv/archive", "from /srv/vms/old.img to the NFS mount /srv/archive"},
	} {
		got := whyLayoutForbidsLease(mounts, strings.Fields(tt.disks), strings.Fields(tt.stores), links)
		if !strings.Contains(got, tt.why) || (got == "") != (tt.why == "") {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.why)
		}
	}
}

func TestSlowCheckOfPathsCostsTheLeaseOnlyForANewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			state   layoutCheck
			failure error
		)
		c := New(Deps{NFS: &NFS{FollowLinks: func(context.Context, []string) (map[string]string, error) { return nil, failure }}})
		mounts := []doctor.Mount{{Point: "/srv", Options: []string{"addr=10.0.0.5"}}}
		for _, step := range []struct {
			name, disks string
			failure     error
			leased      bool
		}{
			{"the first check", "/srv/a /srv/b", nil, true},
			{"a VM has left", "/srv/a", context.DeadlineExceeded, true},
			{"a VM has arrived", "/srv/a /srv/c", context.DeadlineExceeded, false},
			{"the check works again", "/srv/a /srv/c", nil, true},
		} {
			failure = step.failure
			c.checkPaths(t.Context(), &state, mounts, strings.Fields(step.disks), []string{"/srv/.haven"})
			if why := c.WhyNoLease(); (why == "") != step.leased {
				t.Errorf("%s: got %q", step.name, why)
			}
			time.Sleep(linksTimeout)
		}
	})
}
