//go:build lab

package packages

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const taken = "/var/lib/haven/taken-over.json"

// protected is an agent's record of a VM that this host may not start by itself.
const protected = `{"version":1,"vms":{"00000000-0000-4000-8000-000000000001":{"name":"db1","autostart":true,"here":true}}}`

// The same sources give the same packages.
func TestReproducible(t *testing.T) {
	if *debian == "" {
		t.Skip("make packagetest runs this")
	}
	mustRun(t, "diff", "-r", "../../../build/packages", *again)
}

// Files, modes and owners; and what is left after each step, where no service manager
// runs, as in an image that is being made.
func TestDeb(t *testing.T) {
	m := newMachine(t, "kvm-01")
	m.run("dpkg -i /packages/*.deb")
	stands(t, m, "$(dpkg -L haven haven-cli)")
	m.run("havend --version; haven-helper --version; haven version")
	if out := m.run("dpkg --verify haven haven-cli; find /etc/systemd -name '*haven*'"); out != "" {
		t.Error("changed or enabled:", out)
	}
	if out := m.run("systemctl preset havend haven-helper; find /etc/systemd -name '*haven*'"); out != "" {
		t.Error("the first boot of a copy would start it:", out)
	}
	m.write("/etc/haven/haven.yaml", "cluster: mine\n")
	m.write("/etc/haven/host.key", "mine")
	m.write("/var/lib/haven/set-aside/db1.xml", "<domain/>")
	m.write("/var/lib/haven/raft/log", "ledger")
	m.run("dpkg -i /next/*.deb && dpkg -i /next/*.deb")

	m.run("mv /etc/haven/haven.yaml /etc/haven/kept; echo 'nonsense: [' >/etc/haven/haven.yaml; havend --removable; rm /etc/haven/haven.yaml")
	m.write(taken, protected)
	m.refuses("dpkg -r haven", "protects VMs on this host: db1")
	m.run("dpkg -s haven | grep -q '^Status: .* installed' && havend --version")
	m.write(taken, `{"version":1,"vms":{}}`)
	m.run("systemctl enable havend && dpkg -r haven")
	if out := m.run("find /usr /etc/systemd -name '*havend*'; find /etc/libvirt -name haven; cat /etc/haven/kept /var/lib/haven/raft/log"); out != "cluster: mine\nledger" {
		t.Error("after the removal:", out)
	}
	m.run("dpkg -P haven haven-cli && dpkg -P haven")
	if out := m.run("find /var/lib/haven /etc/haven -type f | sort"); out != "/etc/haven/host.key\n/etc/haven/kept\n/var/lib/haven/set-aside/db1.xml" {
		t.Error("after the purge:", out)
	}
	m.run("rm /var/lib/haven/set-aside/db1.xml; dpkg -i /packages/*.deb; dpkg -P haven; test ! -e /var/lib/haven")
}

// The same, as far as it goes, with the other kind of package.
func TestRPM(t *testing.T) {
	m := newMachine(t, "kvm-01")
	rpm := func(args string) (string, error) {
		out, err := exec.Command("sh", "-c", "rpm --root "+m.root+" "+args).CombinedOutput()
		return string(out), err
	}
	done := func(args string) string {
		t.Helper()
		out, err := rpm(args)
		if err != nil {
			t.Fatalf("rpm %s: %v\n%s", args, err, out)
		}
		return out
	}
	done("--nodeps -i " + m.path("/packages/*.rpm"))
	stands(t, m, strings.ReplaceAll(done("-ql haven haven-cli"), "\n", " "))
	if out := done("--nodeps -V haven haven-cli"); out != "" {
		t.Error("changed:", out)
	}
	m.write("/etc/haven/haven.yaml", "cluster: mine\n")
	done("--nodeps -U " + m.path("/next/*.rpm"))
	m.run("mv /etc/haven/haven.yaml /etc/haven/kept; havend --version")
	m.write(taken, protected)
	if out, err := rpm("-e haven haven-cli"); err == nil || !strings.Contains(out, "protects VMs on this host: db1") {
		t.Errorf("%v: %s", err, out)
	}
	m.run("havend --version && haven version && rm " + taken)
	done("-e haven haven-cli")
	if out := m.run("find /usr /etc/libvirt -name 'haven*'; cat /etc/haven/kept"); out != "cluster: mine" {
		t.Error("after the removal:", out)
	}
}

