package setup

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

func TestProposeAddresses(t *testing.T) {
	var interfaces []Interface
	for _, line := range []string{"lo 127.0.0.1", "eth0 10.0.0.11 10.0.0.200", "virbr0 192.168.122.1", "eth1 fd00::1 10.2.0.11", "eth2 fe80::1 fd01::1", "br0"} {
		words := strings.Fields(line)
		ifc := Interface{Name: words[0]}
		for _, text := range words[1:] {
			ifc.Addrs = append(ifc.Addrs, netip.MustParseAddr(text))
		}
		interfaces = append(interfaces, ifc)
	}
	self := config.Host{Address: netip.MustParseAddr("10.0.0.11")}
	if self.OtherAddresses = proposeAddresses(interfaces, self); fmt.Sprint(self.OtherAddresses) != "[10.2.0.11 fd01::1]" {
		t.Errorf("proposed %v", self.OtherAddresses)
	}
	if again := proposeAddresses(interfaces, self); again != nil {
		t.Errorf("proposed %v to a host that has other addresses", again)
	}
}
