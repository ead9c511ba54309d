//go:build lab

package packages

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat/rados/cephtest"
	"github.com/haven-ha/haven/test/lab/guestos"
)

const cephPage = "recipes/ceph.md"

// convergedSite is three hosts that run Ceph, Haven and one VM each.
type convergedSite struct {
	*site
	ceph *cephtest.Cluster
	// boots counts how often the VM of each host should have booted.
	boots map[string]uint32
	// removedLocks counts the RBD locks that Haven has removed after a host was switched off.
	removedLocks int
	// said is the last status that was logged, and log is all of them since the event began.
	said string
	log  []string
}

// newConvergedSite installs Ceph, and then follows the recipe.
func newConvergedSite(t *testing.T) *convergedSite {
	s := &convergedSite{site: newEmptySite(t), boots: map[string]uint32{}}
	s.converged = true
	mustRun(t, "sh", "-ec", "ip link add san address 02:00:00:00:02:01 type bridge; ip addr add 10.2.0.1/24 dev san; ip link set san up")
	t.Cleanup(func() { mustRun(t, "ip", "link", "del", "san") })
	for n := 1; n <= 3; n++ {
		m := s.addBareHost(n)
		m.comes("systemctl is-system-running --wait | grep -E 'running|degraded'")
		m.run("dpkg -i /packages/*.deb")
	}
	defer s.showLogs()
	s.ceph = s.installCeph()
	for _, name := range s.names() {
		s.startCephGuest(name)
	}

	first := s.hosts["kvm-01"]
	s.follow(cephPage, "Create the store and the users")
	s.copyKeyrings()
	s.onEach(blocks(t, cephPage, "Map the store")[0].text)
	for _, m := range s.hosts {
		m.comes("test -b /dev/rbd/vms/haven")
	}
	s.follow(cephPage, "Create the cluster", "10.1.0.11", "haven", bmcPassword)
	// On a physical host, init also arms the watchdog with the patient timing.
	first.run("haven config set fencing.watchdog.device=/dev/watchdog fencing.watchdog.timeout=30s fencing.watchdog.silence=450s")
	first.write("/ceph.yaml", blocks(t, cephPage, "Blocklist a failed host")[0].text)
	s.mistypeStorageAddress(s.hostWithRole("follower"))
	s.follow(cephPage, "Blocklist a failed host")
	s.awaitHealthy()
	if plan := s.follow(cephPage, "Check it")[2]; !regexp.MustCompile(`vm-03 .*kvm-0[12]`).MatchString(plan) {
		t.Fatal("the plan for a pulled plug names no new host for vm-03")
	}
	return s
}

// mistypeStorageAddress applies the recipe's settings with a wrong address for a host that is not the master.
// The device test must name the right address, and the plan must not count on the blocklist.
func (s *convergedSite) mistypeStorageAddress(host string) {
	s.t.Helper()
	first, address := s.hosts["kvm-01"], storageAddress(host)
	first.run("sed s/" + address + "/10.2.0.99/ /ceph.yaml >/mistyped.yaml; haven config apply --merge -f /mistyped.yaml")
	s.awaitCommand("kvm-01", "! haven fence test --all >/tmp/test && grep '"+host+" reaches the storage from "+address+"' /tmp/test")
	first.run("haven plan --fail " + host + " --cause mains-lost >/tmp/plan || true; cat /tmp/plan; grep Confirmed /tmp/plan | grep -v storage-cut")
}

// vmOf names the VM that runs on a host between the events.
func vmOf(host string) string { return strings.TrimPrefix(host, "k") }

const cephGuest = `<domain type='qemu'>
  <name>%[1]s</name><memory unit='MiB'>16</memory><os><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features>
  <devices>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source protocol='rbd' name='vms/%[1]s'>
        <auth username='libvirt'><secret type='ceph' uuid='` + cephSecret + `'/></auth>
      </source>
      <target dev='vda' bus='virtio'/>
    </disk>
    <controller type='usb' model='none'/><memballoon model='none'/>
  </devices>
</domain>`

// startCephGuest runs the lab's guest on a host. It writes a journal to an RBD image once a second.
func (s *convergedSite) startCephGuest(host string) {
	s.t.Helper()
	m, vm := s.hosts[host], vmOf(host)
	m.write("/root/disk", string(guestos.Slow))
	m.write("/root/guest.xml", fmt.Sprintf(cephGuest, vm))
	m.run(fmt.Sprintf("truncate -s %d /root/disk; rbd import /root/disk vms/%[2]s; virsh define /root/guest.xml; virsh start %[2]s", guestos.DiskSize, vm))
	s.boots[host] = 1
}

// journal reads all that a host's VM has written.
func (s *convergedSite) journal(host string) guestos.Journal {
	s.t.Helper()
	disk := s.t.TempDir() + "/disk"
	must.Value(s.ceph.RBD(s.t.Context(), "export", "vms/"+vmOf(host), disk))(s.t)
	return must.Value(guestos.ReadJournal(bytes.NewReader(must.Value(os.ReadFile(disk))(s.t))))(s.t)
}

