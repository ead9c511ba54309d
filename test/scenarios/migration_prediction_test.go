//go:build lab

package scenarios

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

const (
	refusingHook = "/etc/libvirt/hooks/qemu.d/refuse"
	takenPort    = "5991" // on the target
	ownEmulator  = "/var/lib/libvirt/qemu-system-x86_64"
	usualQEMU    = "#!/bin/sh\nexec /usr/bin/qemu-system-x86_64 \"$@\"\n"
	// olderQEMU neither reports AES to libvirt nor gives it to a guest.
	olderQEMU = `#!/bin/sh
for arg; do
	shift
	[ "$last" != -cpu ] || arg=$arg,aes=off
	last=$arg
	set -- "$@" "$arg"
done
exec /usr/bin/qemu-system-x86_64 -global max-x86_64-cpu.aes=off "$@"
`
)

// migrationTrial has a VM of each kind on one host.
type migrationTrial struct {
	*site
	from, to *lab.Host
	fuseDir  string
	guests   map[string]*lab.Guest
}

// TestMigrationPredictions compares Haven's answer for each kind of VM with what happens. Haven must
// migrate what it promises, and virsh must fail with what Haven refuses.
func TestMigrationPredictions(t *testing.T) {
	m := migrationTrial{
		fuseDir: mountAsCephFUSE(t), guests: map[string]*lab.Guest{},
		site: newSite(t, options{level: "info"}),
	}
	m.from, m.to = m.lab.Host(1), m.lab.Host(2)
	for _, h := range m.lab.Hosts() {
		m.ok(os.WriteFile(h.Path(ownEmulator), []byte(usualQEMU), 0o755))
	}
	m.ok(os.WriteFile(m.to.Path(ownEmulator), []byte(olderQEMU), 0o755))
	m.installRefusingHook(m.lab.Host(3))
	taken, err := m.to.Netns().Listen("tcp", "127.0.0.1:"+takenPort)
	m.ok(err)
	defer func() { _ = taken.Close() }()

	kinds := slices.Concat(cpuKinds(), deviceKinds(), storageKinds())
	for _, k := range kinds {
		m.run("start/"+k.name, func(m migrationTrial) { m.start(k) })
	}
	m.whole()
	for _, k := range kinds {
		if m.guests[k.name] != nil {
			m.run("compare/"+k.name, func(m migrationTrial) { m.compare(k) })
		}
	}
	m.run("choose/host-model-older", func(m migrationTrial) {
		m.havenOK(m.from, "vm", "migrate", "host-model-older")
		m.arrives("host-model-older", m.lab.Host(3))
	})
	m.run("remember/plain", migrationTrial.remembersRefusal)
}

func (m migrationTrial) run(name string, step func(migrationTrial)) {
	m.t.(*testing.T).Run(name, func(t *testing.T) {
		s := *m.site
		s.t, m.site = t, &s
		step(m)
	})
}

// mountAsCephFUSE returns a directory that the hosts of a later lab share, with the type of ceph-fuse.
func mountAsCephFUSE(t *testing.T) string {
	s, export := site{t: t}, t.TempDir()
	s.ok(os.Chmod(export, 0o755))
	root, err := fs.NewLoopbackRoot(export)
	s.ok(err)
	dir, err := os.MkdirTemp("", "haven-fuse-")
	s.ok(err)
	server, err := fs.Mount(dir, root, &fs.Options{Name: "ceph-fuse", DirectMountStrict: true, AllowOther: true})
	s.ok(err)
	t.Cleanup(func() {
		s.ok(server.Unmount())
		s.ok(os.Remove(dir))
	})
	return dir
}

func (m migrationTrial) fill(k vmKind, text string) string {
	return strings.NewReplacer("{vm}", k.name, "{source}", m.from.Address, "{own}", "/var/lib/libvirt", "{fuse}", m.fuseDir).Replace(text)
}

func (m migrationTrial) shell(h *lab.Host, script string) {
	m.t.Helper()
	if script != "" {
		_, err := h.Exec(m.t.Context(), "sh", "-ec", script)
		m.ok(err)
	}
}

// start runs a VM whose guest halts at once.
func (m migrationTrial) start(k vmKind) {
	g, err := m.lab.NewGuest(lab.GuestConfig{Name: k.name, MemoryMiB: 16, Devices: m.fill(k, k.devices)})
	m.ok(err)
	disk := make([]byte, 1<<20)
	copy(disk, "\xfa\xf4") // cli, hlt
	copy(disk[510:], "\x55\xaa")
	m.ok(os.WriteFile(g.Image(), disk, 0o600))
	xml := strings.Replace(g.XML, "<devices>", k.top+"<devices>", 1)
	if k.olderCPU {
		xml = regexp.MustCompile(`<emulator>[^<]*`).ReplaceAllString(xml, "<emulator>"+ownEmulator)
	}
	m.ok(os.WriteFile(m.from.Path("/run/guest.xml"), []byte(xml), 0o600))
	m.shell(m.to, m.fill(k, k.both))
	for _, script := range []string{k.both, k.before, "virsh 'define /run/guest.xml; start {vm}'", k.after} {
		m.shell(m.from, m.fill(k, script))
	}
	m.shell(m.to, m.fill(k, k.target))
	m.guests[k.name] = g
}

