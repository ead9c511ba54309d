package vmneeds

import (
	"fmt"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/localnet"
)

func TestTwoNamesOfOneServerGiveOneIdentity(t *testing.T) {
	local := localnet.WithHostsFile("192.0.2.1 nas nas.example\n192.0.2.2 other\n127.0.1.1 self alias\n")
	identity := func(protocol, server string) string {
		s := &libvirtxml.DomainDiskSourceNetwork{Protocol: protocol, Name: "db", Hosts: []libvirtxml.DomainDiskSourceHost{{Name: server}}}
		return networkDisk(withServerAddresses(s, local)).ID
	}
	for servers, want := range map[[2]string]bool{
		{"nas", "NAS.example"}: true,
		{"nas", "192.0.2.1"}:   true,
		{"nas", "other"}:       false,
		{"self", "alias"}:      false,
	} {
		for _, protocol := range []string{"nbd", "rbd"} {
			a, b := identity(protocol, servers[0]), identity(protocol, servers[1])
			if diskid.Same(a, b, false) != want {
				t.Errorf("%q and %q: want the same disk: %t", a, b, want)
			}
		}
	}
}

func TestServerOfAnISCSIBackingImageIsAmongTheNeeds(t *testing.T) {
	for portal, want := range map[libvirtxml.DomainDiskSourceHost]string{
		{Name: "SAN"}:                       "[{iscsi:iqn.t/1 [san] 3260}]",
		{Name: "2001:db8::1", Port: "3261"}: "[{iscsi:iqn.t/1 [2001:db8::1] 3261}]",
		{Name: "localhost"}:                 "[]",
	} {
		unit := &libvirtxml.DomainDiskSourceNetwork{Protocol: "iscsi", Name: "iqn.t/1", Hosts: []libvirtxml.DomainDiskSourceHost{portal}}
		backing := withPortals([]haven.WritableDisk{networkDisk(unit)}, &libvirtxml.DomainDiskSource{Network: unit})
		if got := fmt.Sprint(ServedDisksInNeeds(haven.VMNeeds{Backing: backing})); got != want {
			t.Errorf("%s: got %s, want %s", portal.Name, got, want)
		}
		if backing[0] != networkDisk(unit) {
			t.Errorf("%s: the identity for all portals is lost: %v", portal.Name, backing)
		}
	}
}
