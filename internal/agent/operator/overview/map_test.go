package overview

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

func healthy(id haven.HostID) client.Host {
	return client.Host{
		Host: id, Role: haven.RoleHypervisor, Verdict: haven.VerdictHealthy, Network: client.PathView{State: "alive"},
		Power: client.PathView{State: "on"}, PowerTrusted: true, Devices: []client.DeviceStatus{{Device: "bmc"}},
		Load: haven.HostLoad{MemoryMiB: 524288, MemoryFreeMiB: 131072, CPUs: 128, VCPUsRunning: 80, BusyPercent: 35},
	}
}

func TestMapShowsEachVMOnceWithItsState(t *testing.T) {
	protected := func(phase string, owner haven.HostID, state haven.VMState) client.VM {
		return client.VM{Protected: true, Desired: "running", Phase: phase, Owner: owner, State: state}
	}
	for _, tt := range []struct {
		name     string
		vms      []client.VM
		from, on haven.HostID
		stopped  bool // in the last report of its host
		want     client.MapVM
	}{
		{name: "running", vms: []client.VM{protected("owned", "up", haven.VMRunning)}, on: "up", want: client.MapVM{State: client.RunRunning}},
		{name: "host suspect", vms: []client.VM{protected("owned", "suspect", haven.VMRunning)}, on: "suspect", want: client.MapVM{State: client.RunUnknown}},
		{name: "start failed elsewhere", vms: []client.VM{protected("freed", "up", haven.VMShutOff)}, from: "off", on: "off", want: client.MapVM{State: client.RunDown}},
		{name: "starting", vms: []client.VM{protected("ordered", "up", haven.VMShutOff)}, from: "off", on: "up", want: client.MapVM{State: client.RunStarting, From: "off"}},
		{name: "unprotected, host off", vms: []client.VM{{Owner: "off", State: haven.VMRunning}}, on: "off", want: client.MapVM{State: client.RunDown, Unprotected: true}},
		{name: "stopped before", vms: []client.VM{{Owner: "off", State: haven.VMUnknown}}, stopped: true, on: "off", want: client.MapVM{State: client.RunStopped, Unprotected: true}},
		{
			name: "a guest that its manager moved", on: "up", want: client.MapVM{State: client.RunRunning, Manager: haven.ManagerNova},
			vms: []client.VM{
				{Owner: "up", State: haven.VMRunning, Manager: haven.ManagerNova, RecoveredBy: haven.ManagerNova},
				{Owner: "off", State: haven.VMUnknown, Manager: haven.ManagerNova},
			},
		},
	} {
		suspect := healthy("suspect")
		suspect.Verdict = haven.VerdictSuspect
		m := buildMap(mapFacts{
			hosts: []client.Host{healthy("up"), suspect, healthy("off")}, vms: tt.vms, off: map[haven.HostID]bool{"off": true},
			previousHost: map[haven.VMID]haven.HostID{"": tt.from}, stopped: map[placedVM]bool{{host: tt.on}: tt.stopped},
		})
		for _, h := range m.Hosts {
			if h.Host == tt.on && (len(h.VMs) != 1 || h.VMs[0] != tt.want) || h.Host != tt.on && len(h.VMs) > 0 {
				t.Errorf("%s: %s has %+v; want %+v on %s", tt.name, h.Host, h.VMs, tt.want, tt.on)
			}
		}
	}
}

func TestMapCountsOnlyTheVMsThatThePresentFailureMoved(t *testing.T) {
	failover := ledger.Outage{Host: "a", Boot: "1", Cause: ledger.FreedByProof, Incident: "first", To: "b"}
	stillDown := failover
	stillDown.To = ""
	for name, tt := range map[string]struct {
		host ledger.Host
		want int
	}{
		"the incident is open":              {ledger.Host{Boot: "1", Incident: "first"}, 1},
		"it is closed, and the host is off": {ledger.Host{Boot: "1", Proof: &haven.Proof{Boot: "1"}}, 1},
		"the host is back":                  {ledger.Host{Boot: "2"}, 0},
		"it has then lost its storage":      {ledger.Host{Boot: "2", Incident: "second"}, 0},
		"it is off again":                   {ledger.Host{Boot: "2", Proof: &haven.Proof{Boot: "2"}}, 0},
	} {
		s := ledger.New("c")
		tt.host.ID = "a"
		s.Hosts["a"] = &tt.host
		s.VMs["1"] = &ledger.VM{Outages: []ledger.Outage{failover}}
		s.VMs["2"] = &ledger.VM{Outages: []ledger.Outage{stillDown}}
		m := buildMap(mapFacts{hosts: []client.Host{healthy("a")}, moved: movedByPresentFailures(s)})
		if got := m.Hosts[0].Moved; got != tt.want {
			t.Errorf("%s: %d VMs moved, want %d", name, got, tt.want)
		}
	}
}

