package libvirt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

func ioErrorEvent(d *fakeDomain, alias string, action lv.DomainEventIOErrorAction) []byte {
	return ioErrorEventFor(d, alias, action, "")
}

func ioErrorEventFor(d *fakeDomain, alias string, action lv.DomainEventIOErrorAction, reason string) []byte {
	body := putString(putDomain(put32(nil, 1), d), "/srv/a.img")
	return putString(put32(putString(body, alias), uint32(action)), reason)
}

func TestInventoryNamesAFullDiskOnlyForThatPause(t *testing.T) {
	paused, resumed := running(1), running(2)
	paused.state, paused.reason = int32(lv.DomainPaused), int32(lv.DomainPausedIoerror)
	c := newClient(t, newFake(t, paused, resumed))
	pause := func(reason string) func() {
		return func() {
			c.handleEvent(procIOErrorEv, ioErrorEventFor(paused, "a", lv.DomainEventIoErrorPause, reason))
			c.handleEvent(procIOErrorEv, ioErrorEventFor(resumed, "a", lv.DomainEventIoErrorPause, reason))
		}
	}
	for _, step := range []struct {
		name string
		do   func()
		want string
	}{
		{"without an event", func() {}, ""},
		{"no space", pause("enospc"), "/srv/a.img"},
		{"then another error", pause(""), ""},
		{"no space again", pause("enospc"), "/srv/a.img"},
		{"events were missed", c.diskErrors.forgetPauses, ""},
		{"in an earlier run", func() { c.diskErrors.notePause(paused.uuid, fullDisk{1, "/srv/a.img"}, true) }, ""},
	} {
		step.do()
		inv, err := c.Inventory(t.Context())
		if err != nil || inv.VMs[0].FullDisk != step.want || inv.VMs[1].FullDisk != "" {
			t.Errorf("%s: want %q for the paused VM, got %+v, %v", step.name, step.want, inv.VMs, err)
		}
	}
}

