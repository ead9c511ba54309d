//go:build lab

package libvirt

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// loopbackPort listens on a port until the end of the test, or until it is closed.
func loopbackPort(t *testing.T) (int, net.Listener) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln.Addr().(*net.TCPAddr).Port, ln
}

func wantNotes(t *testing.T, notes string, want ...string) {
	t.Helper()
	if strings.Count(notes, "started ") != len(want) {
		t.Errorf("want %d notes:\n%s", len(want), notes)
	}
	for _, w := range want {
		if !strings.Contains(notes, w) {
			t.Errorf("no note has %q:\n%s", w, notes)
		}
	}
}

// A VM starts although nothing host-specific in its definition fits, and the stored definition stays as it is.
func TestLabVMStartsWithAnAdaptedDefinition(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	h := d.hypervisor()
	var taken [4]int
	for i := range taken {
		taken[i], _ = loopbackPort(t)
	}
	d.Virsh("pool-create-as", "images", "dir", "--target", d.Dir)
	seed := filepath.Join(d.Dir, "seed.iso")
	id, xml := d.GuestWith(1, fmt.Sprintf(`
		<disk type='file' device='cdrom'><source file='%s'/><target dev='hdc' bus='ide'/></disk>
		<disk type='volume' device='cdrom'><source pool='images' volume='tools.iso'/><target dev='hdd' bus='ide'/></disk>
		<disk type='volume' device='floppy'><source pool='gone' volume='a.img'/><target dev='fda'/></disk>
		<graphics type='vnc' port='%d' websocket='%d' autoport='no' listen='192.0.2.1'/>
		<graphics type='spice' port='%d' autoport='no' listen='127.0.0.1'/>
		<serial type='tcp'><source mode='bind' host='192.0.2.1' service='%d'/></serial>`, seed, taken[0], taken[1], taken[2], taken[3]),
		"<vcpu>1</vcpu>", "<vcpu cpuset='1000'>1</vcpu><cputune><vcpupin vcpu='0' cpuset='1001'/></cputune><numatune><memory mode='strict' nodeset='63'/></numatune>")
	if err := h.Define(t.Context(), xml); err != nil {
		t.Fatal(err)
	}
	stored := d.StoredXML("vm1")
	notes := mustStart(t, h, id, []byte(stored), seed, filepath.Join(d.Dir, "tools.iso"), "gone/a.img")
	t.Log(notes)
	wantNotes(t, notes, "started with an empty drive hdc: "+seed+" is not on this host", "drive hdd", "drive fda", "VNC console on 127.0.0.1",
		"VNC port", "VNC WebSocket port", "SPICE port", "serial device on 127.0.0.1", "serial device on port", "CPUs 1000", "CPUs 1001", "nodes 63")
	if live := d.Virsh("dumpxml", "vm1"); strings.Contains(live, "192.0.2.1") || strings.Contains(live, "0.0.0.0") {
		t.Errorf("it listens elsewhere than on loopback:\n%s", live)
	}
	// Another client, as after a restart of the agent.
	if got := polledDefinition(t, d.hypervisor(), id); got != stored {
		t.Errorf("while the copy runs the definition is:\n%s\nwant:\n%s", got, stored)
	}
	d.Virsh("change-media", "vm1", "hdc", d.Blank("new.iso"), "--insert", "--live")
	if got := polledDefinition(t, h, id); !strings.Contains(got, "new.iso") {
		t.Errorf("a medium in the emptied drive is not followed:\n%s", got)
	}
	d.Virsh("destroy", "vm1")
	if got := d.StoredXML("vm1"); got != stored {
		t.Errorf("after the copy has ended the definition is:\n%s\nwant:\n%s", got, stored)
	}
}

// The VMs start at the same time or later, and the first keeps the ports. libvirt reserves a port for all addresses.
func TestLabVMsWithTheSameFixedPortsAllStart(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	h := d.hypervisor()
	vnc, ln1 := loopbackPort(t)
	serial, ln2 := loopbackPort(t)
	_, _ = ln1.Close(), ln2.Close()
	devices := func(address string) string {
		return fmt.Sprintf(`<graphics type='vnc' port='%d' autoport='no' listen='%s'/>
			<serial type='tcp'><source mode='bind' host='%[2]s' service='%d'/></serial>`, vnc, address, serial)
	}
	var starts sync.WaitGroup
	var notes [2][]string
	for i := range notes {
		id, xml := d.GuestWith(i+1, devices("127.0.0.1"))
		t.Cleanup(func() { _ = h.Destroy(context.WithoutCancel(t.Context()), id) })
		starts.Go(func() {
			outcome, got, err := h.StartAdapted(t.Context(), id, xml, Adaptation{})
			if notes[i] = got; outcome != vmrestart.Started {
				t.Errorf("vm%d: %v, %v", i+1, outcome, err)
			}
		})
	}
	starts.Wait()
	wantNotes(t, strings.Join(append(notes[0], notes[1]...), "\n"), "VNC port", "serial device on port")
	id, xml := d.GuestWith(3, devices("127.0.0.2"))
	wantNotes(t, mustStart(t, h, id, xml), "VNC port")
}