// stands looks at the files of the packages.
func stands(t *testing.T, m *machine, files string) {
	t.Helper()
	manualIsInstalled(t, m)
	seen := map[string]bool{}
	for line := range strings.Lines(m.run("stat -c '%n %U:%G %a %F' " + files)) {
		f := strings.SplitN(strings.TrimSpace(line), " ", 4)
		seen[f[0]] = true
		want := "644"
		if f[3] == "directory" || strings.Contains(f[0], "bin/haven") || strings.Contains(f[0], "/hooks/") {
			want = "755"
		}
		if f[1] != "root:root" || f[2] != want && f[3] != "symbolic link" {
			t.Errorf("%s: want %s", strings.TrimSpace(line), want)
		}
	}
	for _, path := range []string{
		"/usr/sbin/havend", "/usr/sbin/haven-helper", "/usr/bin/haven", "/etc/libvirt/hooks/qemu.d/haven", "/etc/haven", "/usr/share/haven/haven.yaml", "/usr/share/haven/prometheus/haven.rules.yml", "/usr/share/haven/grafana/haven.json", "/usr/lib/systemd/system/havend.service",
		"/usr/lib/systemd/system/multi-user.target.wants/haven-gate.service", "/usr/share/snmp/mibs/HAVEN-MIB.txt", "/usr/share/bash-completion/completions/haven",
		"/usr/share/man/man8/havend.8", "/usr/share/man/man5/haven.yaml.5", "/usr/share/man/man1/haven-status.1", "/usr/share/doc/haven/licences/NOTICE",
	} {
		if !seen[path] {
			t.Errorf("%s is in no package", path)
		}
	}
}

const configuration = `
cluster: test
gossip: {key_file: /etc/haven/gossip.key}
api: {ca_file: /etc/haven/ca.pem, cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key}
helper: {cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key, username: haven, password_file: /etc/haven/helper.password}
heartbeat: {stores: [{name: s1, type: dir, path: /srv/beats}]}
fencing: {action: "none"}
hosts: {kvm-01: {address: 127.0.0.1}}
`

// A host's life, under a systemd and beside a libvirtd of its own.
func TestHost(t *testing.T) {
	m := newMachine(t, "kvm-01")
	m.run("mkdir -p /var/log/journal /srv/beats")
	m.boot()
	m.run("dpkg -i /packages/*.deb")
	m.refuses("systemctl is-active havend haven-helper", "inactive\ninactive")
	m.refuses("systemctl is-enabled havend haven-helper", "disabled\ndisabled")
	m.refuses("systemctl start havend", "Assertion failed")

	m.write("/etc/haven/haven.yaml", configuration)
	m.write("/etc/haven/helper.password", "secret\n")
	m.run(`cd /root && haven pki init --cluster test && haven pki host --all --config /etc/haven/haven.yaml && find . &&
		cp ca.pem /etc/haven/ && cp kvm-01.pem /etc/haven/host.pem && cp kvm-01.key /etc/haven/host.key && haven keys generate && haven store init s1`)
	m.run("havend --check && systemctl enable --now haven-helper havend")
	m.comes("haven status && haven members | grep kvm-01")
	sandboxed(t, m)
	watches(m)
	lives(t, m)
	upgraded(t, m)
	booted(t, m)

	m.run("systemctl stop havend")
	m.write(taken, protected)
	m.refuses("dpkg -r haven", "protects VMs on this host")
	m.run("systemctl is-active haven-helper && rm " + taken + " && systemctl start havend && dpkg -r haven")
	m.refuses("systemctl is-active havend haven-helper", "inactive\ninactive")
}

// sandboxed: the units give up what they can, and see mounts come and go as the host does.
func sandboxed(t *testing.T, m *machine) {
	t.Helper()
	for unit, most := range map[string]float64{"haven-helper": 4.3, "haven-gate": 4, "havend": 7} {
		out := m.run("systemd-analyze security --no-pager " + unit + " | tail -n 1")
		level, err := strconv.ParseFloat(regexp.MustCompile(`\d+\.\d`).FindString(out), 64)
		if err != nil || level > most {
			t.Errorf("%s: want at most %v: %s", unit, most, out)
		}
	}
	m.run(`for unit in havend haven-helper; do
		test "$(readlink /proc/$(systemctl show -P MainPID $unit)/ns/mnt)" = "$(readlink /proc/1/ns/mnt)"; done`)
	if out := m.run("systemd-analyze verify havend.service haven-helper.service haven-gate.service 2>&1 | grep haven || :"); out != "" {
		t.Error(out)
	}
}

// watches: in its sandbox the helper asks libvirt, sees processes of others and writes
// its heartbeats.
func watches(m *machine) {
	m.t.Helper()
	m.comes(`haven store dump s1 | grep -E '^kvm-01 +helper .* 0$'`)
	m.run(`systemd-run -q --unit=vm --uid=libvirt-qemu sh -c 'sleep 1000; :' qemu -uuid 00000000-0000-4000-8000-000000000009`)
	m.comes(`haven store dump s1 | grep -E '^kvm-01 +helper .* 1$'`)
	m.run("systemctl stop vm")
}

// lives: a reload reads secrets, a killed agent comes again, and what it left for the
// next one is there.
func lives(t *testing.T, m *machine) {
	t.Helper()
	was := m.run("systemctl show -P MainPID havend haven-helper")
	m.run("echo other >/etc/haven/helper.password; systemctl reload havend haven-helper")
	if now := m.run("systemctl show -P MainPID havend haven-helper"); now != was {
		t.Errorf("a reload restarts: %s, before %s", now, was)
	}
	m.comes("journalctl -u haven-helper | grep 'password_changed=true'")
	m.run("echo left >/run/haven/test; kill -KILL $(systemctl show -P MainPID havend)")
	m.comes("test $(systemctl show -P NRestarts havend) = 1 && systemctl is-active havend && haven status")
	m.run("systemctl stop havend; cat /run/haven/test; systemctl is-active haven-helper; systemctl start havend")
}