func TestFloodOfIOErrorsIsOnlyCounted(t *testing.T) {
	const flood = 20_000
	c := newClient(t, newFake(t))
	head := put32(put32(put32(put32(nil, 0), remoteProgram), 1), procIOErrorEv)
	event := packet([headerLen]byte(append(head, make([]byte, 12)...)), typeMessage, 0, ioErrorEvent(running(1), "ua-db", lv.DomainEventIoErrorReport))
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() {
		defer theirs.Close()
		_, _ = theirs.Write(slices.Repeat(event, flood)) // A short write shows in the count.
	}()
	if n, _ := newFramedConn(ours, c.handleEvent).Read(make([]byte, 1)); n != 0 {
		t.Error("an event reached the client library")
	}
	if len(c.Hints()) != 0 {
		t.Error("an I/O error caused a new inventory")
	}
	want := []haven.DiskErrors{{VM: vmNumber(1), Run: 7, Alias: "ua-db", Count: flood}}
	if got, _ := c.TakeDiskErrors(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got, _ := c.TakeDiskErrors(); len(got) != 0 {
		t.Errorf("reported again: %+v", got)
	}
}

func TestPausesAndTruncatedEventsAreNotDiskErrors(t *testing.T) {
	c := newClient(t, newFake(t))
	c.handleEvent(procIOErrorEv, ioErrorEvent(running(1), "a", lv.DomainEventIoErrorPause))
	c.handleEvent(procIOErrorEv, slices.Repeat([]byte{0xff}, 64))
	whole := ioErrorEvent(running(1), "a", lv.DomainEventIoErrorReport)
	for n := range whole {
		c.handleEvent(procIOErrorEv, whole[:n])
	}
	if got, _ := c.TakeDiskErrors(); len(got) != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestResetDropsOnlyEarlierDiskErrors(t *testing.T) {
	c, d := newClient(t, newFake(t)), running(1)
	c.handleEvent(procIOErrorEv, ioErrorEvent(d, "before", lv.DomainEventIoErrorReport))
	c.handleEvent(procRebootEv, putDomain(put32(nil, 1), d))
	c.handleEvent(procIOErrorEv, ioErrorEvent(d, "after", lv.DomainEventIoErrorNone))
	errs, reset := c.TakeDiskErrors()
	if len(errs) != 1 || errs[0].Alias != "after" || !slices.Equal(reset, []haven.VMID{vmNumber(1)}) {
		t.Errorf("errors %+v, resets %v", errs, reset)
	}
}

func TestUntakenDiskErrorsAreBounded(t *testing.T) {
	c := newClient(t, newFake(t))
	for n := range 2 * maxErrorVMs {
		c.handleEvent(procIOErrorEv, ioErrorEvent(running(0), fmt.Sprint(n), lv.DomainEventIoErrorReport))
		c.handleEvent(procIOErrorEv, ioErrorEvent(running(n), "0", lv.DomainEventIoErrorReport))
	}
	if got, _ := c.TakeDiskErrors(); len(got) != maxErrorDisks+maxErrorVMs-1 {
		t.Errorf("%d disks were kept", len(got))
	}
}

func TestAttachedDisksLeaveOutCDROMsAndStoppedVMs(t *testing.T) {
	d := running(1)
	d.xml = `<domain><devices>
		<disk type='block' device='disk'><source dev='/dev/vg/a'/><target dev='vda'/><alias name='ua-a'/></disk>
		<disk type='network' device='disk'><source protocol='rbd' name='p/b'/><target dev='vdb'/><alias name='virtio-disk1'/></disk>
		<disk type='file' device='cdrom'><source file='/c.iso'/><target dev='sda'/><alias name='sata0-0-0'/></disk>
	</devices></domain>`
	c := newClient(t, newFake(t, d, shutOff(2)))
	for n, want := range map[int]haven.AttachedDisks{
		1: {Run: 7, ByAlias: map[string]haven.AttachedDisk{"ua-a": {Target: "vda", Path: "/dev/vg/a"}, "virtio-disk1": {Target: "vdb"}}},
		2: {},
		3: {},
	} {
		if got, err := c.AttachedDisks(t.Context(), vmNumber(n)); err != nil || got.Run != want.Run || !maps.Equal(got.ByAlias, want.ByAlias) {
			t.Errorf("VM %d: %+v, %v", n, got, err)
		}
	}
}

func TestHungDiskQueryOccupiesOneWorker(t *testing.T) {
	const procBlockStats, procControlInfo = 64, 229
	hung := running(1)
	f := newFake(t, hung, running(2))
	var occupied atomic.Bool
	f.mu.Lock()
	f.more = map[uint32]func([]byte) []byte{
		procBlockStats: func([]byte) (reply []byte) {
			for _, n := range []uint32{3, 1536, 4, 2048, 0} {
				reply = put32(put32(reply, 0), n)
			}
			return reply
		},
		procControlInfo: func(args []byte) []byte {
			state := lv.DomainControlOk
			if d, _ := f.getDomain(args); d == hung && occupied.Load() {
				state = lv.DomainControlOccupied
			}
			return append(put32(nil, uint32(state)), make([]byte, 12)...)
		},
	}
	f.mu.Unlock()
	c := newClient(t, f)
	entered, release := f.hang(procBlockStats)
	ctx, giveUp := context.WithCancel(t.Context())
	go func() {
		<-entered
		occupied.Store(true)
		giveUp()
	}()
	if _, err := c.DiskRequests(ctx, vmNumber(1), "vda"); err == nil {
		t.Fatal("a hung QEMU answered")
	}
	if _, err := c.DiskRequests(t.Context(), vmNumber(2), "vda"); !errors.Is(err, haven.ErrUnavailable) || f.count(procBlockStats) != 1 {
		t.Errorf("%d queries were sent: %v", f.count(procBlockStats), err)
	}
	release()
	occupied.Store(false)
	if got, err := c.DiskRequests(t.Context(), vmNumber(2), "vda"); err != nil || got != (haven.DiskRequests{Reads: 3, Writes: 4}) {
		t.Errorf("afterwards: %+v, %v", got, err)
	}
}
