package config

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
)

func TestRenamedMachineKeepsItsName(t *testing.T) {
	ca, err := pki.NewCA("c", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cfg := &Config{Hosts: map[haven.HostID]Host{
		"here": {Address: netip.MustParseAddr("127.0.0.1")}, "there": {Address: netip.MustParseAddr("192.0.2.201")},
	}}
	for _, tt := range []struct {
		hostname          string
		certificate, want haven.HostID
	}{
		{"here.example.org", "here", "here"},
		{"rack7", "here", "here"},
		{"there", "here", "here"},
		{"there", "there", "there"},
		{"clone", "there", ""}, // It lacks that host's address.
		{"rack7", "removed", ""},
		{"here", "", "here"},
		{"rack7", "", ""},
	} {
		cfg.API.CertFile = filepath.Join(t.TempDir(), "host.pem")
		if tt.certificate != "" {
			pair, err := ca.IssueHost(tt.certificate, []netip.Addr{cfg.Hosts["here"].Address}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(cfg.API.CertFile, pair.Cert, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := cfg.HostOfMachine(tt.hostname); got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%+v: got %q, %v", tt, got, err)
		}
	}
}
