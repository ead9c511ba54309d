package vms

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// This file decides when a deferred start may be made; see docs/dev/decisions/0046-recorded-vms.md.

const (
	// DeferStartsFor is how long a deferred start waits for a master to be elected. The VM may be what the cluster
	// needs to elect one, and would have started on plain libvirt (P12).
	DeferStartsFor = 2 * time.Minute
	// headStart is the time in which a host that has taken a VM over can announce its start before any other does.
	headStart = 30 * time.Second
	// tieBreakFor is how long an announcement is kept against that of a host whose name sorts later.
	tieBreakFor = 20 * time.Second
)

// masterAnswer is what the master says about a VM whose start is deferred.
type masterAnswer int

const (
	noAnswer masterAnswer = iota
	stillOurs
	// notOursToStart means that it has moved, or that Haven starts it.
	notOursToStart
	// notRecorded means that the master answers now, and its lists for this host lack the VM.
	notRecorded
)

// deferralInput is what a host knows about one VM whose start is deferred.
type deferralInput struct {
	Answer masterAnswer
	// EndedBoots is that of the VM's AutostartRecord.
	EndedBoots peer.EndedBoots
	// Storeless is set if the cluster has no store. Otherwise Hosts has what the stores show of every hypervisor.
	Storeless bool
	Hosts     []*knowledge.Host
}

// deferral is the state of one deferred start.
//
// Without a master, the host first announces the start: its heartbeats list the VM. It starts the VM only if every
// other host has stopped writing, or has listed its VMs without this one since a store showed the announcement.
// Invariant: of two hosts that do this, the one whose announcement was stored later sees the other's (P1).
type deferral struct {
	vm    haven.VMID
	host  haven.HostID
	boot  haven.BootID
	began time.Time

	// notRecordedSince is zero unless the answer is notRecorded.
	notRecordedSince time.Time
	// clearSince is zero unless the stores have shown no obstacle since then.
	clearSince time.Time
	// announcedAt is zero unless the start is announced. storedAt is zero until a store has shown that.
	announcedAt time.Time
	storedAt    time.Time
	// waitsFor is the obstacle of the latest step, if there was one.
	waitsFor obstacle
}

// obstacle is a host whose heartbeats forbid a start without a master. The zero value means that there is none.
type obstacle struct {
	host haven.HostID
	kind obstacleKind
}

// obstacleKind is ordered by weight.
type obstacleKind int

const (
	noObstacle obstacleKind = iota
	vmsUnknown
	// listedByLaterHost is listedByHost for a host whose name sorts after this one's.
	listedByLaterHost
	listedByHost
	seesMaster
)

func (o obstacle) String() string {
	switch o.kind {
	case vmsUnknown:
		return "the stores do not show which VMs " + string(o.host) + " has"
	case listedByLaterHost, listedByHost:
		return "it may be running or starting on " + string(o.host)
	case seesMaster:
		return string(o.host) + " has a master, which may have given the VM to another host"
	case noObstacle:
	}
	return ""
}

// announced reports whether this host's heartbeats must list the VM.
func (d *deferral) announced() bool { return !d.announcedAt.IsZero() }

// step reports whether the VM may start now.
func (d *deferral) step(now time.Time, in deferralInput) (start bool) {
	waited := now.Sub(d.began) >= DeferStartsFor
	if in.Answer != notRecorded {
		d.notRecordedSince = time.Time{}
	} else if d.notRecordedSince.IsZero() {
		d.notRecordedSince = now
	}
	if in.Answer == noAnswer && !in.Storeless {
		return d.stepByStores(now, in, waited)
	}
	d.withdraw()
	d.waitsFor = obstacle{}
	switch in.Answer {
	case stillOurs:
		return true
	case notRecorded: // The start guard asks the master. One answer may lack the VM because libvirt was busy.
		return waited && now.Sub(d.notRecordedSince) >= unprotectedFor
	case noAnswer: // Without a store, nothing can tell a blackout from this host's isolation.
		return waited
	case notOursToStart:
	}
	return false
}

func (d *deferral) stepByStores(now time.Time, in deferralInput, waited bool) (start bool) {
	if d.announced() && d.storedAt.IsZero() && d.isStored(in) {
		d.storedAt = now
	}
	d.waitsFor = d.findObstacle(in)
	if d.waitsFor.kind != noObstacle {
		if !d.keepsAnnouncement(now) {
			d.withdraw()
		}
		return false
	}
	if d.clearSince.IsZero() {
		d.clearSince = now
	}
	tookOver := in.EndedBoots != peer.EndedBoots{}
	othersHadTheirTurn := waited && now.Sub(d.clearSince) >= headStart
	if !d.announced() && (tookOver || othersHadTheirTurn) {
		d.announcedAt = now
	}
	return waited && !d.storedAt.IsZero() && d.isStored(in)
}

// keepsAnnouncement reports whether an announcement outlasts the present obstacle. If two hosts have announced the
// start at once, the one whose name sorts later withdraws.
func (d *deferral) keepsAnnouncement(now time.Time) bool {
	mayWinTie := d.waitsFor.kind == listedByLaterHost && now.Sub(d.announcedAt) < tieBreakFor
	return d.announced() && (d.waitsFor.kind == vmsUnknown || mayWinTie)
}

func (d *deferral) withdraw() {
	d.clearSince = time.Time{}
	d.announcedAt = time.Time{}
	d.storedAt = time.Time{}
}

// isStored reports whether a store shows this host's announcement, in a heartbeat that still advances.
func (d *deferral) isStored(in deferralInput) bool {
	return slices.ContainsFunc(in.Hosts, func(k *knowledge.Host) bool {
		return k.ID == d.host && slices.Contains(k.ListedNowIn(d.boot), d.vm)
	})
}

// findObstacle returns the weightiest obstacle.
func (d *deferral) findObstacle(in deferralInput) (found obstacle) {
	for _, k := range in.Hosts {
		if k.ID == d.host {
			continue
		}
		if kind := d.obstacleOn(*k, in.EndedBoots); kind > found.kind {
			found = obstacle{k.ID, kind}
		}
	}
	return found
}

func (d *deferral) obstacleOn(k knowledge.Host, ended peer.EndedBoots) obstacleKind {
	k.Ledger = &ledger.Host{PastBoots: ended[:]} // The last heartbeat of a host that died with the VM lists it for ever.
	listed := slices.Contains(slices.Collect(k.LastListed()), d.vm)
	switch {
	case k.SeesMaster():
		return seesMaster
	case listed && k.ID > d.host:
		return listedByLaterHost
	case listed:
		return listedByHost
	case k.HadVM(k.ListingBoot(), d.vm, d.storedAt).Is == haven.No:
		return noObstacle
	case k.HeartbeatsStopped() && k.LastListsComplete() != haven.No:
		return noObstacle
	}
	return vmsUnknown
}