// An adapted start never resumes saved memory, now or later. It keeps the UEFI variables and the TPM state, also if it
// fails.
func TestLabAdaptedStartKeepsFirmwareState(t *testing.T) {
	needPrograms(t, "swtpm")
	if _, err := os.Stat("/usr/share/OVMF"); err != nil {
		t.Skip("OVMF is not installed")
	}
	d := startDaemon(t)
	h := d.hypervisor()
	iso := d.Blank("seed.iso")
	id, xml := d.GuestWith(1, `<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>
		<disk type='file' device='cdrom'><source file='`+iso+`'/><target dev='hdc' bus='ide'/></disk>`, "<os>", "<os firmware='efi'>")
	mustStart(t, h, id, xml)
	xml = []byte(polledDefinition(t, h, id))
	d.Virsh("managedsave", "vm1")
	// Open files keep their inodes from being used again.
	var state []*os.File
	for _, pattern := range []string{"nvram/vm1_VARS.fd", "swtpm/*/tpm2"} {
		found, _ := filepath.Glob(filepath.Join(d.Dir, "config/libvirt/qemu", pattern))
		if len(found) != 1 {
			t.Fatalf("%s: %v", pattern, found)
		}
		f, err := os.Open(found[0])
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		state = append(state, f)
	}
	wantNotes(t, mustStart(t, h, id, xml, iso), "drive hdc")
	if got := d.Virsh("domstate", "vm1", "--reason"); got != "running (booted)" {
		t.Errorf("it is %s", got)
	}
	d.Virsh("destroy", "vm1")
	vm := d.awaitVM(h.Client, id, "listed", func(haven.VMInfo) bool { return true })
	if kept, _ := filepath.Glob(filepath.Join(h.AsideDir, "*.save")); vm.ManagedSave || !vm.Persistent || len(kept) != 1 {
		t.Errorf("%+v; saved images kept: %v", vm, kept)
	}

	if err := os.Remove(filepath.Join(d.Dir, "vm1.img")); err != nil {
		t.Fatal(err)
	}
	if outcome, notes, err := h.StartAdapted(t.Context(), id, xml, Adaptation{EmptyDrives: []string{iso}}); outcome != vmrestart.Failed || notes != nil {
		t.Errorf("without its disk: %v, %v, %v", outcome, notes, err)
	}
	for _, f := range state {
		before, _ := f.Stat()
		if after, err := os.Stat(f.Name()); err != nil || !os.SameFile(before, after) {
			t.Errorf("%s was removed or replaced: %v", f.Name(), err)
		}
	}
	d.Guest(1)
	wantNotes(t, mustStart(t, h, id, xml))
	if disks := d.Virsh("domblklist", "vm1"); !strings.Contains(disks, iso) {
		t.Errorf("the next plain start has these disks:\n%s", disks)
	}
}

// Only a system daemon creates tap devices, so this one runs in its own mount and network namespaces.
func TestLabVMsWithTheSameTapNameBothStart(t *testing.T) {
	needPrograms(t)
	if _, err := os.Stat("/dev/net/tun"); err != nil || os.Geteuid() != 0 {
		t.Skip("tap devices need root and /dev/net/tun")
	}
	d := startDaemon(t)
	d.Kill()
	d.Socket = filepath.Join(d.Dir, "libvirt-sock")
	d.Write("system.conf", fmt.Sprintf("auth_unix_rw = \"none\"\nunix_sock_dir = %q\n", d.Dir))
	d.Write("qemu.conf", libvirttest.QEMUConf)
	if err := os.Chmod(d.Dir, 0o711); err != nil { // QEMU's user must reach the images.
		t.Fatal(err)
	}
	d.Cmd = exec.Command("sh", "-ec", `mount --make-rprivate /
		for dir in /run /etc/libvirt /var/lib /var/log /var/cache; do mount -t tmpfs none $dir; done
		umount --lazy /sys # With it go the cgroups of the machine.
		mount -t sysfs none /sys
		{ cat /etc/passwd; echo libvirt-qemu:x:64055:64055::/:/usr/sbin/nologin; } >passwd
		{ cat /etc/group; echo libvirt-qemu:x:64055:; echo kvm:x:64056:; } >group
		mount --bind passwd /etc/passwd
		mount --bind group /etc/group
		cp qemu.conf /etc/libvirt/
		exec libvirtd --config "$PWD/system.conf" >log 2>&1`)
	d.Cmd.Dir, d.Cmd.SysProcAttr = d.Dir, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	if err := d.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	h := Hypervisor{Client: d.client("qemu:///system", func(o *Options) { o.SysRoot = fmt.Sprintf("/proc/%d/root/sys", d.Cmd.Process.Pid) })}
	const nic = "<interface type='ethernet'><target dev='web0'/><model type='e1000'/></interface>"
	id, xml := d.GuestWith(1, nic)
	wantNotes(t, mustStart(t, h, id, xml))
	id, xml = d.GuestWith(2, nic)
	wantNotes(t, mustStart(t, h, id, xml), "web0 is in use")
	if got := polledDefinition(t, h, id); strings.Count(got, "<interface") != 1 || !strings.Contains(got, "web0") {
		t.Errorf("its definition:\n%s", got)
	}
}
