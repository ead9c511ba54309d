package kernelparts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/haven-ha/haven"
)

// machine is a tree with the layout of the kernel's sysfs.
type machine struct {
	*Reader
	t        *testing.T
	nvmeLog  []byte
	nvmeAsks int
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m := &machine{t: t}
	m.Reader = &Reader{Root: root, Dirs: []string{"/", "/var/lib/haven"}, NVMeLog: func(string) ([]byte, error) {
		if m.nvmeAsks++; m.nvmeLog == nil {
			return nil, errors.ErrUnsupported
		}
		return m.nvmeLog, nil
	}}
	m.set("var/lib/haven", "state=")
	return m
}

func (m *machine) ok(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// set writes attributes, given as NAME=VALUE.
func (m *machine) set(dir string, attributes ...string) {
	m.t.Helper()
	for _, a := range attributes {
		name, value, _ := strings.Cut(a, "=")
		m.ok(os.MkdirAll(filepath.Dir(m.path(dir, name)), 0o755))
		m.ok(os.WriteFile(m.path(dir, name), []byte(value+"\n"), 0o644))
	}
}

func (m *machine) link(from, to string) {
	m.t.Helper()
	m.ok(os.MkdirAll(filepath.Dir(m.path(from)), 0o755))
	m.ok(os.Symlink(m.path(to), m.path(from)))
}

const block = "sys/devices/block/"

// device adds a block device, or with a slash a partition, on top of others.
func (m *machine) device(name, number string, lower []string, attributes ...string) {
	m.t.Helper()
	m.set(block+name, append(attributes, "dev="+number)...)
	m.link("sys/dev/block/"+number, block+name)
	if strings.Contains(name, "/") {
		m.set(block+name, "partition=1")
	} else {
		m.link("sys/block/"+name, block+name)
	}
	for _, l := range lower {
		m.link(block+name+"/slaves/"+filepath.Base(l), block+l)
	}
}

func (m *machine) mount(lines ...string) { m.set("proc/self", "mountinfo="+strings.Join(lines, "\n")) }

// want checks the names and states of all parts, and returns their details.
func (m *machine) want(states string) (details string) {
	m.t.Helper()
	var got []string
	for _, p := range m.Read() {
		got, details = append(got, fmt.Sprintf("%s=%s", p.Name, p.State)), details+p.Detail
	}
	if strings.Join(got, " ") != states {
		m.t.Errorf("parts are %q (%s), want %q", got, details, states)
	}
	return details
}

func TestHostWithoutSourcesHasNoParts(t *testing.T) { newMachine(t).want("") }

func TestMemoryIsGoodAtFirstOnlyIfItsOldErrorsCannotBeAFault(t *testing.T) {
	m := newMachine(t)
	m.set("sys/devices/system/edac/mc", "mc0/ce_count=99", "mc0/ue_count=0", "mc1/ce_count=100", "mc1/ue_count=0", "mc2/ce_count=0", "mc2/ue_count=1")
	m.want("mc0=ok mc1=unknown mc2=unknown")
}

func TestMemoryErrorsCountByChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mc = "sys/devices/system/edac/mc/mc0"
		m := newMachine(t)
		m.set(mc, "ce_count=50000", "ue_count=2", "dimm0/dimm_ce_count=50000", "dimm0/dimm_ue_count=2", "dimm0/dimm_label=A1",
			"dimm1/dimm_ce_count=0", "dimm1/dimm_ue_count=0", "dimm1/dimm_label=B1", "../power/control=auto")
		m.want("mc0=unknown")
		m.set(mc, "ce_count=50099", "dimm1/dimm_ce_count=99")
		m.want("mc0=unknown")
		time.Sleep(12 * time.Hour)
		m.set(mc, "ce_count=50100", "dimm1/dimm_ce_count=100")
		if got := m.want("mc0=warning"); got != "100 corrected errors within 24 h, the last in B1" {
			t.Errorf("detail: %q", got)
		}
		time.Sleep(12 * time.Hour)
		m.want("mc0=ok")
		m.set(mc, "ce_count=0", "ue_count=0") // reset_counters
		m.want("mc0=ok")
		m.set(mc, "ce_count=1000")
		m.want("mc0=critical")
		time.Sleep(errorWindow)
		m.want("mc0=ok")
		m.set(mc, "ue_count=1")
		m.want("mc0=critical")
		m.set(mc, "ue_count=")
		m.want("mc0=unknown")
	})
}

func TestMirrorBelowLVMIsFound(t *testing.T) {
	m := newMachine(t)
	for i, disk := range []string{"sda", "sdb", "sdc"} {
		m.device(disk, fmt.Sprint("8:", 16*i), nil, "device/state=running")
		m.device(disk+"/"+disk+"1", fmt.Sprint("8:", 16*i+1), nil)
	}
	m.device("md0", "9:0", []string{"sda/sda1", "sdb/sdb1"}, "md/level=raid1", "md/raid_disks=2", "md/degraded=0", "md/array_state=clean",
		"md/dev-sda1/state=in_sync", "md/dev-sdb1/state=in_sync")
	m.device("dm-0", "253:0", []string{"md0"}, "dm/name=vg-root", "dm/uuid=LVM-x")
	m.mount("1 0 253:0 / / rw - ext4 /dev/mapper/vg-root rw", "2 1 8:33 / /var/lib/haven2 rw - xfs /dev/sdc1 rw")
	m.want("md0=ok sda=ok sdb=ok")
	m.set(block, "sda/device/state=offline")
	m.want("md0=ok sda=warning sdb=ok")
	m.set(block, "md0/md/degraded=1", "md0/md/dev-sda1/state=faulty")
	m.want("md0=warning sda=warning sdb=ok")
	m.set(block, "sdb/device/state=offline")
	m.want("md0=warning sda=warning sdb=critical")
	m.set(block, "md0/md/array_state=broken")
	m.mount("1 0 253:0 / / rw - ext4 /dev/mapper/vg-root rw", "2 1 8:33 / /var/lib rw - xfs /dev/sdc1 rw")
	m.want("md0=critical sda=warning sdb=critical sdc=ok")
}

