package failover_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

func TestSetupFaultsAreNamed(t *testing.T) {
	dirs := func(use peer.DirUse, places ...string) change {
		return withReport(func(f *failover.Facts) {
			for i, place := range places {
				f.Hosts[i].Setup.SharedDirs = []peer.SharedDir{{Path: "/dir", Use: use, Mount: "/nas", Place: place}}
			}
		})
	}
	broken := func(pairs ...string) change {
		return withReport(func(f *failover.Facts) {
			for _, pair := range pairs {
				h := &f.Hosts[pair[0]-'a']
				h.BrokenJumboPaths = append(h.BrokenJumboPaths, peer.JumboPath{Host: haven.HostID(pair[1:]), Address: netip.MustParseAddr("10.0.0.2"), MTU: 9000})
			}
		})
	}
	crowded := onB(func(h *failover.Host) {
		h.ActiveVMs = 230
		h.Stores = []peer.StoreView{{Store: "s"}}
	})
	search := func(outlook overlaysearch.Outlook) change {
		return onB(func(h *failover.Host) { h.Health.AddSearch(storagewatch.Folder{Path: "/nas/vms", Outlook: outlook}) })
	}
	moved := allOf(
		onB(func(h *failover.Host) { h.Setup = peer.Setup{MissingAddress: "10.0.0.2", NewAddress: "10.0.0.99"} }),
		withHostFacts("b", func(h *recovery.HostFacts) { h.Behind, h.AddressMissing = true, true }))
	for _, tt := range []struct {
		set       change
		cause     client.Cause
		passes    bool
		text, fix string
	}{
		{dirs(peer.DirDefinitions, "x", "x"), client.CauseSharedDirectory, false, "a, b: /dir must be local, but is on shared storage (/nas), where", "stop libvirt"},
		{dirs(peer.DirData, "x", "x"), client.CauseSharedDirectory, false, "a, b: /dir must be local", "stop havend"},
		{dirs(peer.DirDefinitions, "x", "y"), client.CauseSharedDirectory, true, "a, b: /dir must be local", "stop libvirt"},
		{dirs(peer.DirDefinitions, "", ""), client.CauseSharedDirectory, true, "a, b: /dir must be local", "stop libvirt"},
		{dirs(peer.DirLibvirtState, "x", "x"), client.CauseSharedDirectory, true, "a, b: /dir must be local", "stop libvirt"},
		{broken("ab", "ba", "bc", "cb"), client.CauseMTU, false, "b: large packets to and from it are lost, although the MTU is 9000", "on a: ping -M do -s 8972 10.0.0.2"},
		{broken("ab", "ba"), client.CauseMTU, false, "large packets are lost between a and b, although", "jumbo frames"},
		{broken("ab", "bc", "ca"), client.CauseMTU, false, "between a and b and 2 more pairs of hosts", "jumbo frames"},
		{onB(func(h *failover.Host) { h.Setup.UnsquashedMounts = []string{"/nas"} }), client.CauseRootNotSquashed, false, "b: /nas is exported without root_squash", "qemu.conf on b"},
		{onB(func(h *failover.Host) { h.Setup.DeletableTPMs = []string{"db"} }), client.CauseTPMDeletable, false, "would delete the shared TPM state of db", "On b, add persistent_state"},
		{crowded, client.CauseHeartbeatFull, false, "b: its heartbeats have no room for the checksums of 230 VMs", "until b runs at most 229"},
		{search(overlaysearch.TooSlow), client.CauseOverlaySearch, false, "b: the search for newer overlays in /nas/vms takes too long", "Move other files"},
		{search(overlaysearch.Denied), client.CauseOverlaySearch, true, "b: root may not list /nas/vms", "chmod o+rx"},
		{search(overlaysearch.Untested), client.CauseOverlaySearch, true, "b: it is not known yet", "Wait"},
		{moved, client.CauseAddressMissing, false, "b: no interface has its configured address, 10.0.0.2", "haven host set-address b 10.0.0.99"},
		{onB(func(h *failover.Host) { h.Stores = []peer.StoreView{{Store: "s", Mirror: "DRBD"}} }), client.CauseStoreMirrored, true, "b: store s is on DRBD", "store add"},
	} {
		c := newSite(1, "a", "b", "c")
		tt.set(c)
		r := c.assess()
		i := slices.IndexFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == tt.cause })
		if i < 0 || !strings.Contains(r.Problems[i].Text(), tt.text) || !strings.Contains(r.Problems[i].Fix, tt.fix) {
			t.Errorf("want %q with %q, got %+v", tt.text, tt.fix, r.Problems)
		}
		if passes := r.State == client.ReadinessReady; passes != tt.passes || (!passes && !strings.Contains(r.Summary, tt.text)) {
			t.Errorf("%s: %s: %s", tt.text, r.State, r.Summary)
		}
		if slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool { return strings.Contains(p.Detail, "data disk") }) {
			t.Errorf("%s: it blames the data disk: %+v", tt.text, r.Problems)
		}
	}
}
