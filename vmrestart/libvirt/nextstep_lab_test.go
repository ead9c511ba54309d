//go:build lab

package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Machine code for a boot sector.
var (
	idles       = []byte{0xfb, 0xf4, 0xeb, 0xfd}                         // sti; hlt; jmp to the hlt
	sleeps      = []byte{0xba, 0x04, 0x06, 0xb8, 0x00, 0x24, 0xef}       // S3, through ACPI's control register
	panics      = []byte{0xba, 0x05, 0x05, 0xb0, 0x01, 0xee}             // through the pvpanic port
	hangs       = []byte{0xba, 0x43, 0x04, 0xb0, 0x0f, 0xee}             // the ib700 watchdog, with its shortest time
	writesAHole = []byte{0xb8, 0x01, 0x03, 0xb9, 0x20, 0x00, 0xcd, 0x13} // sector 32, through the BIOS
)

// setBootCode replaces the code of a guest, and leaves the rest of its image a hole.
func (d *daemon) setBootCode(image string, code []byte) {
	d.T.Helper()
	sector := make([]byte, 512)
	copy(sector, slices.Concat(code, idles))
	sector[510], sector[511] = 0x55, 0xaa
	f, err := os.OpenFile(image, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		d.T.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(sector); err != nil {
		d.T.Fatal(err)
	}
	for _, err := range []error{f.Truncate(1 << 20), f.Chmod(0o666)} {
		if err != nil {
			d.T.Fatal(err)
		}
	}
}

// A real guest gets into each state, and runs again after the advised commands.
func TestLabNextStepsWork(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a file system that fills up")
	}
	d := startDaemon(t)
	storage := filepath.Join(d.Dir, "storage")
	if err := os.Mkdir(storage, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", storage, "tmpfs", 0, "nr_blocks=1"); err != nil { // room for the boot sector
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(storage, syscall.MNT_DETACH) })
	h, image := d.hypervisor(), filepath.Join(storage, "vm1.img")
	ctx, cancel := context.WithCancel(t.Context())
	var events sync.WaitGroup
	defer events.Wait()
	defer cancel()
	events.Go(func() { h.Run(ctx) })
	<-h.Hints()
	id, xml := d.GuestWith(1, "<panic model='isa'/><watchdog model='ib700' action='pause'/>", filepath.Join(d.Dir, "vm1.img"), image,
		"<devices>", "<on_crash>preserve</on_crash><pm><suspend-to-mem enabled='yes'/></pm><devices>")

	for _, tt := range []struct {
		reason   string
		code     []byte
		virsh    string
		fullDisk string
	}{
		{reason: "user", virsh: "suspend"},
		{reason: "saved", virsh: "managedsave"},
		{reason: "destroyed", virsh: "destroy"},
		{reason: "pm-suspended", code: sleeps},
		{reason: "crashed", code: panics},
		{reason: "watchdog", code: hangs},
		{reason: "io-error", code: writesAHole, fullDisk: image},
	} {
		d.setBootCode(image, tt.code)
		mustStart(t, h, id, xml)
		if tt.virsh != "" {
			d.Virsh(tt.virsh, "vm1")
		}
		info := d.awaitVM(h.Client, id, tt.reason, func(vm haven.VMInfo) bool { return vm.Reason == tt.reason && vm.FullDisk == tt.fullDisk })
		d.setBootCode(image, nil)
		if tt.fullDisk != "" {
			if err := syscall.Mount("", storage, "", syscall.MS_REMOUNT, "size=1m"); err != nil {
				t.Fatal(err)
			}
		}
		// Haven's commands end in these calls to libvirt.
		asVirsh := strings.NewReplacer("haven vm shutdown --force", "destroy", "haven vm start", "start", "virsh ", "")
		for command := range strings.SplitSeq(plain.StateAdvice(info, "h1").Command, " && ") {
			d.Virsh(strings.Fields(asVirsh.Replace(command))...)
		}
		d.awaitVM(h.Client, id, "after the step for "+tt.reason, func(vm haven.VMInfo) bool { return vm.State == haven.VMRunning && vm.FullDisk == "" })
		d.Virsh("destroy", "vm1")
	}
}
