//go:build kernels

package kernels

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/guestos"
)

// rackTimers leave room for emulation, but find a failure before any watchdog's deadline.
// Slower detection would hide a proof that comes too early.
const rackTimers = packagedTimers + ` fencing.watchdog.keep_open=true fencing.watchdog.timeout=15s fencing.watchdog.silence=15s`

// rack is two emulated servers that were set up with the packages, "haven init" and "haven join".
// They have no fence device, so only the watchdog can prove one dead.
type rack struct {
	*cluster
	survivor *machine // the master; it has no watchdog
	victim   *machine
	export   string // the hosts' /mnt/v4, seen from outside
	vm       *guest
	boots    uint32 // how often vm should have booted
	guests   int    // VMs created so far
}

func newRack(t *testing.T) *rack {
	dir := t.TempDir()
	r := &rack{
		survivor: &machine{name: "h1", number: 11, dir: dir, packaged: true, board: &board{}},
		victim:   &machine{name: "h2", number: 12, dir: dir, packaged: true, board: &board{driver: driverTCO}},
		export:   dir + "/export",
	}
	r.cluster = &cluster{hosts: []*machine{r.survivor, r.victim}}
	local(t, dir, "install", "-d", "share", r.export)
	local(t, ".", "cp", "boot.sh", dir+"/share")
	copyPackages(t, dir+"/share")
	must.NoError(t, os.WriteFile(dir+"/share/hosts", []byte("127.0.0.1 localhost\n10.79.0.1 nfs\n10.77.0.11 h1\n10.77.0.12 h2\n"), 0o644))
	must.NoError(t, os.WriteFile(dir+"/share/guest.bin", guestos.Slow, 0o644))
	makeNetworks(t, r.hosts)
	// The lease ends before any watchdog's deadline, so that no image lock hides a second writer.
	newGanesha(t, r.export, "Graceless = true; Lease_Lifetime = 30;")
	for _, h := range r.hosts {
		h.create(t)
	}
	for _, h := range r.hosts {
		h.awaitBoot(t)
	}
	t.Log("kernel", r.victim.run(t, "uname -v"))
	// libvirt's first probe of KVM is slow, so it comes before Haven runs.
	runOnAll(t, r.hosts, "mountpoint /mnt/v4; dpkg -i /lab/*.deb; virsh domcapabilities --virttype kvm >/dev/null")
	r.initOn(t, r.survivor, "--store /mnt/v4 --bmc none --lease=false --watchdog=false", rackTimers)
	r.victim.run(t, "systemctl start %s", r.victim.board.driverUnit())
	r.survivor.addHost(t, r.victim, "--bmc none --set fencing.watchdog.device=auto")
	return r
}

// begin prepares a scenario: the victim has the given board, is armed and runs the VM.
// It keeps the boot and the VM of the previous scenario if it can.
func (r *rack) begin(t *testing.T, b board) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			r.showLogs(t)
			console, _ := os.ReadFile(r.victim.file(".console"))
			t.Logf("console of %s:\n%s", r.victim.name, console)
			must.NoError(t, r.victim.switchPower(false))
		}
	})
	if !r.victim.isOn() || *r.victim.board != b {
		if r.vm != nil {
			r.vm.remove()
			r.vm = nil
		}
		must.NoError(t, r.victim.switchPower(false))
		r.victim.board = &b
		r.bootVictim(t)
	}
	r.awaitArmed(t)
	if r.vm == nil {
		r.startVM(t)
	}
	await(t, r.cluster, "the store's vote", func(raft client.Raft) bool {
		return raft.Store != nil && *raft.Store == client.StoreVote{Store: "v4"}
	}, "raft", "peers")
	// An election would delay the proof, and so weaken the test.
	if master, _ := r.roles(t); master != r.survivor {
		r.victim.run(t, "haven raft transfer %s", r.survivor.name)
	}
	r.victim.run(t, "sync")
}

func (r *rack) bootVictim(t *testing.T) {
	t.Helper()
	must.NoError(t, os.Truncate(r.victim.file(".console"), 0)) // awaitReset must see only this boot.
	r.victim.setCables(t, "up", networks()...)
	r.victim.ensureOn(t)
}

// awaitArmed returns the master's view of the victim once its present boot has declared a deadline.
func (r *rack) awaitArmed(t *testing.T) client.Host {
	t.Helper()
	boot := r.victim.run(t, "cat /proc/sys/kernel/random/boot_id")
	return r.awaitVictim(t, "healthy and armed", func(h client.Host) bool {
		return string(h.Boot) == boot && h.Verdict == haven.VerdictHealthy && h.Connected && h.Incident == "" &&
			h.Watchdog != nil && h.Watchdog.State == "armed" && !h.Watchdog.Stopped && h.WatchdogStandby == ""
	})
}

func (r *rack) awaitVictim(t *testing.T, what string, wanted func(client.Host) bool) client.Host {
	t.Helper()
	is := func(h client.Host) bool { return string(h.Host) == r.victim.name && wanted(h) }
	hosts := await(t, r.cluster, r.victim.name+" to be "+what, func(all []client.Host) bool { return slices.ContainsFunc(all, is) }, "hosts")
	return hosts[slices.IndexFunc(hosts, is)]
}

// startVM starts a KVM guest with the host's own CPU on the victim.
func (r *rack) startVM(t *testing.T) {
	t.Helper()
	r.guests++
	name := fmt.Sprint("vm", r.guests)
	r.vm, r.boots = &guest{c: r.cluster, name: name, disk: "v4/" + name + ".img"}, 1
	xml := strings.Replace(domainXML, `<domain type="qemu">`, `<domain type="kvm"><cpu mode="host-passthrough"/>`, 1)
	r.victim.run(t, "cp /lab/guest.bin /mnt/%s; truncate -s %d /mnt/%[1]s", r.vm.disk, guestos.DiskSize)
	r.victim.run(t, "echo '%s' >/tmp/vm.xml; virsh -q 'define /tmp/vm.xml; start %s'", fmt.Sprintf(xml, name, r.vm.disk), name)
	r.awaitVMOn(t, r.victim)
}

// awaitVMOn waits until the VM writes under KVM on that host, and checks that it never had two writers.
func (r *rack) awaitVMOn(t *testing.T, h *machine) {
	t.Helper()
	r.vm.await(t, "protected on "+h.name, func(vm client.VM) bool { return vm.Protected && string(vm.Owner) == h.name })
	r.awaitWrites(t)
	h.run(t, "pgrep -f '^[^ ]*qemu-system.* guest=%s,.* -accel kvm -cpu host'", r.vm.name)
}

// awaitWrites waits for new writes by the expected boot of the VM, and checks its whole journal.
func (r *rack) awaitWrites(t *testing.T) {
	t.Helper()
	disk, err := os.Open(filepath.Join(r.export, filepath.Base(r.vm.disk)))
	must.NoError(t, err)
	defer disk.Close()
	before, _ := guestos.ReadHeader(disk) // zero if it never wrote
	must.Retry(t, patience, retryEvery, r.vm.name+" to write", func() error {
		j, err := guestos.ReadJournal(disk)
		if j.SecondWriters() > 0 || j.Boots > r.boots {
			t.Fatalf("%s has %d boots and %d signs of a second writer, want %d and 0: %+v", r.vm.name, j.Boots, j.SecondWriters(), r.boots, j.Runs())
		}
		if err == nil && (j.Boots < r.boots || j.Seq < before.Seq+2) {
			err = fmt.Errorf("%d boots, %d writes", j.Boots, j.Seq)
		}
		return err
	})
}
