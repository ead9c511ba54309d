//go:build lab

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api/enroll"
)

const guest = `<domain type='qemu'>
  <name>db1</name><memory unit='MiB'>16</memory><os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/><source file='/mnt/nfs1/db1.img'/><target dev='vda' bus='virtio'/></disk>
    <controller type='usb' model='none'/><memballoon model='none'/>
  </devices>
</domain>`

// startGuest runs the VM db1 on a host.
func (s *site) startGuest(name string) {
	s.t.Helper()
	s.hosts[name].write("/root/db1.xml", guest)
	s.hosts[name].run("truncate -s 1M /mnt/nfs1/db1.img; virsh define /root/db1.xml; virsh start db1")
	s.hosts[name].run("test $(stat -c %U /mnt/nfs1/db1.img) = libvirt-qemu") // Dynamic ownership is on.
}

// TestInstall runs the tutorial as written, and then changes the hosts and the settings.
func TestInstall(t *testing.T) {
	s := newSite(t, 3)
	first := s.hosts["kvm-01"]
	first.refuses("echo wrong >/root/wrong; haven init --cluster prod --store /mnt/haven --bmc 10.1.0.11 --bmc-user haven --bmc-password-file /root/wrong", "FAIL  bmc")

	out := s.follow(tutorialPage, "Create the cluster", "10.1.0.11", "haven", bmcPassword)
	if len(out) != 5 {
		t.Fatalf("the page has %d commands", len(out))
	}
	for _, want := range []string{"POWERED OFF", "A failover needs 2 hosts", "Turn on the storage lease?", "Cost:", "haven host add"} {
		if !strings.Contains(out[0], want) {
			t.Errorf("init does not print %q", want)
		}
	}
	first.run("mv /etc/haven/ca.key /root/")
	running := s.processes("kvm-01", "kvm-02")
	repeatsChangeNothing(s)
	s.addHost(4)
	badJoinsLeaveNothing(s)

	// A blank image stands in for the one that the reader downloads.
	s.hosts["kvm-02"].run("qemu-img create -f qcow2 /root/guest.qcow2 1G")
	s.follow(tutorialPage, "Create a VM")
	first.comes("haven status | grep '1 of 1 protected' && haven status --check")
	if doctor := s.follow(tutorialPage, "Check the cluster")[2]; strings.Contains(doctor, "ports:") {
		t.Fatal("a host does not reach one that joined after it")
	}
	secondStartIsRefused(s)
	if now := s.processes("kvm-01", "kvm-02"); now != running {
		t.Errorf("a service has restarted:\n%s\nbefore:\n%s", now, running)
	}
	running = s.processes("kvm-01")
	failsOver(s)
	running += s.processes("kvm-02")
	tutorialIsComplete(s)

	s.follow(hostsPage, "Add or remove a host")
	first.comes("haven status --check | grep '3 of 3 healthy'")
	running += s.processes("kvm-04")
	passwordChanges(s)
	certificateRenews(s)
	witnessJoins(s)
	if now := s.processes("kvm-01", "kvm-02", "kvm-04"); now != running {
		t.Errorf("a service has restarted:\n%s\nbefore:\n%s", now, running)
	}
	packagesKeepTheCluster(s)
}

func repeatsChangeNothing(s *site) {
	s.t.Helper()
	for _, out := range []string{s.follow(installPage, "Automate it")[0], s.typeOn("kvm-03", "haven join TOKEN -o json")} {
		if !strings.Contains(out, `"changed": false`) {
			s.t.Errorf("a repeated command changed something:\n%s", out)
		}
	}
	s.hosts["kvm-01"].refuses("haven init --cluster prod --bmc 10.1.0.99", "haven config set")
	s.hosts["kvm-01"].refuses("haven init --cluster test", "member of cluster prod")
}

