package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// The master is the only host with an agent. db runs on kvm-02, which exists only in the ledger.
func TestMasterAdmitsOrRefusesVMStarts(t *testing.T) {
	const db haven.VMID = "00000000-0000-4000-8000-000000000001"
	d := newDepsWithHosts(t, 87, 1)
	d.Config.Restart.Admission = config.GuardEnforce
	a := run(t, d)
	must.Eventually(t, time.Minute, "the master to accept claims", func() bool {
		m := a.master.Reconciler.CurrentTerm()
		return m != nil && time.Since(m.ReadyAt) > time.Second // It has waited for first reports.
	})
	commit := func(commands ...ledger.Command) {
		t.Helper()
		rejected, err := a.consensus.Commit(t.Context(), commands...)
		if err := errors.Join(append(rejected, err)...); err != nil {
			t.Fatal(err)
		}
	}
	def, err := new(ledger.Packer).Pack(world.XML(db, "db", 2500))
	if err != nil {
		t.Fatal(err)
	}
	host := ledger.RegisterHost{Host: "kvm-02", Role: haven.RoleHypervisor, Boot: "b1", State: "s", Incarnation: 1, Level: a.ledger.Level(), At: time.Now()}
	protect := ledger.ProtectVM{VM: db, Name: "db", Host: host.Host, Boot: host.Boot, MemoryMiB: 2500, VCPUs: 1, Definition: def}
	protect.Facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: true}
	commit(host, protect, ledger.SaveFirmware{VM: db, Host: host.Host, Copy: ledger.FirmwareCopy{Digest: "1", KeyID: "k", Data: []byte("sealed")}})

	for override, firmware := range map[bool]string{false: "", true: "sealed"} {
		q := peer.ClaimRequest{Claim: ledger.Claim{VM: db, Name: "db", Boot: d.Boot}, Override: override}
		got, err := a.master.Server.ServeClaim(t.Context(), d.Host, q)
		if err != nil || (got.Refusal == "") != override || string(got.Firmware) != firmware {
			t.Errorf("override %t: %+v, %v", override, got, err)
		}
	}

	// The master cannot record a start from a boot that has not registered. It must still refuse a known
	// conflict, because an error lets the start pass in the mode "warn" (P1).
	early := peer.ClaimRequest{Claim: ledger.Claim{VM: db, Name: "db", Boot: "unregistered"}}
	if got, err := a.master.Server.ServeClaim(t.Context(), d.Host, early); err != nil || !strings.Contains(got.Refusal, string(host.Host)) {
		t.Errorf("a start from an unregistered boot: %+v, %v; want a refusal that names %s", got, err, host.Host)
	}

	// web will wait for its firmware state, and kvm-01 has room for only one of the two.
	web := protect
	web.VM, web.Name, web.MemoryMiB = "00000000-0000-4000-8000-000000000002", "web", 2000
	commit(web)
	incident := ledger.Entry{At: time.Now(), By: d.Host, What: "off"}
	commit(
		ledger.ObserveVM{VM: db, Epoch: 1, Host: host.Host, Boot: host.Boot, Desired: ledger.DesiredStopped},
		ledger.OpenIncident{ID: "i1", Host: host.Host, Boot: host.Boot, Verdict: haven.VerdictFailed, Entry: incident},
		ledger.ProveDead{ID: "i1", Proof: haven.Proof{Kind: haven.ProofOperator, Host: host.Host, Boot: host.Boot, By: "op", At: time.Now()}, Entry: incident},
	)
	err = a.master.Server.AdmitStart(t.Context(), db, "db", "", func() error { return errors.New("it was admitted") })
	if want := "cannot start db: there would be no room for web, which is waiting to start"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("haven vm start: %v, want %s", err, want)
	}
}

// The host lists nothing while its hook runs, so no inventory can show that the old VM has gone.
func TestVMStartsOnTheDiskOfOneThatWasJustDeleted(t *testing.T) {
	machine := world.New(func(string) {}).Add("kvm-01", 4096)
	d := newDepsWithHosts(t, 88, 1)
	d.Boot = machine.PowerOn()
	AttachFakeHost(&d, machine)
	a := run(t, d)
	id := func(n int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)) }
	start := func(n int, inHook func()) error {
		return machine.HookedStart(id(n), world.XML(id(n), "db", 16), func(vm haven.VMInfo, xml []byte) error {
			inHook()
			return a.guard.Check(t.Context(), hook.StartRequest{VM: vm.ID, Name: vm.Name, MemoryMiB: vm.MemoryMiB, XML: xml})
		})
	}
	remove := func(n int) func() {
		return func() {
			machine.UserStop(id(n), false)
			machine.UserUndefine(id(n))
		}
	}
	if _, err := machine.UserStart(world.XML(id(1), "db", 16)); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, time.Minute, "the first VM to be protected", func() (protected bool) {
		a.ledger.View(func(s *ledger.State, _ ledger.Position) { protected = s.VMs[id(1)] != nil })
		return protected
	})
	if err := start(2, func() {}); !strings.Contains(fmt.Sprint(err), "is in use by db") {
		t.Errorf("while the first VM runs: %v, want a refusal", err)
	}
	for n := 2; n < 5; n++ {
		if err := start(n, remove(n-1)); err != nil {
			t.Fatalf("VM %d: %v", n, err)
		}
	}
}
