package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestBandwidthSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0", "100": "100MiB/s", "100 MiB/s": "100MiB/s", "100mib": "100MiB/s", "1GiB/s": "1024MiB/s", "100MB/s": "800Mbit/s",
		"100Mb/s": "100Mbit/s", "100Mbps": "100Mbit/s", "2.5gbit": "2500Mbit/s", "1.5": "12.582912Mbit/s",
		"800Mib/s": "100MiB/s", "100mbps": "100Mbit/s", "100MBit/S": "100Mbit/s",
		"100mb/s": "", "1gb": "", "100M": "", "-1": "", "fast": "", "50%": "", "1e3": "",
	} {
		v, ok := parseBandwidth(text)
		if again, _ := parseBandwidth(want); ok != (want != "") || ok && (normalScalar(kindBandwidth, "", text) != want || again != v) {
			t.Errorf("%q is read as %s (%t), want %q", text, formatBandwidth(v), ok, want)
		}
	}
}

func TestMigrationKeysAreChecked(t *testing.T) {
	for keys, want := range map[string]string{
		"bandwidth: 100M":      `"100M" is not a bandwidth`,
		"bandwidth: 10kbit":    "10kbit is out of range",
		"bandwidth: 2bit":      "2bit is out of range",
		"network: 10.9.0.1":    "is not a subnet",
		"network: 10.9.0.1/24": "10.9.0.0/24 contains no address of",
	} {
		c, err := Parse("haven.yaml", []byte(small+"migration: {"+keys+"}\n"))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Warnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", keys, got, want)
		}
	}
}

func TestMigrationAddress(t *testing.T) {
	first, other := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")
	c := &Config{Hosts: map[haven.HostID]Host{"a": {Address: first, OtherAddresses: []netip.Addr{other}}}}
	for network, want := range map[string]netip.Addr{"": {}, "10.0.0.0/24": first, "fd00::/64": other, "10.1.0.0/24": {}} {
		c.Migration.Network, _ = netip.ParsePrefix(network)
		if got, ok := c.MigrationAddress("a"); got != want || ok != want.IsValid() {
			t.Errorf("in %q: %s, want %s", network, got, want)
		}
	}
}

func TestMigrationNetworkTooWide(t *testing.T) {
	hosts := strings.Replace(small, "10.0.0.3,", "10.0.0.3, other_addresses: [10.0.2.3],", 1)
	c := load(t, hosts+"migration: {network: 10.0.2.0/16}\n")
	if got := fmt.Sprint(c.Warnings); !strings.Contains(got, "10.0.0.0/16 contains several addresses of h3, so migrations there use the first, 10.0.0.3") {
		t.Errorf("warnings: %s", got)
	}
}