// badJoinsLeaveNothing tries tokens that must be refused, and joins that must fail.
func badJoinsLeaveNothing(s *site) {
	s.t.Helper()
	first, fourth := s.hosts["kvm-01"], s.hosts["kvm-04"]
	fourth.refuses("haven join "+s.token, "the token is for kvm-03")
	fourth.refuses("unshare --uts sh -ec 'hostname kvm-03; haven join "+s.token+"'", enroll.ErrUsed.Error())
	s.typeOn("kvm-01", "haven host add kvm-04 --bmc 10.1.0.14 --ttl 1s")
	// Until the token expires, the failing check keeps it unused.
	fourth.comes("haven join --libvirt-socket /run/none " + s.token + " 2>&1 | grep '" + enroll.ErrExpired.Error() + "'")
	s.typeOn("kvm-01", "haven host add kvm-04 --bmc 10.1.0.14")
	forged, err := enroll.ParseToken(s.token)
	if err != nil {
		s.t.Fatal(err)
	}
	forged.Secret = enroll.NewSecret()
	fourth.refuses("haven join "+forged.Encode(), enroll.ErrUnknownToken.Error())
	forged.Pin[0]++
	fourth.refuses("haven join "+forged.Encode(), enroll.ErrWrongCA.Error())

	fourth.refuses("haven join --libvirt-socket /run/none "+s.token, "FAIL  libvirt")
	fourth.refuses("cp -a /mnt/haven /root/copy; unshare --mount sh -ec 'mount --bind /root/copy /mnt/haven; haven join "+s.token+"'", "no member's heartbeat changes")
	fourth.write("/etc/systemd/system/havend.service.d/broken.conf", "[Service]\nExecStartPre=/bin/false\n")
	fourth.refuses("systemctl daemon-reload; haven join "+s.token, "was undone")
	fourth.run("rm -r /etc/systemd/system/havend.service.d; systemctl daemon-reload")
	fourth.refuses("systemctl is-active haven-helper", "inactive")
	if left := fourth.run("find /etc/haven /var/lib/haven /etc/systemd/system -path '*haven*' ! -type d"); left != "/etc/haven/join.key" {
		s.t.Errorf("a failed join left:\n%s", left)
	}
	first.comes("haven status | grep '3 of 3 healthy'")
}

// secondStartIsRefused tries to start the VM of kvm-02 on kvm-03, and another VM on its disk.
func secondStartIsRefused(s *site) {
	s.t.Helper()
	m := s.hosts["kvm-03"]
	m.run("haven config show | grep -E 'restart.start_guard +enforce'")
	if out := m.run("haven doctor --all -o json"); !strings.Contains(out, "libvirt asks Haven") || strings.Contains(out, "start guard does not work") {
		s.t.Errorf("the hook does not work on all hosts:\n%s", out)
	}
	m.write("/root/test1.xml", s.hosts["kvm-02"].run("virsh dumpxml --inactive test1"))
	m.refuses("virsh define /root/test1.xml; virsh start test1", "Haven refuses to start test1: it is running or starting on kvm-02")
	m.refuses("virsh undefine test1; sed -i /uuid/d /root/test1.xml; virsh create /root/test1.xml", "in use by test1 on kvm-02")
}

// failsOver hangs the host with the VM, waits for its return, and moves the VM back.
func failsOver(s *site) {
	s.t.Helper()
	first, second := s.hosts["kvm-01"], s.hosts["kvm-02"]
	s.follow(tutorialPage, "Crash a host")
	first.comes("haven vm list | grep -E 'test1 +running +kvm-0[13]' && haven status | grep '1 of 1 protected'")
	s.follow(tutorialPage, "See what happened")
	if got := first.run("virsh list --name") + s.hosts["kvm-03"].run("virsh list --name"); got != "test1" {
		s.t.Errorf("the other hosts run %q, want test1 once", got)
	}
	s.awaitReboot("kvm-02")
	first.comes("haven status --check && haven status | grep '3 of 3 healthy' && haven status | grep 'none open'")
	if got := second.run("virsh list --name"); got != "" {
		s.t.Errorf("the returned host runs %q", got)
	}
	s.follow(tutorialPage, "Move the VM back")
	second.run("virsh list --name | grep test1")
}

// tutorialIsComplete checks that every command of the tutorial has run, in the page's order.
func tutorialIsComplete(s *site) {
	s.t.Helper()
	want := prompt.FindAllString(mustRun(s.t, "cat", "../../../docs/"+tutorialPage), -1)
	if !slices.Equal(s.tutorialCommands, want) {
		s.t.Errorf("the test ran %q, but the tutorial has %q", s.tutorialCommands, want)
	}
}

func passwordChanges(s *site) {
	s.t.Helper()
	const next = "second-secret"
	s.hosts["kvm-02"].refuses("echo "+next+" | haven config set-password bmc --file -", "kvm-0")
	for _, bmc := range s.bmcs {
		if err := bmc.SetPassword("haven", next); err != nil {
			s.t.Fatal(err)
		}
	}
	s.follow(hostsPage, "Change settings", next, next)
	for _, name := range []string{"kvm-01", "kvm-02", "kvm-04"} {
		m := s.hosts[name]
		m.comes("haven fence test --all && haven status --check")
		if out, _ := m.try("journalctl | grep -e -secret; grep -rl -e " + bmcPassword + " -e " + next + " /etc/haven /var/lib/haven"); out != "" {
			s.t.Errorf("%s has a password in clear: %s", name, out)
		}
	}
}

