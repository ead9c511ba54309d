//go:build lab

package packages

import (
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/test/lab/labfs"
)

// qemuExceptions is appended to the distribution's qemu.conf.
const qemuExceptions = `
# AppArmor profiles belong to the kernel, which all machines share: a VM that stops on one
# would unload the profile of its copy on another. This leaves dynamic ownership on.
security_driver = "none"
# The machine sees only a nested cgroup v2, which has no controllers if the real host uses v1.
cgroup_controllers = [ ]
`

const bmcPassword = "first-secret"

// The pages whose commands the tests run, relative to docs/.
const (
	tutorialPage = "guide/tutorial.md"
	twoHostsPage = "guide/two-hosts.md"
	hostsPage    = "guide/hosts.md"
	installPage  = "reference/install.md"
)

// site has what the tutorial asks for: hosts kvm-01 and so on with BMCs, a network and
// shared storage. All of it is in the test's own network namespace.
type site struct {
	t       *testing.T
	storage string // has a directory for each export
	hosts   map[string]*machine
	bmcs    map[string]*ipmitest.BMC
	// token is the last one that a command printed.
	token string
	// tutorialCommands are the lines of the tutorial that follow has run.
	tutorialCommands []string
	// power keeps a BMC from cutting the power of a host that runFirmware is booting.
	power sync.Mutex
	// converged sites have a storage network for Ceph instead of /mnt/nfs1 and /mnt/haven.
	converged bool
}

func newSite(t *testing.T, hosts int) *site {
	t.Helper()
	s := newEmptySite(t)
	for n := 1; n <= hosts; n++ {
		s.addHost(n)
	}
	return s
}

func newEmptySite(t *testing.T) *site {
	t.Helper()
	if *debian == "" {
		t.Skip("make installtest runs this")
	}
	s := &site{t: t, storage: t.TempDir(), hosts: map[string]*machine{}, bmcs: map[string]*ipmitest.BMC{}}
	mustRun(t, "sh", "-ec", "ip link add lan address 02:00:00:00:00:01 type bridge; ip addr add 10.0.0.1/24 dev lan; ip link set lan up")
	t.Cleanup(func() { mustRun(t, "ip", "link", "del", "lan") })
	return s
}

// names returns the hosts' names in order.
func (s *site) names() []string { return slices.Sorted(maps.Keys(s.hosts)) }

// addHost boots a machine and installs the packages.
func (s *site) addHost(n int) {
	s.t.Helper()
	m := s.addBareHost(n)
	for _, b := range blocks(s.t, tutorialPage, "Install the packages") {
		m.run("cd /packages; " + b.text)
	}
}