// checkJournals waits until each VM writes again. It checks that the VM has booted as often as it
// should, never ran twice, and still has every write of the journals in before.
func (s *convergedSite) checkJournals(before map[string]guestos.Journal) {
	s.t.Helper()
	for host, old := range before {
		j := s.journal(host)
		seen := j.Seq
		s.await(vmOf(host)+" to write", func() bool {
			j = s.journal(host)
			return j.Seq > seen
		})
		if j.Boots != s.boots[host] || j.SecondWriters() != 0 {
			s.t.Errorf("%s has booted %d times, want %d, and has %d signs of a second writer", vmOf(host), j.Boots, s.boots[host], j.SecondWriters())
		}
		// The export is no snapshot, so only the entries up to its header are certain.
		written := slices.DeleteFunc(old.Entries, func(e guestos.Entry) bool { return e.Seq > old.Seq })
		if len(j.Entries) < len(written) || !slices.Equal(j.Entries[:len(written)], written) {
			s.t.Errorf("%s has lost writes: it had %v, and now has %v", vmOf(host), old.Runs(), j.Runs())
		}
		s.t.Logf("the longest pause between two writes of one boot of %s was %s", vmOf(host), longestPause(j.Entries[len(written):]))
	}
}

func (s *convergedSite) journals() map[string]guestos.Journal {
	s.t.Helper()
	all := map[string]guestos.Journal{}
	for name := range s.hosts {
		all[name] = s.journal(name)
	}
	return all
}

// longestPause goes by the guest's BIOS clock.
func longestPause(entries []guestos.Entry) (longest time.Duration) {
	const tick = 54925 * time.Microsecond
	for i := 1; i < len(entries); i++ {
		if a, b := entries[i-1], entries[i]; a.Nonce == b.Nonce && b.Ticks > a.Ticks {
			longest = max(longest, time.Duration(b.Ticks-a.Ticks)*tick)
		}
	}
	return longest.Round(100 * time.Millisecond)
}

// status asks the first host that can name a master, and logs the answer if it says something new.
func (s *convergedSite) status() (st client.Status) {
	for _, name := range s.names() {
		m := s.hosts[name]
		if !m.running() || m.chassis.hung {
			continue
		}
		out, _ := m.try("timeout 5 haven status -o json 2>/dev/null") // Its exit code also says that something is wrong.
		if st = (client.Status{}); json.Unmarshal([]byte(out), &st) == nil && !st.Stale {
			break
		}
	}
	lines := []string{st.Sentence}
	for _, summary := range st.Summaries {
		if summary.Severity != client.SeverityOK {
			lines = append(lines, strings.Join([]string{summary.Title, summary.Happened, summary.Affected, summary.Next + summary.Command}, " | "))
		}
	}
	text := strings.Join(lines, "\n")
	if said := regexp.MustCompile(`\d+ (min \d+ )?(s|min)\b`).ReplaceAllString(text, ""); said != s.said {
		s.said, s.log = said, append(s.log, text)
		s.t.Logf("%s %s", time.Now().Format(time.TimeOnly), text)
	}
	return st
}

// await waits for a condition, while hosts boot and the status is logged.
func (s *convergedSite) await(what string, done func() bool) {
	s.t.Helper()
	must.Retry(s.t, 3*limit, time.Second, what, func() error {
		s.runFirmware()
		if s.status(); !done() {
			return fmt.Errorf("the status says: %s", s.said)
		}
		return nil
	})
}

// awaitCommand waits until a line of shell succeeds on a host.
func (s *convergedSite) awaitCommand(host, line string) {
	s.t.Helper()
	s.await(line+" on "+host, func() bool {
		if !s.hosts[host].running() {
			return false
		}
		_, err := s.hosts[host].try(line)
		return err == nil
	})
}

// awaitHealthy waits, without a command to Haven or Ceph, until both are whole and no host is on the blocklist.
// An entry for a whole host has the nonce 0. A broken lock leaves one for its owner alone, which expires by itself.
func (s *convergedSite) awaitHealthy() {
	s.t.Helper()
	const check = "haven status --check && haven status | grep -z '3 of 3 healthy.*3 of 3 protected.*none open'"
	s.awaitCommand("kvm-01", check)
	s.awaitCommand("kvm-01", cephIsWhole)
	s.awaitCommand("kvm-01", "ceph osd blocklist ls >/tmp/blocklist; ! grep ':0/0 ' /tmp/blocklist")
	s.await("armed watchdogs", func() bool {
		return !slices.ContainsFunc(s.names(), func(name string) bool {
			return !must.Value(s.hosts[name].watchdog.Status(s.t.Context()))(s.t).Running
		})
	})
	s.awaitCommand("kvm-01", check)
}

// returnVMs migrates each VM to its own host.
func (s *convergedSite) returnVMs() {
	s.t.Helper()
	for name, m := range s.hosts {
		m.run(fmt.Sprintf("virsh list --name | grep -qx %[1]s || haven vm migrate %[1]s %s --wait", vmOf(name), name))
	}
}

// bootsAndPowerCommands returns a text that changes when one of these hosts is reset or its BMC gets a command.
func (s *convergedSite) bootsAndPowerCommands(hosts ...string) (all string) {
	for _, name := range hosts {
		all += fmt.Sprintln(name, s.hosts[name].pid, s.bmcs[name].Commands())
	}
	return all
}

func (s *convergedSite) showLogs() {
	if !s.t.Failed() {
		return
	}
	for _, name := range s.names() {
		out, _ := s.hosts[name].try("timeout 5 haven status; timeout 5 ceph status; journalctl -n 100 -u 'haven*' -u map-haven-store -u rbd-client")
		s.t.Logf("=== %s\n%s", name, out)
	}
}
