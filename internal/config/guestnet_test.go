package config

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestNetworkLostDefaultsKeepTheFingerprint(t *testing.T) {
	r := defaultResponse()
	for _, r.NetworkLost.Probe = range []bool{false, true} {
		if data, err := json.Marshal(r); err != nil || strings.Contains(string(data), "NetworkLost") != r.NetworkLost.Probe {
			t.Errorf("%s, %v", data, err)
		}
	}
}

func TestNetworkLostKeysAreChecked(t *testing.T) {
	for keys, want := range map[string]string{
		"gateways: 10.0.0.1":  "is an address of host h1",
		"gateways: 127.0.0.1": "cannot be asked by ARP",
		"gateways: 'fd00::1'": "cannot be asked by ARP",
		"delay: 30":           "write 30s or 30m;",
		"delay: 5":            "write 5m or 5h;",
		"delay: -5":           "write a number with a unit;",
	} {
		_, err := Parse("haven.yaml", []byte(small+"response: {network_lost: {probe: true, "+keys+"}}\n"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}
