package recovery

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/vmrestart"
)

// largeCluster is a ledger of many hosts with many VMs each, and the master's input.
type largeCluster struct {
	store *ledger.Store
	index uint64
	now   time.Time
	in    Input
}

func hostN(n int) haven.HostID { return haven.HostID(fmt.Sprintf("kvm-%04d", n)) }

func newLargeCluster(tb testing.TB, hosts, vms int) *largeCluster {
	l := &largeCluster{store: ledger.NewStore(), now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)}
	l.in = Input{Now: l.now, Self: hostN(0), Term: haven.Term{Generation: 1, Term: 1}, Hosts: map[haven.HostID]HostView{}}
	l.apply(tb, ledger.Found{Cluster: "c", Generation: 1, By: "op", At: l.now}, ledger.RaiseLevel{Level: ledger.MinLevel})
	for n := range hosts {
		l.boot(tb, n, 1)
		view := l.in.Hosts[hostN(n)]
		var protect []ledger.Command
		for k := range vms {
			name := fmt.Sprintf("vm-%04d-%02d", n, k)
			def, err := new(ledger.Packer).Pack([]byte(domain(name)))
			if err != nil {
				tb.Fatal(err)
			}
			info := haven.VMInfo{ID: vmID(name), Name: name, State: haven.VMRunning, Persistent: true, MemoryMiB: 4096, DefinitionSHA: def.SHA}
			view.RawInventory.VMs = append(view.RawInventory.VMs, info)
			protect = append(protect, ledger.ProtectVM{VM: info.ID, Name: name, Host: hostN(n), Boot: view.Boot, MemoryMiB: 4096, VCPUs: 2, Definition: def, Facts: haven.VMFacts{Version: haven.FactsVersion, Needs: haven.VMNeeds{Listed: true}}})
		}
		l.in.Hosts[hostN(n)] = view
		if len(protect) > 0 {
			l.apply(tb, protect...)
		}
	}
	return l
}

// boot registers a host that has nothing running.
func (l *largeCluster) boot(tb testing.TB, n, boot int) {
	id := hostN(n)
	view := HostView{Verdict: haven.VerdictHealthy, Boot: haven.BootID(fmt.Sprintf("%s/%d", id, boot)), Connected: true}
	view.RawInventory = haven.Inventory{Host: id, Boot: view.Boot, Complete: true}
	view.Load = haven.HostLoad{MemoryMiB: 256 << 10, MemoryFreeMiB: 128 << 10}
	l.apply(tb, ledger.RegisterHost{Host: id, Role: haven.RoleHypervisor, Boot: view.Boot, State: haven.StateID("s-" + id), Incarnation: haven.Incarnation(boot), Level: ledger.Newest, At: l.now})
	l.in.Hosts[id] = view
}

func (l *largeCluster) apply(tb testing.TB, cmds ...ledger.Command) {
	data, err := ledger.Encode(cmds...)
	if err != nil {
		tb.Fatal(err)
	}
	l.index++
	for i, err := range l.store.Apply(l.index, 1, data).([]error) {
		if err != nil {
			tb.Fatalf("%s: %v", ledger.Kind(cmds[i]), err)
		}
	}
}

func (l *largeCluster) step(m *Machine) (out Output) {
	l.in.Now = l.in.Now.Add(time.Millisecond)
	l.store.View(func(s *ledger.State, _ ledger.Position) { out = m.Step(s, l.in) })
	l.in.Done = nil
	return out
}

// answer has every host answer its queries at once.
func (l *largeCluster) answer(out Output) {
	for _, a := range out.Actions {
		if ask, ok := a.(ListVMs); ok {
			inv := l.in.Hosts[ask.Host].RawInventory
			l.in.Done = append(l.in.Done, Done{Action: a, Begun: l.in.Now, Inventory: &inv})
		}
	}
}

func (l *largeCluster) machine() *Machine {
	w := newWorld()
	w.cfg.StartsTotal, w.cfg.Limits = 64, vmrestart.PlanLimits{StartsPerHost: 4}
	return New(w.cfg)
}

