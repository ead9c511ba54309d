package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Sanlock is the Point and Type of the [LockPlace] that stands for sanlock's leases.
const Sanlock = "sanlock"

// The sources of these times are in docs/reference/storage-locks.md.
const (
	defaultNFSLease    = 90 * time.Second
	freeBSDLeaseMargin = 15 * time.Second
	cephAutoclose      = 300 * time.Second
	sanlockHostDead    = 140 * time.Second
	releaseTime        = 3 * time.Second
	nfsReleaseTime     = 500 * time.Millisecond
)

// LockPlace is a mount on which protected VMs hold locks: on their disks, or in a
// lockspace of virtlockd.
type LockPlace struct {
	Mount Mount `json:"mount"`
	// ReleaseStepName names the lock_release step that covers it; empty for none.
	ReleaseStepName string `json:"release,omitempty"`
	// Unresolved is set when symbolic links could not be followed, so Mount may be wrong.
	Unresolved bool         `json:"unresolved,omitempty"`
	VMs        []haven.VMID `json:"vms,omitempty"`
	// Step and BuiltIn say whether that step and the built-in NFS release are expected to work. The
	// reporting agent fills them in from its ledger.
	Step, BuiltIn ReleasePrediction `json:"-"`
}

// ReleasePrediction says whether a method of lock release is expected to work. A lock release makes the
// storage drop a dead host's locks before they expire. The zero value means that it was not tested.
type ReleasePrediction struct {
	Verified, Failed, Shared, MayWork, DependsOnMaster, UnsafeServer bool
	Why, Advice                                                      string
}

func (o ReleasePrediction) reason() string {
	return cmp.Or(o.Why, "only a running agent tests it")
}

// Local reports whether only one host can mount the file system.
func (m Mount) Local() bool { return slices.Contains(localTypes(), m.Type) }

// Wait returns how long a host's locks on this mount would remain after the host has died.
func (p LockPlace) Wait(host haven.HostID) client.LockWait {
	end, wait, cause, advice := p.storageWait()
	problem := false
	switch step := fmt.Sprintf("the lock_release step %q", p.ReleaseStepName); {
	case end == client.LockEndNone:
	case isNFS(p.Mount) && p.BuiltIn.Verified:
		cause = "Haven releases them through NFS, which is verified; if that fails, they stay " + duration(end, wait)
		end = client.LockEndRelease
		wait = nfsReleaseTime
		advice = ""
	case p.Step.Verified && !p.BuiltIn.Shared:
		cause = fmt.Sprintf("%s drops them and passed its test; if it fails, they stay %s", step, duration(end, wait))
		end = client.LockEndRelease
		wait = releaseTime
		advice = ""
	case p.ReleaseStepName != "" && !p.BuiltIn.Shared:
		cause += fmt.Sprintf("; Haven does not count on %s, because %s", step, p.Step.reason())
		advice, problem = cmp.Or(p.Step.Advice, "Start havend."), p.Step.Failed
		if end == client.LockEndNever && (!problem || p.Step.MayWork) {
			end, problem = client.LockEndUnknown, true // The step may work, but there is no fallback if it does not.
		}
	case isNFS(p.Mount) && !isNFS3(p.Mount):
		cause += "; Haven does not count on its built-in release, because " + p.BuiltIn.reason()
		advice, problem = cmp.Or(p.BuiltIn.Advice, advice), p.BuiltIn.Failed
	}
	w := client.LockWait{
		Host: host, Place: p.Mount.Point, Type: p.Mount.Type, End: end, Wait: client.MillisOf(wait), Advice: advice, VMs: p.VMs, ReleaseProblem: problem,
	}
	w.DependsOnMaster = end == client.LockEndNever && p.Step.DependsOnMaster && !p.BuiltIn.Shared
	if end == client.LockEndRelease {
		own, lease, _, _ := p.storageWait()
		w.UnreleasedEnd, w.UnreleasedWait = own, client.MillisOf(lease)
	}
	switch {
	case end == client.LockEndNone:
		w.Sentence = fmt.Sprintf("%s: no wait for a dead host's locks (%s)", p.Mount.Point, cause)
	case p.Mount.Type == Sanlock:
		w.Sentence = fmt.Sprintf("sanlock: a dead host's leases stay %s (%s)", duration(end, wait), cause)
	default:
		w.Sentence = fmt.Sprintf("%s: a dead host's locks stay %s (%s)", p.Mount.Point, duration(end, wait), cause)
	}
	return w
}

