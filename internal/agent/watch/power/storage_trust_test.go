package power

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestStorageTrustFollowsReadingsAndSettings(t *testing.T) {
	dev := Device{Name: "san", Key: "a/san", fingerprint: "new"}
	trust := func(device, fingerprint string) []ledger.Command {
		return []ledger.Command{ledger.TrustStorage{Host: "a", Device: device, Fingerprint: fingerprint}}
	}
	for _, tt := range []struct {
		name     string
		recorded map[string]string
		found    []bool
		trusted  bool
		want     []ledger.Command
	}{
		{"first on", nil, []bool{true}, true, trust("san", "new")},
		{"on again", map[string]string{"san": "new"}, []bool{true}, true, nil},
		{"a fresh agent", map[string]string{"san": "new"}, nil, true, nil},
		{"off for a live host", map[string]string{"san": "new"}, []bool{true, false}, false, trust("san", "")},
		{"changed settings", map[string]string{"san": "old"}, nil, false, trust("san", "")},
		{"a removed device", map[string]string{"gone": "old"}, nil, false, trust("gone", "")},
	} {
		pw := &Devices{}
		pw.set.Store(&deviceSet{hosts: map[haven.HostID]hostSet{"a": {relayed: HostDevices{Storage: []Device{dev}}}}})
		h := &ledger.Host{Power: ledger.PowerTrust{Storage: tt.recorded}}
		for _, on := range tt.found {
			pw.storageTrust.set(dev, h.Power, on)
		}
		got := pw.StorageTrustCommands(&ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": h}}, "a")
		if trusted := pw.storageTrust.get(dev, h.Power); trusted != tt.trusted || !slices.Equal(got, tt.want) {
			t.Errorf("%s: trusted %t, commands %+v", tt.name, trusted, got)
		}
	}
}
