package libvirt

import (
	"maps"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestEventsOfOneRebootCountAsOneReset(t *testing.T) {
	var resets resetLog
	at := func(millis int) time.Time { return time.UnixMilli(int64(1e9 + millis)) }
	event := func(vm int) []byte { return libvirttest.PutDomain(libvirttest.Put32(nil, 1), libvirttest.Running(vm)) }
	expect := func(millis int, want map[haven.VMID]int) {
		t.Helper()
		if got := resets.take(at(millis)); !maps.Equal(got, want) {
			t.Errorf("at %d ms: got %v, want %v", millis, got, want)
		}
	}
	for _, millis := range []int{0, 300, 4000} {
		resets.record(at(millis), event(1))
	}
	resets.record(at(100), event(2))
	resets.record(at(100), event(3)[:10])
	expect(4100, map[haven.VMID]int{libvirttest.VMNumber(1): 2, libvirttest.VMNumber(2): 1})
	resets.record(at(4300), event(1))
	expect(9000, nil)

	for millis := 10_000; millis < 15_000; millis += 500 {
		resets.record(at(millis), event(1))
	}
	expect(15_000, map[haven.VMID]int{libvirttest.VMNumber(1): 3})
}