func duration(end client.LockEnd, wait time.Duration) string {
	switch end {
	case client.LockEndLease:
		return fmt.Sprintf("for up to %.0f s", wait.Seconds())
	case client.LockEndRelease:
		return fmt.Sprintf("for about %g s", wait.Seconds())
	case client.LockEndNever:
		return "until it boots again"
	default:
		return "for an unknown time"
	}
}

// storageWait returns when and why the storage drops a dead host's locks by itself.
func (p LockPlace) storageWait() (end client.LockEnd, wait time.Duration, cause, advice string) {
	const release = "Configure a lock_release step (docs/recipes/nfs.md)"
	m := p.Mount
	own, ownLocks := localLockOption(m)
	switch {
	case p.Unresolved:
		return client.LockEndUnknown, 0, "the disks' paths could not be resolved, so their storage is not known", "Check that the storage answers, then ask again."
	case m.Type == Sanlock:
		return client.LockEndLease, sanlockHostDead, "lock_manager is sanlock; this is its default for a disk with a lease",
			"Lower io_timeout in /etc/libvirt/qemu-sanlock.conf on all hosts: the wait is 8 times that, plus 60 s."
	case m.Local():
		return client.LockEndNone, 0, m.Type + " is local to the host", ""
	case ownLocks:
		return client.LockEndNone, 0, "mounted " + own + ", so no lock stops a second start of a VM by hand", ""
	case isNFS3(m):
		return client.LockEndNever, 0, "NFSv3 locks have no lease",
			release + ", or mount with vers=4.1 or later. With nolock there is no wait, but also no protection against a second start."
	case isNFS(m):
		wait, cause = m.Lease.Duration(), "the NFSv4 server's lease"
		if wait <= 0 {
			wait, cause = defaultNFSLease, "the usual NFSv4 lease; this server's could not be read"
		}
		if p.BuiltIn.UnsafeServer {
			wait, cause = wait+freeBSDLeaseMargin, cause+", plus the margin that FreeBSD adds"
		}
		return client.LockEndLease, wait, cause, release + ", or shorten the server's lease: on Linux, lease-time in the [nfsd] section of /etc/nfs.conf."
	case m.Type == "ceph" || m.Type == "fuse.ceph-fuse" || m.Type == "fuse.ceph":
		return client.LockEndLease, cephAutoclose, "the default session_autoclose of CephFS; this file system's was not read",
			release + " that evicts the host's CephFS client, or lower the timeout with 'ceph fs set FS session_autoclose SECONDS'."
	case m.Type == "fuse.glusterfs":
		return client.LockEndUnknown, 0, "GlusterFS drops them when its servers notice that the connection is dead",
			"Measure it by powering off a test host. The volume options server.tcp-user-timeout and server.keepalive-* shorten it."
	default:
		return client.LockEndUnknown, 0, "Haven has no figure for " + m.Type,
			"Measure it by powering off a test host. If the storage can drop a client's locks, configure a lock_release step (docs/recipes/nfs.md)."
	}
}

// localLockOption returns the mount option, if any, that keeps QEMU's locks from reaching the NFS server.
func localLockOption(m Mount) (string, bool) {
	if !isNFS(m) {
		return "", false
	}
	return option(m, "nolock", "local_lock=all", "local_lock=posix")
}

func isNFS3(m Mount) bool {
	v, _ := option(m, "vers", "nfsvers")
	_, v, _ = strings.Cut(v, "=")
	return isNFS(m) && (v == "3" || v == "2")
}
