package vmneeds

import (
	"net/url"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestVMXDetailsCountOnlyIfBothHostsListThem(t *testing.T) {
	for _, c := range []struct {
		kind        haven.NeedKind
		guest, host string
		want        haven.Tri
	}{
		{haven.NeedGuestCPU, "vmx vmx-ept", "vmx", haven.Yes},
		{haven.NeedWayBack, "vmx", "vmx vmx-ept", haven.Yes},
		{haven.NeedGuestCPU, "vmx vmx-ept", "vmx vmx-vpid", haven.No},
		{haven.NeedGuestCPU, "vmx vmx-ept", "aes", haven.No},
	} {
		host := hostCPU{features: strings.Fields(c.host)}
		if got := host.check(c.kind, url.Values{"features": {c.guest}}); got.Met != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
