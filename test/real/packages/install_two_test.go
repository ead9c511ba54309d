//go:build lab

package packages

import (
	"strings"
	"testing"
)

// newPair installs a cluster of two hosts and a voting store. kvm-01 is the master, and runs db1.
func newPair(t *testing.T) *site {
	t.Helper()
	s := newSite(t, 2)
	s.startGuest("kvm-01")
	s.follow(installPage, "Automate it")
	s.typeOn("kvm-01", "haven host add kvm-02 --bmc 10.1.0.12")
	if out := s.typeOn("kvm-02", "haven join TOKEN"); !strings.Contains(out, "haven status --check") {
		t.Errorf("join does not call the cluster complete:\n%s", out)
	}
	s.hosts["kvm-01"].comes("haven status --check && haven vm list | grep db1 && haven raft | grep 'is the third voter'")
	return s
}

// TestInstallOnTwoHosts does what docs/guide/two-hosts.md says, and hangs the master.
func TestInstallOnTwoHosts(t *testing.T) {
	s := newPair(t)
	first, second := s.hosts["kvm-01"], s.hosts["kvm-02"]
	first.run("haven doctor -o json | grep 'can lose acknowledged writes'")
	s.follow(twoHostsPage, "Let the store vote")
	first.comes("! haven doctor -o json | grep 'can lose acknowledged writes'")

	s.hang("kvm-01")
	second.comes("virsh list --name | grep db1")
	s.awaitReboot("kvm-01")
	second.comes("haven status --check && haven status | grep '2 of 2 healthy'")

	s.addHost(3)
	s.follow(twoHostsPage, "Add a witness")
	second.comes("haven raft | grep -E 'kvm-03 +yes' && ! haven raft | grep 'third voter'")
	s.typeOn("kvm-02", "haven host remove kvm-03 --drain")
	second.comes("haven raft | grep 'is the third voter' && haven status --check")
}
