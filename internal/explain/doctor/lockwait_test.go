package doctor

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestLockWait(t *testing.T) {
	on := func(kind, options string) LockPlace {
		return LockPlace{Mount: Mount{Point: "/srv", Type: kind, Options: strings.Split(options, ",")}}
	}
	step := func(p LockPlace, o ReleasePrediction) LockPlace { p.ReleaseStepName, p.Step = "filer", o; return p }
	builtIn := func(p LockPlace, o ReleasePrediction) LockPlace { p.BuiltIn = o; return p }
	verified, failed := ReleasePrediction{Verified: true}, ReleasePrediction{Failed: true, Why: "of this"}
	released := func(p LockPlace) LockPlace { return step(p, verified) }
	short, unresolved := on("nfs4", "vers=4.1"), on("ext4", "rw")
	short.Mount.Lease, unresolved.Unresolved = 20000, true
	tests := []struct {
		name    string
		place   LockPlace
		end     client.LockEnd
		seconds float64
		says    string
	}{
		{"NFSv4", short, client.LockEndLease, 20, "up to 20 s"},
		{"NFSv4 without a known lease", on("nfs4", "vers=4.2,local_lock=none"), client.LockEndLease, 90, "could not be read"},
		{"NFSv3", on("nfs", "vers=3,mountvers=3,local_lock=none"), client.LockEndNever, 0, "until it boots again"},
		{"NFSv3 with local flock only", on("nfs", "vers=3,local_lock=flock"), client.LockEndNever, 0, "lock_release"},
		{"nolock", on("nfs", "vers=3,nolock"), client.LockEndNone, 0, "second start"},
		{"local POSIX locks", released(on("nfs", "vers=3,local_lock=posix")), client.LockEndNone, 0, "local_lock=posix"},
		{"release step", released(on("nfs", "vers=3")), client.LockEndRelease, 3, "if it fails, they stay until it boots again"},
		{"untested step", step(on("nfs", "vers=3"), ReleasePrediction{}), client.LockEndUnknown, 0, "does not count on"},
		{"broken step", step(on("nfs", "vers=3"), failed), client.LockEndNever, 0, "because of this"},
		{"built-in release", builtIn(short, verified), client.LockEndRelease, 0.5, "if that fails, they stay for up to 20 s"},
		{"built-in release beside a broken step", step(builtIn(short, verified), failed), client.LockEndRelease, 0.5, "about 0.5 s"},
		{"built-in release that cannot work", builtIn(short, failed), client.LockEndLease, 20, "because of this"},
		{"unsafe server", builtIn(short, ReleasePrediction{Failed: true, UnsafeServer: true}), client.LockEndLease, 35, "up to 35 s"},
		{"a step hides no shared identity", released(builtIn(short, ReleasePrediction{Shared: true, Why: "of this"})), client.LockEndLease, 20, "because of this"},
		{"CephFS", on("ceph", "rw"), client.LockEndLease, 300, "session_autoclose"},
		{"GlusterFS", on("fuse.glusterfs", "rw"), client.LockEndUnknown, 0, "unknown time"},
		{"another file system", on("gfs2", "rw"), client.LockEndUnknown, 0, "gfs2"},
		{"unresolved path", unresolved, client.LockEndUnknown, 0, "could not be resolved"},
		{"sanlock", on(Sanlock, ""), client.LockEndLease, 140, "io_timeout"},
	}
	for _, tt := range tests {
		w := tt.place.Wait("kvm-01")
		if w.End != tt.end || w.Wait.Duration().Seconds() != tt.seconds || !strings.Contains(w.Sentence+w.Advice, tt.says) {
			t.Errorf("%s: %+v; want %s after %g s, saying %q", tt.name, w, tt.end, tt.seconds, tt.says)
		}
	}
}

func TestLeaseOf(t *testing.T) {
	const stats = `device /dev/sda1 mounted on / with fstype ext4
device filer:/a mounted on /mnt/my\040vms with fstype nfs4 statvers=1.1
	opts:	rw,vers=4.2,hard
	nfsv4:	bm0=0xfdffbfff,acl=0x3,sessions,pnfs=not configured,lease_time=45,lease_expired=0
device filer:/b mounted on /mnt/old with fstype nfs4 statvers=1.1
	nfsv4:	bm0=0xfdffbfff,acl=0x3,sessions,pnfs=not configured
device filer:/c mounted on /mnt/twice with fstype nfs4 statvers=1.1
	nfsv4:	bm0=0xfdffbfff,lease_time=90,lease_expired=0
device filer:/d mounted on /mnt/twice with fstype nfs statvers=1.1
	opts:	rw,vers=3
`
	for point, want := range map[string]client.Millis{"/mnt/my vms": 45000, "/mnt/old": 0, "/mnt/twice": 0, "/": 0, "/mnt": 0} {
		if got := LeaseOf(stats, point); got != want {
			t.Errorf("%s: %d ms, want %d", point, got, want)
		}
	}
}
