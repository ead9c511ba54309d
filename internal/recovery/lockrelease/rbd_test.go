package lockrelease_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

var onlyRBD = lockrelease.Settings{RBD: true}

// withRBD gives the incident a VM that writes to these disks, and the fixture the job for the pool vms.
func (b *fixture) withRBD(disks ...string) *fixture {
	b.m = lockrelease.New(onlyRBD)
	b.job = lockrelease.Job{Incident: "i1", Host: "h2", Step: "rbd:vms", RBDPool: "vms"}
	vm := &ledger.VM{}
	for _, name := range disks {
		vm.Facts.Needs.Writes = append(vm.Facts.Needs.Writes, haven.WritableDisk{Name: name})
	}
	vm.Facts.Needs.Disks = []string{"/srv/seed.iso"}
	b.s.VMs["vm"], b.s.Incidents["i1"].VMs = vm, []haven.VMID{"vm"}
	return b
}

func newRBDFixture(t *testing.T) *fixture {
	b := newFixture(t)
	b.prove(haven.ProofPowerOff)
	return b.withRBD("rbd:vms/a")
}

func TestEachPoolHasOneJobWithItsImages(t *testing.T) {
	b := newRBDFixture(t).withRBD("rbd:vms/a", "rbd:vms/a", "rbd:vms/tenant/b", "/dev/rbd/vms/c", "rbd:ssd/d", "/srv/e", "nbd:vms/f", "/dev/rbd0", "rbd:g")
	var got [][]string
	for _, job := range b.step(0).Start {
		got = append(got, job.Images(b.s))
	}
	if want := [][]string{{"ssd/d"}, {"vms/a", "vms/c", "vms/tenant/b"}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the jobs have the images %q, want %q", got, want)
	}
}

func TestOnlyThePowerOnWaitsForAnRBDJob(t *testing.T) {
	b := newRBDFixture(t)
	out := b.step(0)
	if b.expect(out, "start"); len(onlyRBD.Awaiting(b.now, b.s, out.Tried)) > 0 {
		t.Error("a start waits for the removal")
	}
	if !onlyRBD.Unfinished(b.now, b.s, out.Finished)["i1"] {
		t.Error("the power-on does not wait for the removal")
	}
	b.expect(b.step(lockrelease.RBDWindow))
	out = b.step(time.Second)
	if b.expect(out, "cancel"); onlyRBD.Unfinished(b.now, b.s, out.Finished)["i1"] {
		t.Error("the power-on still waits after the window")
	}
	b.expect(b.step(0, b.result(errors.New("killed"))), ":was given up 1 min 30 s after the proof")
}

func TestRBDJobFailsTwiceWithoutAnAlarm(t *testing.T) {
	b, failed := newRBDFixture(t), errors.New("no keyring")
	b.expect(b.step(0), "start")
	b.expect(b.step(0, b.result(failed)), ":will be tried again: no keyring")
	b.expect(b.step(time.Second), "start")

	b.seen.Dead = false // A cancelled run is no failure.
	b.expect(b.step(0), "cancel")
	b.seen.Dead = true
	b.expect(b.step(0, b.result(errors.New("killed"))))
	b.expect(b.step(2*time.Second), "start")

	b.expect(b.step(0, b.result(failed)), ":failed again")
	if out := b.step(time.Minute); out.Busy || !out.Finished[b.job] {
		t.Errorf("after the second failure: %+v", out)
	}
}

func TestNoRBDLockIsRemovedForAHostThatMayRun(t *testing.T) {
	b := newRBDFixture(t)
	b.seen.Boots = append(b.seen.Boots, "b2")
	b.expect(b.step(0), ":booted again")

	b = newFixture(t)
	b.prove(haven.ProofDevice)
	b.withRBD("rbd:vms/a").expect(b.step(0), ":may still be running")
}

func TestRevokedLeaseRemovesNoRBDLock(t *testing.T) {
	b := newLeaseFixture(t)
	b.revoke()
	b.withRBD("rbd:vms/a").expect(b.step(0))
}

func TestNewMasterRepeatsAnRBDJob(t *testing.T) {
	b := newRBDFixture(t)
	b.expect(b.step(0), "start")
	b.m = lockrelease.New(onlyRBD)
	b.expect(b.step(time.Minute), "start")
	b.expect(b.step(0, b.result(nil)), ":rbd:vms succeeded")
}
