package drill

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// largeScene adds hosts to a scene, and gives each of them and the failing one 20 more VMs.
func largeScene(t testing.TB, hosts int) Scene {
	t.Helper()
	definition, err := new(ledger.Packer).Pack([]byte("<domain/>"))
	if err != nil {
		t.Fatal(err)
	}
	var cmds []ledger.Command
	views := map[haven.HostID]recovery.HostView{}
	for h := range hosts + 1 {
		id := haven.HostID("c")
		if h > 0 {
			id = haven.HostID(fmt.Sprint("h", h))
			cmds = append(cmds, ledger.RegisterHost{Host: id, Boot: bootOf(id), State: haven.StateID("s-" + id), Incarnation: 1, At: time.Unix(1, 0)})
		}
		v := recovery.HostView{
			Boot: bootOf(id), Verdict: haven.VerdictHealthy, Connected: true, RawInventory: haven.Inventory{Host: id, Boot: bootOf(id), Complete: true},
			Load: haven.HostLoad{MemoryMiB: 16384, MemoryFreeMiB: 6144, CPUs: 32},
		}
		for n := range 20 {
			vm := haven.VMID(fmt.Sprintf("00000000-0000-4000-9000-%06d%06d", h, n))
			name := fmt.Sprint(id, "-", n)
			v.RawInventory.VMs = append(v.RawInventory.VMs, haven.VMInfo{
				ID: vm, Name: name, State: haven.VMRunning, Persistent: true, MemoryMiB: 512, VCPUs: 1, DefinitionSHA: definition.SHA,
			})
			cmds = append(cmds, ledger.ProtectVM{
				VM: vm, Name: name, Host: id, Boot: bootOf(id), MemoryMiB: 512, VCPUs: 1, Definition: definition, Facts: haven.VMFacts{Version: haven.FactsVersion},
			})
		}
		views[id] = v
	}
	s := newScene(t, cmds...)
	for id, v := range views {
		v.RawInventory.VMs = append(v.RawInventory.VMs, s.View.Hosts[id].RawInventory.VMs...)
		s.View.Hosts[id] = v
	}
	s.Devices[0].BMC = true
	return s
}

func BenchmarkDrill(b *testing.B) {
	s := largeScene(b, 200)
	for _, cause := range []recovery.Cause{recovery.Hung, recovery.PowerLost, recovery.MainsLost} {
		b.Run(string(cause), func(b *testing.B) {
			for b.Loop() {
				if _, err := Simulate(b.Context(), s, cause); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