// domain is a definition of the usual size; each has names and addresses of its own.
func domain(name string) string {
	id := string(vmID(name))
	var b strings.Builder
	fmt.Fprintf(&b, "<domain type='kvm'>\n  <name>%s</name>\n  <uuid>%s</uuid>\n  <memory unit='KiB'>4194304</memory>\n  <vcpu placement='static'>2</vcpu>\n", name, id)
	b.WriteString("  <os>\n    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>\n    <boot dev='hd'/>\n  </os>\n  <features><acpi/><apic/></features>\n  <cpu mode='host-model' check='partial'/>\n  <devices>\n")
	for i := range 2 {
		fmt.Fprintf(&b, "    <disk type='file' device='disk'>\n      <driver name='qemu' type='qcow2' cache='none' io='native'/>\n      <source file='/srv/vms/%s-%d.qcow2'/>\n      <target dev='vd%c' bus='virtio'/>\n      <address type='pci' domain='0x0000' bus='0x0%d' slot='0x00' function='0x0'/>\n    </disk>\n", name, i, 'a'+i, i+4)
	}
	for i := range 12 {
		fmt.Fprintf(&b, "    <controller type='pci' index='%d' model='pcie-root-port'>\n      <model name='pcie-root-port'/>\n      <target chassis='%d' port='0x%x'/>\n      <address type='pci' domain='0x0000' bus='0x00' slot='0x02' function='0x%x'/>\n    </controller>\n", i+1, i+1, i+16, i%8)
	}
	fmt.Fprintf(&b, "    <interface type='bridge'>\n      <mac address='52:54:00:%s:%s:%s'/>\n      <source bridge='br0'/>\n      <model type='virtio'/>\n    </interface>\n  </devices>\n</domain>\n", id[0:2], id[2:4], id[4:6])
	return b.String()
}

func timed(b *testing.B, name string, f func(*testing.B)) {
	b.Run(name, func(b *testing.B) {
		runtime.GC()
		b.ReportAllocs()
		before := cost.CPU()
		for b.Loop() {
			f(b)
		}
		b.ReportMetric(float64((cost.CPU()-before).Microseconds())/1000/float64(b.N), "cpu-ms/op")
	})
}

// BenchmarkLarge measures what a ledger of 1 000 hosts and 20 000 VMs costs the agents and the master.
func BenchmarkLarge(b *testing.B) {
	l := newLargeCluster(b, 1000, 20)
	var snapshot []byte
	timed(b, "snapshot", func(b *testing.B) {
		var err error
		if snapshot, err = l.store.Snapshot(); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(len(snapshot))/(1<<20), "MiB")
	})
	timed(b, "restore", func(b *testing.B) {
		if err := ledger.NewStore().Restore(snapshot); err != nil {
			b.Fatal(err)
		}
	})
	timed(b, "apply", func(b *testing.B) {
		l.apply(b, ledger.LearnPower{Host: hostN(7), GUID: fmt.Sprintf("guid-%d", l.index)})
	})
	m := l.machine()
	timed(b, "step=quiet", func(*testing.B) { l.step(m) })
	boot := 1
	timed(b, "host-returns", func(b *testing.B) { boot++; l.boot(b, 900, boot) })
	for n := range 5 { // They reboot, so their VMs have to be started.
		l.boot(b, n+10, 2)
	}
	orders := 0
	for range 10 {
		out := l.step(m)
		l.answer(out)
		orders = 0
		for _, c := range out.Commands {
			if _, ok := c.(ledger.CommitOrder); ok {
				orders++
			}
		}
	}
	b.Logf("%d orders", orders)
	timed(b, "step=100-wait", func(*testing.B) { l.answer(l.step(m)) })
	for n := range 1000 {
		l.boot(b, n, boot+2)
	}
	l.answer(l.step(m))
	l.answer(l.step(m))
	timed(b, "step=all-wait", func(*testing.B) { l.answer(l.step(m)) })
}

// P8: a master that finds many new VMs fetches their definitions in batches. Fetching all at once can cost it its
// majority.
func TestFetchesAreBounded(t *testing.T) {
	const hosts = 2 * fetchesTotal / fetchesPerHost
	l := newLargeCluster(t, hosts, 0)
	for id, view := range l.in.Hosts {
		for k := range fetchesPerHost {
			view.RawInventory.VMs = append(view.RawInventory.VMs, haven.VMInfo{ID: vmID(fmt.Sprint(id, "/", k)), State: haven.VMRunning, Persistent: true, DefinitionSHA: "sha"})
		}
		l.in.Hosts[id] = view
	}
	m, asked := l.machine(), map[FetchDefinition]bool{}
	for round := 1; round <= 2; round++ {
		for _, a := range append(l.step(m).Actions, l.step(m).Actions...) {
			if f, ok := a.(FetchDefinition); ok {
				asked[f] = true
				l.in.Done = append(l.in.Done, Done{Action: a, Begun: l.in.Now, Err: haven.ErrUnavailable})
			}
		}
		if len(asked) != round*fetchesTotal {
			t.Fatalf("after round %d, %d definitions were asked for", round, len(asked))
		}
		l.in.Now = l.in.Now.Add(fetchAgain) // They hung, and are due again.
	}
}
