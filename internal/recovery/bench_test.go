package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// BenchmarkStep steps the Machine while 1 000 VMs of dead hosts wait, and 4 000 run on the rest of 200 hosts. A master
// steps every 50 to 200 ms.
func BenchmarkStep(b *testing.B) {
	for _, room := range []bool{true, false} {
		b.Run(fmt.Sprintf("room=%t", room), func(b *testing.B) {
			w := newWorld()
			w.cfg.StartsTotal = 64
			w.cfg.Limits.StartsPerHost = 4
			w.m = New(w.cfg)
			for i := range 200 {
				h := w.addHost(haven.HostID(fmt.Sprintf("h%03d", i)), haven.RoleHypervisor)
				h.freeMiB, h.startTakes = 32*1024, time.Hour
			}
			for _, h := range w.sortedHosts() {
				for k := range 25 {
					id := w.addVM(fmt.Sprintf("%s-%d", h.id, k), h, 1024)
					if err := w.apply(ledger.ProtectVM{VM: id, Name: w.names[id], Host: h.id, Boot: h.boot, MemoryMiB: 1024, VCPUs: 1, Definition: definition(w.names[id])}); err != nil {
						b.Fatal(err)
					}
				}
			}
			for _, h := range w.sortedHosts()[:40] {
				w.off(h)
				h.verdict = haven.VerdictDead
			}
			if !room {
				for _, h := range w.sortedHosts() {
					h.freeMiB = 25 * 1024
				}
			}
			w.run(500 * time.Millisecond)
			in := w.input()
			b.ResetTimer()
			for b.Loop() {
				in.Now = in.Now.Add(time.Millisecond)
				w.m.Step(w.state, in)
			}
		})
	}
}