// predict returns Haven's answer for a VM and a target.
func (m migrationTrial) predict(name string, to *lab.Host) client.MigrationTargets {
	m.vm(time.Minute, m.guests[name], "checked for a failover", func(v client.VM) bool {
		return v.State == haven.VMRunning && v.Failover != "" && v.Failover != client.FailoverUnchecked
	})
	var all []client.VM
	begun := time.Now()
	m.ok(m.api.Get(m.t.Context(), haven.HostID(to.Name), "/v1/vms?check="+name, &all))
	for _, v := range all {
		for _, answer := range v.MigrationTargets {
			if slices.Contains(answer.Hosts, haven.HostID(to.Name)) {
				m.t.Logf("predicted in %s: %s %s", time.Since(begun).Round(time.Millisecond), answer.Possible, answer.Detail)
				return answer
			}
		}
	}
	m.t.Fatal("the VM was not checked")
	return client.MigrationTargets{}
}

func (m migrationTrial) compare(k vmKind) {
	state := func() string {
		out := m.virsh(m.from, m.fill(k, "dumpxml {vm}; domjobinfo {vm}; dominfo {vm}")) // dominfo lists taints.
		return regexp.MustCompile(`CPU time.*`).ReplaceAllString(out, "")
	}
	before := state()
	answer := m.predict(k.name, m.to)
	if after := state(); after != before {
		m.t.Errorf("the check changed the VM from\n%s\nto\n%s", before, after)
	}
	switch {
	case answer.Possible == haven.Yes && (k.obstacle == "" || k.mayMigrate):
	case answer.Possible != haven.No || k.obstacle == "" || !strings.Contains(answer.Detail, m.fill(k, k.obstacle)):
		m.t.Fatalf("want the obstacle %q", k.obstacle)
	default:
		m.confirmObstacle(k)
		eject := regexp.MustCompile(`virsh change-media [^)]*`).FindString(answer.Detail)
		if eject == "" {
			return
		}
		m.shell(m.from, eject)
	}
	m.havenOK(m.from, "vm", "migrate", k.name, m.to.Name)
	m.arrives(k.name, m.to)
}

// confirmObstacle checks that Haven refuses the migration, and tries it with virsh.
func (m migrationTrial) confirmObstacle(k vmKind) {
	if _, code := m.haven(m.from, "vm", "migrate", k.name, m.to.Name); code == 0 {
		m.t.Fatal("Haven accepted the migration")
	}
	for snapshot := range strings.FieldsSeq(m.virsh(m.from, "snapshot-list", k.name, "--name")) { // as Haven would
		m.virsh(m.from, "snapshot-delete", k.name, snapshot, "--metadata")
	}
	const socket = "qemu+unix:///system?socket="
	out, err := exec.CommandContext(m.t.Context(), "virsh", "-c", socket+m.from.LibvirtSocket(),
		"migrate", "--live", "--persistent", k.name, socket+m.to.LibvirtSocket(), "tcp://"+m.to.Address).CombinedOutput()
	m.t.Logf("virsh migrate: %s", out)
	if (err == nil) != k.harmful {
		m.t.Fatalf("virsh migrate ended with %v", err)
	}
}

// arrives waits for the end of a VM's migration, which must succeed at the first attempt.
func (m migrationTrial) arrives(name string, on *lab.Host) {
	v := m.vm(time.Minute, m.guests[name], "at the end of its migration", func(v client.VM) bool {
		return !v.ToMove && v.Migration != nil && v.Migration.Result != ""
	})
	if string(v.Owner) != on.Name || v.Migration.Tries != 1 || m.virsh(on, "domstate", name) != "running" {
		m.t.Fatalf("it is on %s after %+v", v.Owner, v.Migration)
	}
}

func (m migrationTrial) installRefusingHook(to *lab.Host) {
	m.shell(to, "mkdir -p /etc/libvirt/hooks/qemu.d")
	m.ok(os.WriteFile(to.Path(refusingHook), []byte("#!/bin/sh\n[ $1/$2 != plain/prepare ] || { echo no licence >&2; exit 1; }\n"), 0o755))
	m.ok(to.Signal(m.t.Context(), "libvirtd", syscall.SIGHUP))
}

// remembersRefusal has a site's own hook refuse a VM, which no check can foresee.
func (m migrationTrial) remembersRefusal() {
	to := m.lab.Host(3)
	if _, code := m.haven(m.from, "vm", "migrate", "plain", to.Name, "--wait"); code == 0 {
		m.t.Fatal("the hook did not refuse the VM")
	}
	if answer := m.predict("plain", to); answer.Possible != haven.No || !strings.Contains(answer.Detail, "no licence") {
		m.t.Error("the refusal was forgotten")
	}
	m.ok(os.Remove(to.Path(refusingHook)))
	m.havenOK(m.from, "vm", "migrate", "plain", to.Name, "--wait")
}
