//go:build kernels

package kernels

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestFencingSetup installs the deb packages, follows the output of "haven nfs setup", adds a second
// host and pulls its plug.
func TestFencingSetup(t *testing.T) {
	s := newFencingSite(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Setup", s.testSetup},
		{"Authorize", s.testAuthorize},
		{"Enable", s.testEnable},
		{"LaterHost", s.testLaterHost},
		{"NarrowedKey", s.testNarrowedKey},
		{"PulledPlug", s.testPulledPlug},
		{"NewServerKey", s.testNewServerKey},
		{"Undo", s.testUndo},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

type fencingSite struct {
	*cluster
	first, later *machine
	// authorize and enable are the commands that Haven has printed.
	authorize, enable string
	rootKeys          string // before the test
}

const showRootKeys = "cat /root/.ssh/authorized_keys"

// newFencingSite returns a cluster of one host, and a second host that has the packages and the mount.
func newFencingSite(t *testing.T) *fencingSite {
	s := &fencingSite{cluster: planCluster(t, 2)}
	s.first, s.later, s.mounts = s.hosts[0], s.hosts[1], []string{noSquash}
	s.first.packaged, s.later.packaged = true, true
	copyPackages(t, s.server.dir+"/share")
	s.boot(t)
	t.Cleanup(func() { s.showLogs(t) })
	s.rootKeys = s.server.run(t, "dpkg -i /lab/haven-cli_*.deb >/dev/null; "+showRootKeys)
	runOnAll(t, s.hosts, `umount /mnt/v4; mkdir /mnt/nosquash; echo '10.79.0.5:/srv/nosquash /mnt/nosquash nfs vers=4.2 0 0' >/etc/fstab
		mount -a; dpkg -i /lab/*.deb; virsh domcapabilities >/dev/null`)
	s.first.run(t, "install -m 600 /lab/etc/bmc.password /root/")
	s.initOn(t, s.first, "--store /mnt/nosquash --lease=false --watchdog=false --bmc-user haven --bmc-password-file /root/bmc.password --bmc "+s.first.bmcAddress(), packagedTimers)
	return s
}

// expect runs a command on the first host, and checks whether it succeeds and what it prints.
func (s *fencingSite) expect(t *testing.T, success bool, line, want string) string {
	t.Helper()
	out, _, err := s.first.exec(t.Context(), line)
	t.Logf("# %s\n%s", line, out)
	if (err == nil) != success || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		t.Errorf("got %v, want success %t and %q", err, success, want)
	}
	return out
}

// settledVersion waits until all hosts use the latest settings, and returns their version.
func (s *fencingSite) settledVersion(t *testing.T) uint64 {
	t.Helper()
	return await(t, s.cluster, "current settings", func(v client.Settings) bool {
		return !v.Stale && !slices.ContainsFunc(v.Hosts, func(h client.HostSettings) bool { return !h.Current })
	}, "config", "show").Version
}

// refuses checks that a command fails, and leaves the settings as they are.
func (s *fencingSite) refuses(t *testing.T, line, want string) {
	t.Helper()
	before := s.settledVersion(t)
	s.expect(t, false, line, want)
	if after := s.settledVersion(t); after != before {
		t.Errorf("the settings went from version %d to %d", before, after)
	}
}

// nextCommand returns the command that an output tells the operator to run.
func nextCommand(t *testing.T, out string) string {
	t.Helper()
	line := regexp.MustCompile(`(?m)^  haven .*`).FindString(out)
	if line == "" {
		t.Fatalf("no command in: %s", out)
	}
	return strings.TrimSpace(line)
}

func (s *fencingSite) testSetup(t *testing.T) {
	s.refuses(t, "haven nfs setup 10.79.0.6", "they mount from: 10.79.0.5")
	s.refuses(t, "haven nfs setup 10.79.0.5:2222", "start sshd")
	s.authorize = nextCommand(t, s.expect(t, true, "haven nfs setup", "h1 (10.79.0.11)"))
	fingerprint := strings.Fields(s.server.run(t, "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"))[1]
	s.refuses(t, "haven nfs enable --no-guest-storage --fingerprint "+fingerprint, "refused the SSH key")
}

func (s *fencingSite) testAuthorize(t *testing.T) {
	mustFail(t, s.server, s.authorize, `+ restrict,command="/usr/bin/haven nfs fence --ssh --allow '10.77.0.0/24,10.79.0.0/24`)
	mustFail(t, s.server, strings.Replace(s.authorize, "AAAA", "", 1)+" --yes", "damaged")
	mustFail(t, s.server, "echo '/srv/v4 10.79.0.11(rw)' >>/etc/exports; "+s.authorize+" --yes", "10.79.0.11/32")
	if keys := s.server.run(t, "sed -i '$d' /etc/exports; "+showRootKeys); keys != s.rootKeys {
		t.Fatalf("a refused command has changed root's keys: %s", keys)
	}
	out := s.server.run(t, "%s --yes", s.authorize)
	t.Log(out)
	s.enable = nextCommand(t, out)
	s.server.run(t, "%s | grep 'needs no change'", s.authorize)
	mustFail(t, s.server, s.authorize+" --yes --export /srv/v4", "covers all exports")
	mustFail(t, s.server, "cp /usr/bin/haven /tmp/; /tmp/"+s.authorize+" --yes", "other users can change /tmp")
}

func (s *fencingSite) testEnable(t *testing.T) {
	confirmed := s.enable + " --no-guest-storage"
	s.refuses(t, "haven nfs enable --no-guest-storage --fingerprint SHA256:"+strings.Repeat("A", 43), "has the fingerprint")
	s.refuses(t, strings.Replace(confirmed, "10.79.0.5", s.server.address(), 1), "they mount from: 10.79.0.5")
	s.refuses(t, s.enable, "--no-guest-storage")
	s.expect(t, true, confirmed, "NFS fencing is on")
	s.server.run(t, "test ! -e /etc/exports.d/.haven.lock") // Any denial would have left this file.
}

func (s *fencingSite) testLaterHost(t *testing.T) {
	s.first.addHost(t, s.later, "--bmc "+s.later.bmcAddress())
	await(t, s.cluster, "the new host's storage address", func(v client.Settings) bool {
		return v.Values["hosts.h2.storage_addresses"] == "[10.79.0.12]"
	}, "config", "show")
	s.settledVersion(t)
	s.awaitHealthy(t)
	s.expect(t, true, "haven fence test h2", "nfs1")
}

func (s *fencingSite) testNarrowedKey(t *testing.T) {
	s.server.run(t, "%s --undo --yes; %[1]s --yes --export /srv/v4", s.authorize)
	s.expect(t, false, "haven fence test h2", "add --export /srv/nosquash")
	s.server.run(t, "%s --yes --export /srv/v4 --export /srv/nosquash", s.authorize)
	s.expect(t, true, "haven fence test --all", "nfs1")
}

func (s *fencingSite) testPulledPlug(t *testing.T) {
	victim := s.later
	guests := s.startGuests(t, victim, "db")
	s.expect(t, true, s.enable+" --no-guest-storage", "Nothing to change") // Now there is a disk to check for links.
	s.awaitHealthy(t)
	s.expect(t, true, "haven plan --fail h2 --cause mains-lost", guests[noSquash].name)
	lock := s.holdLock(t, victim, noSquash, "plug")
	victim.run(t, "sync")

	ip(t, "address delete %s/24 dev bmc", victim.bmcAddress())
	must.NoError(t, victim.switchPower(false))
	f := &failover{c: s.cluster, victim: victim, guests: guests, off: time.Now()}
	await(t, s.cluster, "the denial", func(hosts []client.Host) bool {
		return slices.ContainsFunc(hosts, func(h client.Host) bool {
			return h.StorageCut != nil && strings.Contains(h.StorageCut.Detail, "is cut off through nfs1")
		})
	}, "hosts")
	t.Logf("the host was denied within %s", time.Since(f.off).Round(time.Second))
	if lock.held(t) {
		t.Error("the denial has not ended the host's locks")
	}
	f.awaitRestart(t, noSquash)
	t.Logf("the VM ran again within %s", time.Since(f.off).Round(time.Second))
	s.expect(t, true, "haven explain h2", "cut it off from its storage")
	s.server.run(t, "exportfs -s | grep '^/srv/nosquash .*10.79.0.12(.*,ro,'")

	ip(t, "address add %s/24 dev bmc", victim.bmcAddress())
	victim.ensureOn(t)
	await(t, s.cluster, "the end of the denial", func(hosts []client.Host) bool {
		return !slices.ContainsFunc(hosts, func(h client.Host) bool { return h.StorageCut != nil || !h.Connected })
	}, "hosts")
	s.awaitHealthy(t)
	victim.run(t, "mkdir /mnt/nosquash/after")
	guests[noSquash].awaitWrite(t, 2)
}

// Without its Ed25519 key, sshd shows its ECDSA key.
func (s *fencingSite) testNewServerKey(t *testing.T) {
	s.server.run(t, "rm /etc/ssh/ssh_host_ed25519_key*; systemctl restart ssh")
	_, fingerprint, _ := strings.Cut(nextCommand(t, s.server.run(t, "%s --yes", s.authorize)), "--fingerprint ")
	accept := "haven config set fencing.devices.nfs1.nfs.host_key=" + fingerprint
	s.expect(t, false, "haven fence test h1", accept)
	s.expect(t, true, accept, "nfs.host_key")
	s.settledVersion(t)
	s.expect(t, true, "haven fence test h1", "nfs1")
}

func (s *fencingSite) testUndo(t *testing.T) {
	t.Log(s.server.run(t, "%s --undo --yes", s.authorize))
	s.server.run(t, "%s --undo | grep 'nothing was removed'", s.authorize)
	if keys := s.server.run(t, showRootKeys); keys != s.rootKeys {
		t.Errorf("root's keys are now: %s", keys)
	}
	s.expect(t, false, "haven fence test h1", "refused the SSH key")
}
