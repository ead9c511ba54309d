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
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func ioErrorEvent(d *libvirttest.Domain, alias string, action lv.DomainEventIOErrorAction) []byte {
	return ioErrorEventFor(d, alias, action, "")
}

func ioErrorEventFor(d *libvirttest.Domain, alias string, action lv.DomainEventIOErrorAction, reason string) []byte {
	body := libvirttest.PutString(libvirttest.PutDomain(libvirttest.Put32(nil, 1), d), "/srv/a.img")
	return libvirttest.PutString(libvirttest.Put32(libvirttest.PutString(body, alias), uint32(action)), reason)
}

func TestInventoryNamesAFullDiskOnlyForThatPause(t *testing.T) {
	paused, resumed := libvirttest.Running(1), libvirttest.Running(2)
	paused.State, paused.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedIoerror)
	c := newClient(t, libvirttest.NewFake(t, paused, resumed))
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
		{"in an earlier run", func() { c.diskErrors.notePause(paused.UUID, fullDisk{1, "/srv/a.img"}, true) }, ""},
	} {
		step.do()
		inv, err := c.Inventory(t.Context())
		if err != nil || inv.VMs[0].FullDisk != step.want || inv.VMs[1].FullDisk != "" {
			t.Errorf("%s: want %q for the paused VM, got %+v, %v", step.name, step.want, inv.VMs, err)
		}
	}
}

// The agent has restarted, and missed the event.
func TestDefinitionShowsThatAPauseIsForLackOfSpace(t *testing.T) {
	disk := func(name, driver string) string {
		return fmt.Sprintf(`<disk type='file' device='disk'><driver name='qemu' %s/><source file='/srv/%s'/><target dev='vd%[2]s'/></disk>`, driver, name)
	}
	for _, tt := range []struct{ disks, want string }{
		{disk("a", ""), "/srv/a"},
		{disk("a", "") + disk("b", "error_policy='enospace'") + disk("c", "error_policy='report'"), "/srv/a or /srv/b"},
		{disk("a", "") + disk("b", "error_policy='stop'"), ""},
		{disk("a", "rerror_policy='stop'"), ""},
	} {
		d := libvirttest.Running(1)
		d.State, d.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedIoerror)
		d.XML = string(libvirttest.DomainXML("", tt.disks))
		c := newClient(t, libvirttest.NewFake(t, d))
		expect := func(want string) {
			t.Helper()
			if inv, err := c.Inventory(t.Context()); err != nil || inv.VMs[0].FullDisk != want {
				t.Errorf("%s: want %q, got %+v, %v", tt.disks, want, inv.VMs, err)
			}
		}
		expect(tt.want)
		c.handleEvent(procIOErrorEv, ioErrorEventFor(d, "a", lv.DomainEventIoErrorPause, "eio"))
		expect("")
	}
}

