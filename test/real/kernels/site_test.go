//go:build kernels

package kernels

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// site is two emulated servers with different kernels, a witness and two NFS servers, set up as
// "haven init" recommends for a pulled plug. It has no BMC. One VM on each NFS server runs on the victim.
//
// The test's shell and the guests' bridge use the BMC network. Haven does not know that network,
// and no case cuts it, so the test sees each frame that leaves a guest's tap.
type site struct {
	*cluster
	dir      string
	ganesha  *ganesha
	wire     *wire
	victim   *machine
	survivor *machine
	vms      []*sender
	guests   int           // VMs created so far
	term     time.Duration // of the leases

	stopWitness func()
}

// linuxMount is the line of fstab for Linux nfsd. boot.sh has the one for Ganesha.
const linuxMount = "10.79.0.5:/srv/nosquash /mnt/nosquash nfs vers=4.2,retry=15 0 0"

// chosenTimers returns the settings that the variable TIMERS selects. With the default timers, the emulated hosts
// need more CPU than two cores of 2 GHz have.
func chosenTimers(t *testing.T) string {
	switch name := os.Getenv("TIMERS"); name {
	case "", "default":
	case "slow":
		return packagedTimers + " heartbeat.interval=4s heartbeat.io_timeout=8s heartbeat.stale_after=20s detection.silence=30s"
	default:
		t.Fatalf("TIMERS must be default or slow, not %q", name)
	}
	return ""
}

func newSite(t *testing.T) *site {
	timers := chosenTimers(t)
	dir := t.TempDir()
	host := func(number int, kernel string) *machine {
		return &machine{
			name: fmt.Sprint("h", number), number: 10 + number, dir: dir, kernel: kernel,
			packaged: true, board: &board{driver: driverTCO, physical: true},
		}
	}
	s := &site{dir: dir, cluster: &cluster{
		witness: &machine{name: "witness", number: 13, dir: dir},
		server:  &machine{name: "nfs", number: 5, dir: dir, packaged: true},
		hosts:   []*machine{host(1, "6.1"), host(2, "6.12")},
	}}
	s.writeShare(t)
	all := append([]*machine{s.server}, s.hosts...)
	makeNetworks(t, all)
	s.wire = watchWire(t)
	s.ganesha = newGanesha(t, dir+"/export", "")
	for _, m := range all {
		m.create(t)
	}
	t.Cleanup(func() { s.showJournals(t) })
	for _, m := range all {
		m.awaitBoot(t)
		t.Log(m.name, "runs Linux", m.run(t, "uname -v"))
	}
	// libvirt's first probe of KVM is slow, so it comes before Haven runs.
	runOnAll(t, s.hosts, fmt.Sprintf(`mkdir /mnt/nosquash; echo '%s' >>/etc/fstab; mount -a
		dpkg -i /lab/*.deb; systemctl start %s; virsh domcapabilities --virttype kvm >/dev/null`, linuxMount, s.hosts[0].board.driverUnit()))
	s.initOn(t, s.hosts[0], "--store /mnt/v4 --lease --watchdog=patient", timers)
	s.hosts[0].addHost(t, s.hosts[1], "")
	s.hosts[0].run(t, "haven store add /mnt/nosquash") // A lease needs a store on each NFS server.
	s.addWitness(t)
	runOnAll(t, s.hosts, "sync")
	return s
}

func (s *site) writeShare(t *testing.T) {
	share := s.dir + "/share"
	local(t, s.dir, "install", "-d", share, "export")
	local(t, ".", "cp", "-r", "boot.sh", "leasestate.sh", "../../../build/newer", share)
	copyPackages(t, share)
	assembleSender(t, share+"/sender.bin")
	must.NoError(t, os.WriteFile(share+"/guest-bridge", nil, 0o644))
	must.NoError(t, os.WriteFile(share+"/hosts", []byte("127.0.0.1 localhost\n10.79.0.1 nfs\n10.77.0.11 h1\n10.77.0.12 h2\n"), 0o644))
}

func (s *site) addWitness(t *testing.T) {
	w := s.witness
	token := regexp.MustCompile(`havenjoin\S+`).FindString(s.hosts[0].run(t, "haven host add %s --witness", w.name))
	local(t, ".", "install", "-D", "-t", w.file("/bin"), "../../../bin/haven", "../../../bin/havend") // those of the packages
	agent := exec.Command("./witness.sh", w.file(""), w.name, w.address())
	agent.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS, Unshareflags: syscall.CLONE_NEWNS,
		Setsid: true, Pdeathsig: syscall.SIGKILL,
	}
	stdin, err := agent.StdinPipe()
	must.NoError(t, err)
	startLogged(t, agent, w.file(".log"))
	s.stopWitness = func() { killAndWait(agent) }
	t.Cleanup(s.stopWitness)
	ip(t, "link add %s-mgmt up master mgmt type veth peer name eth0 netns %d", w.name, agent.Process.Pid)
	_, err = fmt.Fprintln(stdin, token)
	must.NoError(t, err)
}

