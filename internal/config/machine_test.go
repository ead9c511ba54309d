package config

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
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

// The test runs itself again in a network namespace of its own, where it may change addresses and settings.
func TestOwnAddressWithNonlocalBind(t *testing.T) {
	const inside = "HAVEN_TEST_OWN_NETWORK"
	if os.Getenv(inside) == "" {
		if _, err := exec.LookPath("ip"); err != nil {
			t.Skip(err)
		}
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		}
		switch out, err := cmd.CombinedOutput(); {
		case cmd.ProcessState == nil:
			t.Skipf("no network namespace: %v", err)
		case err != nil:
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	const setUp = "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind && ip link set lo up && ip address add 192.0.2.1/32 dev lo"
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", setUp).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for addr, want := range map[string]bool{"192.0.2.1": true, "192.0.2.2": false, "127.0.3.4": true} {
		if got := isOwnAddress(netip.MustParseAddr(addr)); got != want {
			t.Errorf("isOwnAddress(%s) = %v", addr, got)
		}
	}
}