// addBareHost boots a machine without Haven.
func (s *site) addBareHost(n int) *machine {
	t, name := s.t, fmt.Sprintf("kvm-%02d", n)
	t.Helper()
	m := newMachine(t, name)
	if s.converged {
		m.addWatchdog()
	} else {
		s.mountStorage(m, "/mnt/nfs1")
		s.mountStorage(m, "/mnt/haven")
	}
	m.run("cat >>/etc/libvirt/qemu.conf <<'EOF'" + qemuExceptions + "EOF")
	m.run(fmt.Sprintf("echo 10.0.0.1%d %s >>/etc/hosts", n, name)) // libvirt looks its name up during a migration.
	// libvirt refuses to migrate between hosts with the same UUID.
	m.run(fmt.Sprintf(`echo 'host_uuid = "5a17c39e-4108-4db2-866f-20e4731cd9%02d"' >>/etc/libvirt/libvirtd.conf`, n))
	m.write("/root/bmc.password", bmcPassword+"\n")
	s.hosts[name] = m
	s.powerOn(name)
	address := fmt.Sprintf("10.1.0.1%d", n)
	mustRun(t, "ip", "addr", "add", address+"/32", "dev", "lan")
	bmc, err := ipmitest.Start(address+":623", ipmitest.Config{
		Accounts: []ipmitest.Account{{Name: "haven", Password: bmcPassword, Privilege: ipmitest.Operator}},
		GUID:     [16]byte{0x5a, 0x17, 0xc3, 0x9e, 0x41, 0x08, 0x4d, 0xb2, 0x86, 0x6f, 0x20, 0xe4, 0x73, 0x1c, 0xd9, byte(n)},
		OnPower: func(on bool) error {
			s.power.Lock()
			defer s.power.Unlock()
			return m.switchPower(on && !m.chassis.unplugged)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bmc.Close() }) // The test is over.
	s.bmcs[name] = bmc
	return m
}

// storageServer is the argument with which the test program serves one machine's mount.
const storageServer = "serve-storage"

func TestMain(m *testing.M) {
	if len(os.Args) == 5 && os.Args[1] == storageServer {
		log.Fatal(labfs.Serve(labfs.Options{Export: os.Args[2], Mount: os.Args[3], Control: os.Args[4], Locks: true}))
	}
	if len(os.Args) == 4 && os.Args[1] == hostsClient {
		if err := sendCommand(os.Args[2], os.Args[3]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// mountStorage uses the lab's file system: Haven does not take a local one for shared.
func (s *site) mountStorage(m *machine, point string) {
	s.t.Helper()
	export, at := filepath.Join(s.storage, filepath.Base(point)), m.path(point)
	mustRun(s.t, "mkdir", "-p", export, at)
	server := exec.Command(os.Args[0], storageServer, export, at, filepath.Join(s.t.TempDir(), "control"))
	server.Stderr, server.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = server.Process.Kill() // It has ended already if it could not mount.
		_ = server.Wait()
		mustRun(s.t, "umount", "--lazy", at)
	})
	m.comes("test $(stat -c %d " + point + ") != $(stat -c %d /mnt)")
}

// parkedStorage holds a machine's shared storage while /mnt/nfs1 is to be empty.
const parkedStorage = "/media"

// powerOn boots a machine and gives it its addresses. It does not wait for a host with Ceph, whose
// services need the network.
func (s *site) powerOn(name string) {
	s.t.Helper()
	m, n := s.hosts[name], name[len(name)-1:]
	m.chassis.hung = false
	if m.chassis.noMount { // The machine keeps the mounts with which it boots.
		mustRun(s.t, "mount", "--move", m.path("/mnt/nfs1"), m.path(parkedStorage))
		defer mustRun(s.t, "mount", "--move", m.path(parkedStorage), m.path("/mnt/nfs1"))
	}
	if s.converged {
		m.startSystemd()
		m.connectStorage(n)
	} else {
		m.boot()
	}
	port := m.port()
	mustRun(s.t, "ip", "link", "add", port, "master", "lan", "type", "veth", "peer", "name", "eth0", "address", "02:00:00:00:00:1"+n, "netns", fmt.Sprint(m.pid))
	mustRun(s.t, "ip", "link", "set", port, "up")
	mustRun(s.t, "nsenter", "-t", fmt.Sprint(m.pid), "-n", "sh", "-ec", "ip addr add 10.0.0.1"+n+"/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.0.1")
}

// hang stops all of a machine's processes and its network, as a kernel hang does.
func (s *site) hang(name string) {
	s.t.Helper()
	m := s.hosts[name]
	m.chassis.hung = true
	groups, err := filepath.Glob(fmt.Sprintf("/sys/fs/cgroup/*/haven-packages-%d/cgroup.freeze", m.host.Process.Pid))
	groups = append(groups, fmt.Sprintf("/sys/fs/cgroup/haven-packages-%d/cgroup.freeze", m.host.Process.Pid))
	if err == nil {
		err = errors.Join(m.disconnect(), os.WriteFile(groups[0], []byte("1"), 0o644))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// block is a fenced code block of a page.
type block struct{ kind, where, text string }

// blocks returns those of one section.
func blocks(t *testing.T, page, section string) []block {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(content), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	var all []block
	for _, m := range regexp.MustCompile("(?ms)^```(\\w+)(?: (\\S+))?\n(.*?)^```$").FindAllStringSubmatch(text, -1) {
		all = append(all, block{m[1], m[2], m[3]})
	}
	if len(all) == 0 {
		t.Fatalf("%s has no commands in a section %q", page, section)
	}
	return all
}

// prompt matches a host's name and a command, which may continue after a backslash.
var prompt = regexp.MustCompile(`(?m)^(kvm-\d+)# ((?:.*\\\n)*.*)`)

// crashCommand panics a real host. These machines share a kernel, so follow hangs one instead.
const crashCommand = "echo c >/proc/sysrq-trigger"

// follow types the commands of a section on the hosts' terminals, and returns their output.
// answers are typed after the first one. Lines without a prompt are sample output.
func (s *site) follow(page, section string, answers ...string) (outputs []string) {
	s.t.Helper()
	for _, b := range blocks(s.t, page, section) {
		for _, m := range prompt.FindAllStringSubmatch(b.text, -1) {
			name, command, out := m[1], m[2], ""
			if command == crashCommand {
				s.hang(name)
			} else {
				out = s.typeOn(name, command, answers...)
			}
			outputs, answers = append(outputs, out), nil
			if page == tutorialPage {
				s.tutorialCommands = append(s.tutorialCommands, m[0])
			}
		}
	}
	if len(outputs) == 0 {
		s.t.Fatalf("%s has no prompt in the section %q", page, section)
	}
	return outputs
}

// typeOn runs a command on a terminal, with the last token in the place of TOKEN.
func (s *site) typeOn(name, command string, answers ...string) string {
	s.t.Helper()
	m := s.hosts[name]
	if strings.HasPrefix(command, "haven init") && !s.converged {
		answers = append(slices.Clone(answers), "") // Enter accepts the storage lease.
		// These hosts have no watchdog, and may be unable to hold a lease.
		command = strings.Replace(command, "haven init", "haven init --set fencing.pulled_plug=operator", 1)
	}
	m.write("/root/answers", strings.Join(append(answers, ""), "\n"))
	quoted := strings.NewReplacer("TOKEN", s.token, "'", `'\''`).Replace(command)
	out := m.run("script -qec '" + quoted + "' /dev/null </root/answers")
	s.t.Logf("%s# %s\n%.3000s", name, command, out)
	if found := regexp.MustCompile(`haven join (havenjoin\S+)`).FindStringSubmatch(out); found != nil {
		s.token = found[1]
	}
	return out
}

// processes names the runs of the services on some hosts. An agent that executes itself again
// keeps its process ID, but makes a new socket.
func (s *site) processes(names ...string) (all string) {
	s.t.Helper()
	for _, name := range names {
		all += s.hosts[name].run("systemctl show -p InvocationID -p MainPID havend haven-helper; find /run/haven -type s -printf '%C@'") + "\n"
	}
	return all
}
