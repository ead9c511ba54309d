package config

import (
	"fmt"
	"strings"
	"testing"
)

const (
	leaseBase   = "cluster: c\ngossip: {key_file: /k}\napi: {ca_file: /a, cert_file: /b, key_file: /c}\n"
	leaseOn     = "fencing: {action: reboot, lease: true}\n"
	leaseStore  = "heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}\n"
	leaseHelper = "helper: {cert_file: /b, key_file: /c, username: haven, password_file: /p}\n"
	leaseTwo    = "hosts:\n  a: {address: 10.0.0.1}\n  b: {address: 10.0.0.2}\n"
	leaseThree  = leaseTwo + "  w: {address: 10.0.0.3, role: witness}\n"
)

func TestLeaseRefusesSettingsThatUndermineIt(t *testing.T) {
	for want, yaml := range map[string]string{
		"needs a store":                   leaseHelper,
		"needs restart.release_nfs_locks": leaseHelper + leaseStore + "restart: {release_nfs_locks: false}\n",
		"needs a helper with a password":  leaseStore + "helper: {plain: true}\n",
	} {
		if _, err := Parse("haven.yaml", []byte(leaseBase+leaseOn+leaseThree+yaml)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
		if c, err := Parse("haven.yaml", []byte(leaseBase+leaseThree+yaml)); err != nil || c.SupportsLease() {
			t.Errorf("%s: without the lease, the settings must be valid and not support it: %v", want, err)
		}
	}
}

func TestLeaseTakesThePlaceOfFenceDevices(t *testing.T) {
	for yaml, want := range map[string]string{
		leaseOn + leaseThree:                       "",
		leaseOn + leaseTwo:                         "a storage lease needs three machines",
		"fencing: {action: reboot}\n" + leaseThree: "no fence device for a, b: ",
	} {
		c, err := Parse("haven.yaml", []byte(leaseBase+leaseHelper+leaseStore+yaml))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); !c.SupportsLease() || !strings.Contains(got, want) || (want == "") != (len(c.Warnings) == 0) {
			t.Errorf("want the warning %q, got %s", want, got)
		}
	}
}