// begin prepares a case: all hosts are healthy and have a lease, and the VMs run on the host with that kernel.
// It keeps the VMs of the previous case if they are there.
func (s *site) begin(t *testing.T, kernel string, victimIsMaster bool) {
	t.Helper()
	s.awaitVoters(t)
	if victim := s.hosts[slices.IndexFunc(s.hosts, func(h *machine) bool { return h.kernel == kernel })]; victim != s.victim {
		s.victim, s.survivor = victim, s.others(victim)[0]
		s.makeMaster(t, s.survivor) // One emulated CPU is hardly enough for a master and two starts.
		s.replaceVMs(t)
	}
	master := s.survivor
	if victimIsMaster {
		master = s.victim
	}
	s.makeMaster(t, master)
	s.awaitWrites(t)
	s.awaitLease(t, s.victim)
	s.victim.run(t, "haven fence cap reset --reason test; sync") // Each revocation counts against the power-off limit.
}

func (s *site) awaitVoters(t *testing.T) {
	t.Helper()
	await(t, s.cluster, "three healthy voters", func(hosts []client.Host) bool {
		return len(hosts) == 3 && !slices.ContainsFunc(hosts, func(h client.Host) bool {
			return h.Verdict != haven.VerdictHealthy || !h.Connected || h.Vote == ""
		})
	}, "hosts")
	await(t, s.cluster, "no incidents", func(status client.Status) bool { return !status.Stale && status.Incidents == 0 }, "status")
}

func (s *site) makeMaster(t *testing.T, h *machine) {
	t.Helper()
	status := await(t, s.cluster, "a master", func(status client.Status) bool { return !status.Stale && status.Master != "" }, "status")
	if string(status.Master) != h.name {
		h.run(t, "haven raft transfer %s", h.name)
	}
}

// replaceVMs starts a new VM for each NFS server on the victim.
func (s *site) replaceVMs(t *testing.T) {
	t.Helper()
	for _, vm := range s.vms {
		vm.remove()
	}
	onGanesha, onLinux := s.newSender("ganesha", "v4"), s.newSender("linux", noSquash)
	onGanesha.readImage = readLocalImage(s.ganesha.export + "/" + onGanesha.name)
	onLinux.readImage = readImageOn(s.server, "/srv/"+onLinux.disk)
	s.vms = []*sender{onGanesha, onLinux}
	for _, vm := range s.vms {
		vm.start(t, s.victim)
	}
	s.awaitVMsOn(t, s.victim)
}

// startLocalVM starts an unprotected VM on the victim's own disk.
func (s *site) startLocalVM(t *testing.T) *sender {
	t.Helper()
	vm := s.newSender("local", "local")
	vm.readImage = readImageOn(s.victim, "/mnt/"+vm.disk)
	s.victim.run(t, "mkdir -p /mnt/local")
	vm.start(t, s.victim)
	vm.await(t, "known", func(client.VM) bool { return true })
	s.victim.run(t, "haven vm unprotect %s --reason test", vm.name)
	vm.awaitWrite(t, time.Now())
	s.awaitLease(t, s.victim)
	return vm
}

func (s *site) awaitVMsOn(t *testing.T, h *machine) {
	t.Helper()
	for _, vm := range s.vms {
		vm.await(t, "protected on "+h.name, func(vm client.VM) bool { return vm.Protected && string(vm.Owner) == h.name })
	}
}

// awaitWrites waits for a new write of each VM, and checks that none was restarted or had an I/O error.
func (s *site) awaitWrites(t *testing.T) {
	t.Helper()
	now := time.Now()
	for _, vm := range s.vms {
		vm.awaitWrite(t, now)
	}
}

func (m *machine) bootID(t *testing.T) haven.BootID {
	t.Helper()
	return haven.BootID(m.run(t, "echo $(</proc/sys/kernel/random/boot_id)"))
}

// awaitLease waits until the host's present boot has a lease.
func (s *site) awaitLease(t *testing.T, h *machine) {
	t.Helper()
	boot := h.bootID(t)
	hasLease := func(v client.Host) bool {
		return v.Boot == boot && v.Lease != nil && *v.Lease == client.HostLease{Held: true, Term: v.Lease.Term}
	}
	hosts := await(t, s.cluster, "a lease of "+h.name, func(hosts []client.Host) bool {
		return slices.ContainsFunc(hosts, hasLease)
	}, "hosts")
	s.term = hosts[slices.IndexFunc(hosts, hasLease)].Lease.Term.Duration()
}

// askSurvivor is the cluster as seen through the witness and the survivor. A question to a host that is cut off would take long to fail.
func (s *site) askSurvivor() *cluster {
	return &cluster{witness: s.witness, etc: s.etc, token: s.token, hosts: []*machine{s.survivor}}
}

// showJournals logs the state of the leases and the agents' last messages if the test has failed.
func (s *site) showJournals(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, h := range s.hosts {
		if h.isOn() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // t.Context has ended by now.
			out, _, _ := h.exec(ctx, "bash /lab/leasestate.sh; journalctl -u havend -u haven-helper -o cat -n 80")
			cancel()
			t.Logf("log of %s:\n%s", h.name, out)
		}
	}
	t.Logf("log of the witness:\n%s", strings.TrimSpace(string(tail(s.witness.file(".log"), 4000))))
}