// upgraded: what runs is restarted, unless the new version could not start.
func upgraded(t *testing.T, m *machine) {
	t.Helper()
	pids := func() string { return m.run("systemctl show -P MainPID havend haven-helper") }
	was := pids()
	m.run("echo 'nonsense: 1' >>/etc/haven/haven.yaml")
	if out := m.run("dpkg -i /next/*.deb"); !strings.Contains(out, "refuses the configuration") || pids() != was {
		t.Errorf("restarted: %s, before %s: %s", pids(), was, out)
	}
	// Ubuntu runs needrestart in this mode after each upgrade. It must see the old programs, and leave them alone.
	out := m.run("needrestart -r a -l")
	_, deferred, _ := strings.Cut(out, "being deferred")
	if !strings.Contains(deferred, "havend.service") || !strings.Contains(deferred, "haven-helper.service") || pids() != was {
		t.Errorf("after needrestart: %s, before %s: %s", pids(), was, out)
	}
	m.run("sed -i /nonsense/d /etc/haven/haven.yaml; dpkg -i /next/*.deb; systemctl is-active havend haven-helper")
	for i, pid := range strings.Fields(pids()) {
		if pid == strings.Fields(was)[i] {
			t.Errorf("the old version runs on: %s, before %s", pids(), was)
		}
	}
	m.comes("haven status")
}

// booted: at a shutdown the agent ends before anything that ends VMs; at a boot the gate
// is through before anything that starts them.
func booted(t *testing.T, m *machine) {
	t.Helper()
	m.run("systemctl stop havend")
	m.write(taken, protected)
	m.write("/etc/libvirt/qemu/db1.xml", "<domain type='qemu'><name>db1</name><uuid>00000000-0000-4000-8000-000000000001</uuid><memory>1024</memory></domain>")
	m.run("mkdir -p /etc/libvirt/qemu/autostart; ln -sf /etc/libvirt/qemu/db1.xml /etc/libvirt/qemu/autostart/; systemctl start havend libvirtd")
	m.run("systemctl stop havend") // It may have forgotten the VM, which no cluster protects.
	m.write(taken, protected)
	m.run("systemctl start havend && systemd-run -q --unit=vm -p Before=virt-guest-shutdown.target sleep 1000") // as libvirt has it
	m.powerOff()
	for _, later := range []string{"Stopping vm.service", "Stopping libvirt-guests.service", "Stopping libvirtd.service"} {
		order(t, m, "Stopped havend.service", later)
	}

	m.boot()
	m.run("test ! -e /etc/libvirt/qemu/autostart/db1.xml && journalctl -b -u haven-gate | grep 'db1 is protected'")
	m.comes("systemctl is-active havend haven-helper && haven status")
	order(t, m, "Finished haven-gate.service", "Starting libvirtd.service", "Starting havend.service")
}

// order holds the last messages of the service manager that begin so against the order
// in which they must have come.
func order(t *testing.T, m *machine, want ...string) {
	t.Helper()
	out, err := exec.Command("journalctl", "--directory="+m.path("/var/log/journal"), "-o", "json", "--output-fields=MESSAGE", "_PID=1").Output()
	if err != nil {
		t.Fatal(err)
	}
	at := map[string]int{}
	for i, line := range slices.Collect(strings.Lines(string(out))) {
		var entry struct {
			Message any `json:"MESSAGE"`
		}
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			t.Fatal(err)
		}
		for _, begin := range want {
			if strings.HasPrefix(fmt.Sprint(entry.Message), begin) {
				at[begin] = i + 1
			}
		}
	}
	if !slices.IsSortedFunc(want, func(a, b string) int { return at[a] - at[b] }) || at[want[0]] == 0 {
		t.Errorf("want %q, one after the other: %v", want, at)
	}
}

// The manual pages are what man and mandoc take, and name each verb.
func TestManual(t *testing.T) {
	if *debian == "" {
		t.Skip("make packagetest runs this")
	}
	pages, err := filepath.Glob("../../../build/man/*")
	if err != nil || len(pages) < 40 {
		t.Fatal(len(pages), err)
	}
	if out, err := exec.Command("mandoc", append([]string{"-T", "lint", "-W", "warning"}, pages...)...).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	man := exec.Command("man", "--warnings", "--local-file", "-Tutf8", "../../../build/man/haven.1", "../../../build/man/havend.8", "../../../build/man/haven.yaml.5")
	var warnings strings.Builder
	man.Stderr = &warnings
	if text, err := man.Output(); err != nil || warnings.Len() > 0 || len(text) == 0 {
		t.Errorf("%v: %s", err, warnings.String())
	}
}