func TestFloodOfIOErrorsIsOnlyCounted(t *testing.T) {
	const flood = 20_000
	c := newClient(t, libvirttest.NewFake(t))
	head := libvirttest.Put32(libvirttest.Put32(libvirttest.Put32(libvirttest.Put32(nil, 0), remoteProgram), 1), procIOErrorEv)
	event := libvirttest.Packet([headerLen]byte(append(head, make([]byte, 12)...)), typeMessage, 0, ioErrorEvent(libvirttest.Running(1), "ua-db", lv.DomainEventIoErrorReport))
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
	want := []haven.DiskErrors{{VM: libvirttest.VMNumber(1), Run: 7, Alias: "ua-db", Count: flood}}
	if got, _ := c.TakeDiskErrors(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got, _ := c.TakeDiskErrors(); len(got) != 0 {
		t.Errorf("reported again: %+v", got)
	}
}

func TestPausesAndTruncatedEventsAreNotDiskErrors(t *testing.T) {
	c := newClient(t, libvirttest.NewFake(t))
	c.handleEvent(procIOErrorEv, ioErrorEvent(libvirttest.Running(1), "a", lv.DomainEventIoErrorPause))
	c.handleEvent(procIOErrorEv, slices.Repeat([]byte{0xff}, 64))
	whole := ioErrorEvent(libvirttest.Running(1), "a", lv.DomainEventIoErrorReport)
	for n := range whole {
		c.handleEvent(procIOErrorEv, whole[:n])
	}
	if got, _ := c.TakeDiskErrors(); len(got) != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestResetDropsOnlyEarlierDiskErrors(t *testing.T) {
	c, d := newClient(t, libvirttest.NewFake(t)), libvirttest.Running(1)
	c.handleEvent(procIOErrorEv, ioErrorEvent(d, "before", lv.DomainEventIoErrorReport))
	c.handleEvent(procRebootEv, libvirttest.PutDomain(libvirttest.Put32(nil, 1), d))
	c.handleEvent(procIOErrorEv, ioErrorEvent(d, "after", lv.DomainEventIoErrorNone))
	errs, reset := c.TakeDiskErrors()
	if len(errs) != 1 || errs[0].Alias != "after" || !slices.Equal(reset, []haven.VMID{libvirttest.VMNumber(1)}) {
		t.Errorf("errors %+v, resets %v", errs, reset)
	}
}

func TestUntakenDiskErrorsAreBounded(t *testing.T) {
	c := newClient(t, libvirttest.NewFake(t))
	for n := range 2 * maxErrorVMs {
		c.handleEvent(procIOErrorEv, ioErrorEvent(libvirttest.Running(0), fmt.Sprint(n), lv.DomainEventIoErrorReport))
		c.handleEvent(procIOErrorEv, ioErrorEvent(libvirttest.Running(n), "0", lv.DomainEventIoErrorReport))
	}
	if got, _ := c.TakeDiskErrors(); len(got) != maxErrorDisks+maxErrorVMs-1 {
		t.Errorf("%d disks were kept", len(got))
	}
}

func TestAttachedDisksLeaveOutCDROMsAndStoppedVMs(t *testing.T) {
	d := libvirttest.Running(1)
	d.XML = `<domain><devices>
		<disk type='block' device='disk'><source dev='/dev/vg/a'/><target dev='vda'/><alias name='ua-a'/></disk>
		<disk type='network' device='disk'><source protocol='rbd' name='p/b'/><target dev='vdb'/><alias name='virtio-disk1'/></disk>
		<disk type='file' device='cdrom'><source file='/c.iso'/><target dev='sda'/><alias name='sata0-0-0'/></disk>
	</devices></domain>`
	c := newClient(t, libvirttest.NewFake(t, d, libvirttest.ShutOff(2)))
	for n, want := range map[int]haven.AttachedDisks{
		1: {Run: 7, ByAlias: map[string]haven.AttachedDisk{"ua-a": {Target: "vda", Path: "/dev/vg/a"}, "virtio-disk1": {Target: "vdb"}}},
		2: {},
		3: {},
	} {
		if got, err := c.AttachedDisks(t.Context(), libvirttest.VMNumber(n)); err != nil || got.Run != want.Run || !maps.Equal(got.ByAlias, want.ByAlias) {
			t.Errorf("VM %d: %+v, %v", n, got, err)
		}
	}
}

func TestHungDiskQueryOccupiesOneWorker(t *testing.T) {
	const procBlockStats, procControlInfo = 64, 229
	hung := libvirttest.Running(1)
	f := libvirttest.NewFake(t, hung, libvirttest.Running(2))
	var occupied atomic.Bool
	f.Mu.Lock()
	f.More = map[uint32]func([]byte) []byte{
		procBlockStats: func([]byte) (reply []byte) {
			for _, n := range []uint32{3, 1536, 4, 2048, 0} {
				reply = libvirttest.Put32(libvirttest.Put32(reply, 0), n)
			}
			return reply
		},
		procControlInfo: func(args []byte) []byte {
			state := lv.DomainControlOk
			if d, _ := f.GetDomain(args); d == hung && occupied.Load() {
				state = lv.DomainControlOccupied
			}
			return append(libvirttest.Put32(nil, uint32(state)), make([]byte, 12)...)
		},
	}
	f.Mu.Unlock()
	c := newClient(t, f)
	entered, release := f.Hang(procBlockStats)
	ctx, giveUp := context.WithCancel(t.Context())
	go func() {
		<-entered
		occupied.Store(true)
		giveUp()
	}()
	if _, err := c.DiskRequests(ctx, libvirttest.VMNumber(1), "vda"); err == nil {
		t.Fatal("a hung QEMU answered")
	}
	if _, err := c.DiskRequests(t.Context(), libvirttest.VMNumber(2), "vda"); !errors.Is(err, haven.ErrUnavailable) || f.Count(procBlockStats) != 1 {
		t.Errorf("%d queries were sent: %v", f.Count(procBlockStats), err)
	}
	release()
	occupied.Store(false)
	if got, err := c.DiskRequests(t.Context(), libvirttest.VMNumber(2), "vda"); err != nil || got != (haven.DiskRequests{Reads: 3, Writes: 4}) {
		t.Errorf("afterwards: %+v, %v", got, err)
	}
}
