//go:build lab

package packages

import (
	"strings"
	"testing"
)

const autostarts = "virsh list --autostart --name | grep db1"

// TestInstallUndone runs init on hosts that should have joined, and then takes the cluster apart.
func TestInstallUndone(t *testing.T) {
	s := newSite(t, 3)
	first, second, third := s.hosts["kvm-01"], s.hosts["kvm-02"], s.hosts["kvm-03"]
	s.follow(installPage, "Automate it")
	s.startGuest("kvm-03")
	const mistake = "mkdir /mnt/nfs1/$(hostname); haven init --cluster prod --store /mnt/nfs1/$(hostname) --bmc none"

	// One host is cleaned up by hand, which leaves its helper running.
	second.run(mistake)
	second.run("systemctl stop havend; rm -r /etc/haven/* /var/lib/haven/*")
	s.typeOn("kvm-01", "haven host add kvm-02 --bmc 10.1.0.12")
	s.typeOn("kvm-02", "haven join TOKEN")
	first.comes("haven store dump haven | grep -E 'kvm-02 +helper'")

	// The other is reset.
	guest := third.run("virsh -q autostart db1; virsh domid db1")
	third.run(mistake)
	third.comes("grep $(virsh domuuid db1) /var/lib/haven/start-guard/state.json && ! " + autostarts)
	s.typeOn("kvm-01", "haven host add kvm-03 --bmc 10.1.0.13")
	third.refuses("haven join "+s.token, "haven reset")
	third.refuses("echo kvm-01 | haven reset", "not confirmed")
	s.typeOn("kvm-03", "haven reset", "kvm-03")
	isReset(t, third)
	third.run(autostarts + "; rmdir /mnt/nfs1/kvm-03; test -s /etc/haven/former-*/ca.key; test $(virsh domid db1) = " + guest)
	third.run("virsh destroy db1; virsh start db1") // The start guard is off.
	s.follow(installPage, "Undo init or join")
	first.comes("haven status --check | grep '1 of 1 protected'")

	// A member is reset only if no protected VM depends on it.
	third.refuses("haven reset --yes", "--drain")
	third.refuses("systemctl stop havend; haven reset --yes", "reaches no master")
	third.refuses("haven reset --yes --force", "protects VMs on this host: db1")
	third.run("systemctl start havend")
	first.comes("haven status --check")
	third.refuses("dpkg -r haven", "Run 'haven reset --drain'")
	second.refuses("dpkg -r haven", "Run 'haven reset'")
	s.typeOn("kvm-02", "haven reset", "kvm-02")
	isReset(t, second)
	first.comes("haven status | grep '2 of 2 healthy'")

	// The cluster ends.
	first.run("systemctl stop havend")
	third.run("systemctl stop havend")
	s.typeOn("kvm-03", "haven reset --force", "kvm-03")
	const erase = "haven store delete /mnt/haven/.haven --cluster prod"
	if out := s.typeOn("kvm-01", "haven reset --force", "kvm-01"); !strings.Contains(out, erase) {
		t.Errorf("reset does not print %q", erase)
	}
	isReset(t, first)
	isReset(t, third)
	third.run(autostarts + "; " + erase + "; test ! -e /mnt/haven/.haven; test -e /mnt/nfs1/db1.img; dpkg -P haven")
}

// isReset checks that a host has no files, enabled units or running services of Haven.
func isReset(t *testing.T, m *machine) {
	t.Helper()
	if left := m.run("find /etc/haven /var/lib/haven /etc/systemd/system -path '*haven*' ! -path '*/former-*' ! -type d; " +
		"systemctl list-units --no-legend --state=running,listening,failed 'haven*'"); left != "" {
		t.Errorf("the reset left:\n%s", left)
	}
}
