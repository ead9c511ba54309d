package power

import (
	"net/netip"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

// A host can fail before its first check. It cannot be readmitted until that check is recorded.
func TestCutAllowsTheFirstNFSCheckButNotItsRemoval(t *testing.T) {
	server := netip.MustParseAddr("10.2.0.5")
	device := config.Device{Driver: "nfs", NFS: config.NFS{Address: server, KeyFile: config.SecretPrefix + config.NFSKeyName}}
	unchecked := config.Host{
		StorageAddresses: []netip.Addr{netip.MustParseAddr("10.2.0.11")},
		Fencing:          config.HostFencing{Storage: []string{"nfs1"}, Devices: map[string]config.Device{"nfs1": device}},
	}
	checked := unchecked
	checked.CheckedNFSMounts = []config.NFSMount{{Server: server, Dir: "/srv"}}
	if breaksCut(unchecked, checked, "nfs1") {
		t.Error("the first check is refused")
	}
	if !breaksCut(checked, unchecked, "nfs1") || !breaksCut(unchecked, config.Host{}, "nfs1") {
		t.Error("the check or the device can be removed during a cut")
	}
	device.NFS.KeyFile = "/etc/haven/own.key"
	ownKey := unchecked
	ownKey.Fencing.Devices = map[string]config.Device{"nfs1": device}
	if !breaksCut(ownKey, unchecked, "nfs1") {
		t.Error("a change to the cluster's key can disable the device during a cut")
	}
}