func TestBtrfsIsFoundByItsSource(t *testing.T) {
	m := newMachine(t)
	m.set("dev", "sda=")
	m.mount("1 0 0:31 /root / rw - btrfs /dev/sda rw")
	m.device("sda", "8:0", nil, "device/state=offline")
	m.link("sys/fs/btrfs/1234/devices/sda", block+"sda")
	m.want("sda=critical")
	m.device("sdb", "8:16", nil, "device/state=running")
	m.link("sys/fs/btrfs/1234/devices/sdb", block+"sdb")
	m.want("sda=warning sdb=ok")
}

func TestNVMeLogIsReadRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		m.device("nvme0n1", "259:0", nil, "device/state=live")
		m.mount("1 0 259:0 / / rw - ext4 /dev/nvme0n1 rw")
		m.want("")
		for i, tt := range []struct {
			warnings, used byte
			want           haven.PartState
		}{
			{0, 120, haven.PartOK},
			{1, 0, haven.PartWarning},
			{2, 0, haven.PartWarning},
			{4, 3, haven.PartCritical},
			{4, 100, haven.PartWarning},
			{5, 100, haven.PartCritical},
			{8, 0, haven.PartCritical},
		} {
			m.nvmeLog = make([]byte, nvmeLogSize)
			m.nvmeLog[0], m.nvmeLog[5] = tt.warnings, tt.used
			time.Sleep(nvmeInterval)
			m.want("nvme0n1=" + string(tt.want))
			m.want("nvme0n1=" + string(tt.want))
			if m.nvmeAsks != i+2 {
				t.Errorf("%d requests, want %d", m.nvmeAsks, i+2)
			}
		}
	})
}

func TestNVMeCommandHasTheKernelsLayout(t *testing.T) {
	var c nvmeCommand
	got := [...]uintptr{unsafe.Offsetof(c.namespace), unsafe.Offsetof(c.data), unsafe.Offsetof(c.length), unsafe.Offsetof(c.dword10), unsafe.Sizeof(c)}
	if got != [...]uintptr{4, 24, 36, 40, 72} {
		t.Errorf("offsets and size: %v", got)
	}
	file := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if log, err := ReadNVMeLog(file); err == nil {
		t.Errorf("a plain file has the log %v", log)
	}
}

func TestLastMemberOfABondIsAWarning(t *testing.T) {
	const net = "sys/class/net"
	m := newMachine(t)
	m.set(net, "bonding_masters=bond0 single unused", "bond0/flags=0x1403", "bond0/bonding/slaves=eth0 eth1 eth2",
		"single/flags=0x1403", "single/bonding/slaves=eth3", "unused/flags=0x1402", "unused/bonding/slaves=eth4 eth5")
	for i := range 4 {
		m.set(fmt.Sprint(net, "/eth", i), "carrier=1", "bonding_slave/mii_status=up")
	}
	m.want("bond0=ok")
	m.set(net, "eth0/carrier=0")
	m.want("bond0=ok")
	m.set(net, "eth1/bonding_slave/mii_status=down")
	if got := m.want("bond0=warning"); got != "only eth2 has a link" {
		t.Errorf("detail: %q", got)
	}
	m.set(net, "bond0/bonding/slaves=eth2") // The cards have vanished.
	m.want("bond0=warning")
	m.set(net, "bond0/bonding/slaves=eth1 eth2", "eth1/bonding_slave/mii_status=up")
	m.want("bond0=ok")
}

func TestLastPathOfAMultipathDeviceIsAWarning(t *testing.T) {
	m := newMachine(t)
	for i, disk := range []string{"sda", "sdb", "sdc"} {
		m.device(disk, fmt.Sprint("8:", 16*i), nil, "device/state=running")
	}
	m.device("dm-0", "253:0", []string{"sdc"}, "dm/name=local", "dm/uuid=mpath-1")
	m.want("")
	m.device("dm-1", "253:1", []string{"sda", "sdb"}, "dm/name=lun1", "dm/uuid=mpath-2")
	m.device("dm-2", "253:2", []string{"dm-1"}, "dm/name=lun1p1", "dm/uuid=part1-mpath-2")
	m.mount("1 0 253:2 / / rw - ext4 /dev/mapper/lun1p1 rw") // A lost path is no failed system disk.
	m.want("multipath=ok")
	m.set(block, "sda/device/state=transport-offline")
	m.want("multipath=warning")
	m.ok(os.Remove(m.path(block, "dm-1/slaves/sda")))
	if got := m.want("multipath=warning"); got != "no second path to lun1" {
		t.Errorf("detail: %q", got)
	}
}
