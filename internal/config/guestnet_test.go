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
