package block

import (
	"fmt"
	"testing"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// BenchmarkInterval measures one heartbeat interval on a fast device: one write and one
// full read, with 16 of 64 slots in use.
func BenchmarkInterval(b *testing.B) {
	path := newDevice(b, testSize)
	id := made(b, path)
	s := open(b, path)
	host := func(i int) haven.HostID { return haven.HostID(fmt.Sprintf("kvm-%02d", i)) }
	for i := 1; i <= 16; i++ {
		write(b, s, heartbeat(b, id, host(i), storagebeat.WriterAgent, uint16(i), 1))
		write(b, s, heartbeat(b, id, host(i), storagebeat.WriterHelper, uint16(i), 1))
	}
	raw := heartbeat(b, id, host(1), storagebeat.WriterAgent, 1, 2)
	for b.Loop() {
		write(b, s, raw)
		if got := len(slotsOf(b, s)); got != 32 {
			b.Fatal(got)
		}
	}
}