func TestHostThatMayStillRunIsNotOff(t *testing.T) {
	for _, tt := range []struct {
		proof   haven.ProofKind
		hold    string
		verdict haven.Verdict
		want    client.HostState
	}{
		{haven.ProofOperator, "", haven.VerdictDead, client.HostOff},
		{haven.ProofOperator, haven.HoldContradiction, haven.VerdictHealthy, client.HostDegraded},
		{haven.ProofDevice, "", haven.VerdictDead, client.HostDown},
		{haven.ProofLease, "", haven.VerdictDead, client.HostDown},
	} {
		h := client.Host{Proof: &haven.Proof{Kind: tt.proof}, Hold: haven.Hold{Reason: tt.hold}, Verdict: tt.verdict}
		if got := hostState(&h, true); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestBMCPathShowsPowerFailureAndTrust(t *testing.T) {
	for _, tt := range []struct {
		power, failed string
		trusted       bool
		want          client.PathState
	}{
		{"on", "", true, client.PathOK},
		{"on", "", false, client.PathWarn},
		{"on", "unreachable", true, client.PathDown},
		{"unknown", "", true, client.PathUnknown},
		{"off", "", true, client.PathOff},
		{"off", "", false, client.PathWarn},
		{"none", "", false, client.PathNone},
	} {
		h := healthy("a")
		h.Power.State, h.Devices[0].Failed, h.PowerTrusted = tt.power, tt.failed, tt.trusted
		if got := bmcPath(&h); got.State != tt.want {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

// largeCluster has 200 hosts, two stores and 4 000 VMs.
func largeCluster() mapFacts {
	f := mapFacts{stores: []string{"nfs1", "ceph"}, access: map[haven.HostID][]client.MapPath{}}
	for n := range 200 {
		h := healthy(haven.HostID(fmt.Sprintf("kvm-%03d", n)))
		h.Zone = fmt.Sprintf("rack-%d", n%10)
		f.hosts = append(f.hosts, h)
		for _, store := range f.stores {
			f.access[h.Host] = append(f.access[h.Host], client.MapPath{Kind: "store", Name: store, State: client.PathOK, Text: "Heartbeat OK"})
		}
	}
	for n := range 4000 {
		f.vms = append(f.vms, client.VM{
			VM: haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)), Name: fmt.Sprintf("web-prod-%04d", n), Owner: f.hosts[n%200].Host,
			Protected: true, Desired: "running", Phase: "owned", State: haven.VMRunning, MemoryMiB: 16384, VCPUs: 4,
		})
	}
	return f
}

func TestLargeMapIsSmall(t *testing.T) {
	if data, err := json.Marshal(buildMap(largeCluster())); err != nil || len(data) > 640<<10 {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}

// BenchmarkMap builds and encodes the map from the views of hosts and VMs.
func BenchmarkMap(b *testing.B) {
	f := largeCluster()
	var data []byte
	for b.Loop() {
		var err error
		if data, err = json.Marshal(buildMap(f)); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(len(data)), "bytes/answer")
}

func TestLeasePathShowsTheStateOfTheLease(t *testing.T) {
	if paths := leasePaths(&client.Host{}); paths != nil {
		t.Errorf("a cluster without leases has %+v", paths)
	}
	for lease, want := range map[client.HostLease]client.MapPath{
		{Held: true}:                {State: client.PathOK, Text: "Held"},
		{Held: true, Awaited: true}: {State: client.PathWarn, Text: "Waiting for its expiry"},
		{Held: true, Revoked: true}: {State: client.PathOff, Text: "Revoked"},
		{WhyNot: "it is a VM"}:      {State: client.PathNone, Text: "Not held, because it is a VM"},
	} {
		want.Kind = "lease"
		if got := leasePaths(&client.Host{Lease: &lease}); len(got) != 1 || got[0] != want {
			t.Errorf("%+v: got %+v", lease, got)
		}
	}
}

func TestMapMarksOnlyFaultyHardware(t *testing.T) {
	for state, want := range map[client.HardwareState]client.HardwareState{
		client.HardwareOK: "", client.HardwareUnknown: "", client.HardwareDegraded: client.HardwareDegraded, client.HardwareFailing: client.HardwareFailing,
	} {
		m := buildMap(mapFacts{hosts: []client.Host{{Host: "a", Hardware: &client.Hardware{State: state}}, {Host: "b"}}})
		if m.Hosts[0].Hardware != want || m.Hosts[1].Hardware != "" {
			t.Errorf("%s: the map has %q and %q, want %q and nothing", state, m.Hosts[0].Hardware, m.Hosts[1].Hardware, want)
		}
	}
}
