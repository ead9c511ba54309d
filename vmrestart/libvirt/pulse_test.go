package libvirt

import (
	"encoding/binary"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const procAgentCommand = 3 // of libvirt's program for QEMU

// P4, P5: only a connected guest agent that does not answer is unhealthy. If its channel is closed, it was stopped or
// its guest is booting.
func TestOnlyAConnectedSilentGuestAgentIsUnhealthy(t *testing.T) {
	channel := func(state string) string {
		return "<domain type='qemu'><devices><channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='" + state + "'/></channel></devices></domain>"
	}
	for _, tt := range []struct {
		name  string
		code  lv.ErrorNumber
		state string
		want  haven.Tri
	}{
		{"answers", 0, "connected", haven.Yes},
		{"blocks the command", lv.ErrAgentCommandFailed, "connected", haven.Yes},
		{"is silent", lv.ErrAgentUnresponsive, "connected", haven.No},
		{"is disconnected", lv.ErrAgentUnresponsive, "disconnected", haven.Unknown},
		{"is busy with a job", lv.ErrOperationTimeout, "connected", haven.Unknown},
		{"has no channel", lv.ErrArgumentUnsupported, "connected", haven.Unknown},
	} {
		vm := libvirttest.Running(1)
		vm.XML = channel(tt.state)
		f := libvirttest.NewFake(t, vm)
		f.More = map[uint32]func([]byte) []byte{procAgentCommand: func([]byte) []byte { return libvirttest.Put32(nil, 0) }}
		if tt.code != 0 {
			f.Fail(procAgentCommand, tt.code, "injected error")
		}
		c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
		if got, err := c.Heartbeat(t.Context(), libvirttest.VMNumber(1)); got != tt.want {
			t.Errorf("an agent that %s: %v, %v, want %v", tt.name, got, err, tt.want)
		}
		c.Close()
	}
}

// P5: missing counters do not count as unchanged counters.
func TestMissingCountersAreNotInactivity(t *testing.T) {
	type stat struct {
		name  string
		value uint64
	}
	for _, tt := range []struct {
		name  string
		stats []stat
		want  uint64 // 0: unknown
	}{
		{"a disk and a network", []stat{{"net.0.rx.pkts", 100}, {"net.0.tx.pkts", 1}, {"block.0.rd.reqs", 10}, {"block.0.rd.bytes", 5000}, {"block.0.wr.reqs", 20}, {"block.1.fl.reqs", 400}}, 431},
		{"a VM that is busy with a job", []stat{{"net.0.tx.pkts", 1}, {"block.0.capacity", 10}}, 0},
		{"nothing", nil, 0},
	} {
		f := libvirttest.NewFake(t, libvirttest.Running(1))
		f.More = map[uint32]func([]byte) []byte{libvirttest.ProcStats: func([]byte) []byte {
			b := libvirttest.Put32(libvirttest.PutDomain(libvirttest.Put32(nil, 1), f.Domains[0]), uint32(len(tt.stats)+1))
			b = libvirttest.Put32(libvirttest.Put32(libvirttest.PutString(b, "block.count"), 2), 2)
			for _, s := range tt.stats {
				b = binary.BigEndian.AppendUint64(libvirttest.Put32(libvirttest.PutString(b, s.name), 4), s.value)
			}
			return b
		}}
		c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
		if got, err := c.Activity(t.Context(), libvirttest.VMNumber(1)); got != tt.want || (err == nil) != (tt.want > 0) {
			t.Errorf("%s: %d, %v, want %d", tt.name, got, err, tt.want)
		}
		c.Close()
	}
	diskless := []lv.TypedParam{{Field: "block.count", Value: lv.TypedParamValue{D: 2, I: uint32(0)}}, {Field: "net.0.tx.pkts", Value: lv.TypedParamValue{D: 4, I: uint64(7)}}}
	if got, err := activity(diskless); got != 7 || err != nil {
		t.Errorf("a VM without disks: %d, %v", got, err)
	}
}
