package doctor

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// LockOutcome is what one host saw of another host's lock.
type LockOutcome string

// The outcomes of a lock test.
const (
	LockUntested  LockOutcome = "untested"
	LockSeen      LockOutcome = "seen"       // F_OFD_GETLK reports it and F_OFD_SETLK is refused
	LockHidden    LockOutcome = "hidden"     // F_OFD_SETLK is refused, but F_OFD_GETLK reports no lock
	LockIgnored   LockOutcome = "ignored"    // F_OFD_SETLK succeeds
	LockBroken    LockOutcome = "broken"     // locking itself fails
	LockNotShared LockOutcome = "not-shared" // the probe file is not there
)

// LockTest is one host's attempt on a probe file that another host has locked.
type LockTest struct {
	Mount  string       `json:"mount"`
	Holder haven.HostID `json:"holder"`
	// Peer is the host that tried; empty when the holder could not take its lock.
	Peer    haven.HostID `json:"peer,omitempty"`
	Outcome LockOutcome  `json:"outcome"`
	Detail  string       `json:"detail,omitempty"`
}

// checkLocks states the wait for a dead host's locks, and what the lock tests showed.
func checkLocks(b *reportBuilder, s *Collected) {
	for i := range s.Facts {
		for _, p := range s.Facts[i].Locks {
			checkLockWait(b, s, s.Facts[i].Host, p)
		}
	}
	for _, t := range s.LockTests {
		checkLockTest(b, t)
	}
}

func checkLockWait(b *reportBuilder, s *Collected, host haven.HostID, p LockPlace) {
	w := p.Wait(host)
	switch w.End {
	case client.LockEndNone, client.LockEndRelease:
		if !p.Mount.Local() {
			b.ok(host, w.Sentence)
		}
	case client.LockEndNever:
		// Where QEMU was shown not to see locks, they do not stop a start today.
		if slices.ContainsFunc(s.LockTests, func(t LockTest) bool { return t.Mount == w.Place && t.Outcome == LockHidden }) {
			b.warn(host, w.Sentence, "On a host where QEMU sees these locks, its VMs cannot start while it stays off.", w.Advice)
			return
		}
		b.fail(host, w.Sentence, "VMs with disks there cannot start on another host while the dead one stays off.", w.Advice)
	default:
		b.warn(host, w.Sentence, "Until then, VMs with disks there are held as disk-locked and cannot start on another host.", w.Advice)
	}
}

func checkLockTest(b *reportBuilder, t LockTest) {
	const secondStart = "QEMU would open a disk that is in use on the other host. Haven never starts a VM twice, but a start by hand would corrupt the disk."
	host := t.Peer
	if host == "" {
		host = t.Holder
	}
	lock := fmt.Sprintf("a lock that %s holds on %s", t.Holder, t.Mount)
	switch t.Outcome {
	case LockSeen:
		b.ok(host, "tested: "+lock+" is seen and respected here")
	case LockHidden:
		b.warn(host, "tested: "+lock+" blocks F_OFD_SETLK here, but F_OFD_GETLK, which QEMU relies on, reports no lock", secondStart,
			"Mount with NFS version 4.1 or later, or set lock_manager = \"lockd\" in /etc/libvirt/qemu.conf on all hosts.")
	case LockIgnored:
		b.warn(host, "tested: "+lock+" has no effect here; the same lock was granted twice", secondStart,
			"Turn on cluster-wide locks on both hosts: remove mount options such as nolock, local_lock, localflocks or nobrl.")
	case LockBroken:
		b.fail(host, fmt.Sprintf("tested: files on %s cannot be locked: %s", t.Mount, t.Detail), "QEMU does not start a VM whose disk it cannot lock.",
			"Check the storage's lock service. NFSv3 needs rpc.statd on this host, and lockd and statd reachable on the server.")
	case LockNotShared:
		b.fail(host, fmt.Sprintf("tested: a file that %s wrote on %s is not there on this host", t.Holder, t.Mount),
			"The two hosts have different storage at that path, so VMs cannot fail over between them.", "Mount the same export at the same path on all hosts.")
	default:
		b.warn(host, fmt.Sprintf("locking between hosts on %s was not tested: %s", t.Mount, t.Detail),
			"It is not known whether QEMU's locks stop a second start of a VM on another host.",
			"Remove that cause and run 'haven doctor' again; docs/reference/storage-locks.md says what the test needs.")
	}
}
