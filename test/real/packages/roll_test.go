//go:build lab

package packages

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// comesAcrossBoots waits until a line of shell succeeds on a host, while hosts reboot or power off.
func (s *site) comesAcrossBoots(name, line string) (out string) {
	s.t.Helper()
	for end, m := time.Now().Add(3*limit), s.hosts[name]; time.Now().Before(end); time.Sleep(time.Second) {
		var err error
		if s.runFirmware(); m.pid == 0 {
			continue
		}
		if out, err = m.try(line); err == nil {
			return out
		}
	}
	s.t.Fatalf("does not come: %s\n%s", line, out)
	return ""
}

// guestBoots counts the QEMU processes of db1 that did not begin with a migration.
func (s *site) guestBoots() (n int) {
	for _, m := range s.hosts {
		log := m.run("cat /var/log/libvirt/qemu/db1.log || true")
		n += strings.Count(log, "-name guest=db1") - strings.Count(log, "-incoming")
	}
	return n
}

func slowProgramBlocksReboot(s *site) {
	s.t.Helper()
	first := s.hosts["kvm-01"]
	first.refuses("haven roll --run '/usr/bin/sleep 1h' --reboot --hosts kvm-02 --run-timeout 5s", "timed out")
	first.run("haven roll skip --detach")
	kill := first.comes("haven roll status | grep -o 'systemctl kill [a-z0-9-]*'")
	first.run("haven roll cancel; haven maintenance off kvm-02")
	s.hosts["kvm-02"].run(kill)
	first.comes("haven status --check")
}

// TestRoll upgrades the package and reboots every host, and then shuts the cluster down and starts it.
func TestRoll(t *testing.T) {
	s := newSite(t, 3)
	s.startGuest("kvm-03")
	s.follow(tutorialPage, "Create the cluster", "10.1.0.11", "haven", bmcPassword)
	s.hosts["kvm-01"].comes("haven status --check && haven vm list | grep db1")
	rollUpgrades(s, "kvm-03")
	clusterRestarts(s, "kvm-03")
}

// TestRollOnTwoHosts is TestRoll where the master needs the store's vote during each reboot.
func TestRollOnTwoHosts(t *testing.T) {
	s := newPair(t)
	rollUpgrades(s, "kvm-01")
	clusterRestarts(s, "kvm-01")
	for _, m := range s.hosts {
		m.comes("haven status --check && haven raft | grep 'is the third voter'")
	}
}

// rollUpgrades upgrades and reboots every host. db1 must keep running, and end up on home.
func rollUpgrades(s *site, home string) {
	const bootID, roll = "cat /proc/sys/kernel/random/boot_id", "haven roll --run '/usr/local/sbin/patch $HOME 100%n' --reboot --detach"
	t, first, boots := s.t, s.hosts["kvm-01"], map[string]string{}
	first.refuses(roll, "not in allowed_programs")
	for name, m := range s.hosts {
		m.write("/usr/local/sbin/patch", "#!/bin/sh\necho \"$*\" >>/root/patched\nexec dpkg -i /next/*.deb\n")
		m.run("chmod +x /usr/local/sbin/patch; echo 'allowed_programs: [/usr/local/sbin/patch, /usr/bin/sleep]' >>/etc/haven/haven.yaml")
		boots[name] = m.run(bootID)
	}
	slowProgramBlocksReboot(s)
	first.run(roll)
	done := fmt.Sprintf("%d of %[1]d hosts completed", len(s.hosts))
	if out := s.comesAcrossBoots("kvm-01", "haven roll status >/tmp/roll; cat /tmp/roll; ! grep -q 'is running' /tmp/roll"); !strings.Contains(out, done) {
		t.Fatal(out)
	}
	for name, m := range s.hosts {
		if got := m.run("cat /root/patched; dpkg-query -W haven"); !strings.HasPrefix(got, "$HOME 100%n\nhaven\t99.1") || m.run(bootID) == boots[name] {
			t.Errorf("%s was not upgraded once and rebooted:\n%s", name, got)
		}
	}
	s.hosts[home].run("virsh domstate db1 | grep running")
	if n := s.guestBoots(); n != 1 {
		t.Errorf("the guest has booted %d times", n)
	}
}

// clusterRestarts shuts the cluster down and powers it on. db1 must start on home, with no host ever fenced.
func clusterRestarts(s *site, home string) {
	t, first := s.t, s.hosts["kvm-01"]
	t.Log(first.run("haven cluster shutdown --guest-timeout 3s"))
	for name, m := range s.hosts {
		for end := time.Now().Add(limit); m.pid != 0; time.Sleep(200 * time.Millisecond) {
			if s.runFirmware(); time.Now().After(end) {
				t.Fatalf("%s does not power off", name)
			}
		}
	}
	for name, bmc := range s.bmcs {
		bmc.SetPower(true)
		s.powerOn(name)
	}
	s.hosts[home].comes("virsh domstate db1 | grep running")
	for name, bmc := range s.bmcs {
		if len(bmc.Commands()) > 0 {
			t.Errorf("%s was fenced: %v", name, bmc.Commands())
		}
	}
	t.Log(first.run("haven status; haven incidents"))
}
