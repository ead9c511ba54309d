package power

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// newCephDevices returns the Devices of kvm-01. Both hosts have the storage device ceph and the given storage address.
func newCephDevices(listed netip.Addr) *Devices {
	pw, _ := newDevices(nil)
	cfg := &config.Config{Hosts: map[haven.HostID]config.Host{}}
	d := *pw.d
	d.Storage = map[haven.HostID][]Device{}
	for _, id := range []haven.HostID{"kvm-01", "kvm-02"} {
		cfg.Hosts[id] = config.Host{ID: id, StorageAddresses: []netip.Addr{listed}}
		d.Storage[id] = []Device{
			{Name: "ceph", Key: string(id) + "/ceph", Storage: true, ChecksAddress: true},
			{Name: "san", Key: string(id) + "/san", Storage: true},
		}
	}
	d.Config = config.NewLive(cfg)
	return New(d)
}

func TestHostReportsItsUnlistedAddressUntilATestPasses(t *testing.T) {
	source := netip.MustParseAddr("10.2.0.13")
	unlisted := &fencing.UnlistedAddressError{Source: source, Server: netip.MustParseAddr("10.2.0.1")}
	pw := newCephDevices(netip.MustParseAddr("10.2.0.31"))
	for _, step := range []struct {
		name string
		err  error
		want netip.Addr
	}{
		{"no answer at first", fencing.ErrUnreachable, netip.Addr{}},
		{"an unlisted address", unlisted, source},
		{"no answer after that", fencing.ErrUnreachable, source},
		{"a pass", nil, netip.Addr{}},
	} {
		pw.recordTest(t.Context(), fencing.TestResult{Host: "kvm-01", Key: "kvm-01/ceph", Err: step.err})
		if got := pw.UnlistedAddresses()["ceph"]; got != step.want {
			t.Errorf("after %s the host reports %v, want %v", step.name, got, step.want)
		}
	}
}

func TestDeviceThatWouldMissItsHostIsNotTrusted(t *testing.T) {
	source := netip.MustParseAddr("10.2.0.13")
	on := fencing.Reading{State: haven.PowerOn}
	readers := map[string]func(*Devices, Device){
		"a test": func(pw *Devices, dev Device) {
			pw.recordTest(t.Context(), fencing.TestResult{Host: "kvm-02", Key: dev.Key, Reading: on})
		},
		"a cut": func(pw *Devices, dev Device) { pw.NoteStorage("kvm-02", dev, on) },
	}
	for reader, read := range readers {
		// The second address is the corrected setting, which the host's last report does not know yet.
		for listed, trusted := range map[string]bool{"10.2.0.31": false, "10.2.0.13": true} {
			pw := newCephDevices(netip.MustParseAddr(listed))
			dev := pw.Storage("kvm-02")[0]
			read(pw, dev)
			report := peer.Report{
				UnlistedAddresses: map[string]netip.Addr{"ceph": source},
				Host:              "kvm-02",
			}
			pw.d.Evidence.AddReport(&report, time.Now())
			read(pw, dev)

			view := pw.viewStorage(dev, ledger.PowerTrust{}, time.Now())
			namesAddress := view.Failed == string(fencing.FailureUnfit) && strings.Contains(view.Detail, "kvm-02 reaches the storage from 10.2.0.13")
			if pw.StorageTrusted("kvm-02", dev) != trusted || namesAddress == trusted {
				t.Errorf("%s with the address %s: want trusted %t, got %+v", reader, listed, trusted, view)
			}
		}
	}
}

func TestNonVoterTestsOnlyTheDeviceThatChecksItsAddress(t *testing.T) {
	pw := newCephDevices(netip.MustParseAddr("10.2.0.11"))
	if got := pw.devicesToTest(false); len(got) != 1 || got[0].Key != "kvm-01/ceph" {
		t.Errorf("a non-voter tests %+v, want only kvm-01/ceph", got)
	}
	if got := pw.devicesToTest(true); len(got) != 4 {
		t.Errorf("a voter tests %+v, want all four devices", got)
	}
}