// certificateRenews makes a renewal due by a new signer. The services' sandboxes must let the
// agent replace the files and the helper read them. The reloads save a wait of an hour.
func certificateRenews(s *site) {
	s.t.Helper()
	s.hosts["kvm-01"].run("cd /root; cp /etc/haven/ca.pem .; haven pki signer create; haven pki signer install signer.pem signer.key")
	m := s.hosts["kvm-04"]
	m.run("systemctl reload havend")
	m.comes(`journalctl -u havend | grep "renewed this host's certificate"`)
	m.run("systemctl reload haven-helper")
	m.comes("journalctl -u haven-helper | grep 'certificate was renewed'")
	if out := m.run("haven doctor"); strings.Contains(out, "ports:") {
		s.t.Errorf("after the renewal:\n%s", out)
	}
}

// witnessJoins brings the removed host back, without libvirt and storage.
func witnessJoins(s *site) {
	s.t.Helper()
	m := s.hosts["kvm-03"]
	m.comes("! systemctl is-active havend")
	m.run("systemctl stop 'libvirtd*'; mount -t tmpfs none /mnt/nfs1; mount -t tmpfs none /mnt/haven")
	s.typeOn("kvm-01", "haven host add kvm-03 --witness")
	s.typeOn("kvm-03", "haven join TOKEN")
	m.refuses("systemctl is-active haven-helper", "inactive")
	m.comes("haven status --check | grep '4 of 4 healthy'")
}

// packagesKeepTheCluster upgrades a member and purges a removed host.
func packagesKeepTheCluster(s *site) {
	s.t.Helper()
	was := s.processes("kvm-04")
	m := s.hosts["kvm-04"]
	if out := m.run("dpkg -i /next/*.deb"); strings.Contains(out, "haven: ") || s.processes("kvm-04") == was {
		s.t.Errorf("the upgrade did not restart the services:\n%s", out)
	}
	m.comes("haven-helper --check && haven status --check | grep '4 of 4 healthy'")
	s.typeOn("kvm-01", "haven host remove kvm-04 --drain")
	m.comes("test -e /var/lib/haven/removed")
	m.run("dpkg -P haven; test ! -e /var/lib/haven; test ! -e /etc/libvirt/hooks/qemu.d/haven")
	s.hosts["kvm-01"].comes("haven status | grep '3 of 3 healthy'")
}

// scp copies onto the machines below $MACHINES.
const scp = `scp() {
	for to; do :; done
	to=${to#root@}
	while [ $# -gt 1 ]; do cp -p "$1" "$MACHINES/${to%%:*}${to#*:}"; shift; done
}
`

// TestInstallByFile does what the page says about a cluster that is configured by file.
func TestInstallByFile(t *testing.T) {
	s, desk := newSite(t, 3), t.TempDir()
	names := s.names()
	for name, m := range s.hosts {
		mustRun(t, "ln", "-s", m.root, filepath.Join(desk, name))
	}
	bin, err := filepath.Abs("../../../bin")
	if err != nil {
		t.Fatal(err)
	}
	work := t.TempDir()
	mustRun(t, "cp", s.hosts["kvm-01"].path("/root/bmc.password"), work)
	for _, b := range blocks(t, installPage, "Configure by file instead") {
		switch {
		case b.kind == "yaml":
			if err := os.WriteFile(filepath.Join(work, "haven.yaml"), []byte(b.text), 0o644); err != nil {
				t.Fatal(err)
			}
		case b.where == "admin":
			cmd := exec.Command("sh", "-ec", scp+b.text)
			cmd.Dir, cmd.Env = work, append(os.Environ(), "MACHINES="+desk, "PATH="+bin+":"+os.Getenv("PATH"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", b.text, err, out)
			}
		case b.where == "each":
			for _, name := range names {
				s.hosts[name].run(b.text)
			}
		default:
			s.hosts[b.where].run(b.text)
		}
	}
	for _, m := range s.hosts {
		m.comes("haven status | grep '3 of 3 healthy'")
	}
	s.hosts["kvm-01"].refuses("haven init --cluster prod-a", "haven config adopt")
	s.typeOn("kvm-01", "haven config adopt")
	s.typeOn("kvm-02", "haven config set fencing.action=off")
	s.hosts["kvm-03"].comes("haven config show | grep -E 'fencing.action +.?off' && haven fence test --all")
}
