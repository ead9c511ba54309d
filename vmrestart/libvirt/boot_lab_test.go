//go:build lab

package libvirt

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// P1: after a boot, a real libvirtd autostarts all VMs except those that were held back. Its files show whether
// autostart is off.
func TestLabHeldBackVMsDoNotAutostart(t *testing.T) {
	d := startDaemon(t)
	c := d.client("qemu:///session")
	files := BootFiles{Autostart: filepath.Join(c.opts.ConfigDir, "autostart")}
	for n := 1; n <= 3; n++ {
		id, xml := d.Guest(n)
		if err := errors.Join(c.Define(t.Context(), xml), c.SetAutostart(t.Context(), id, true)); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.SetAutostart(t.Context(), libvirttest.VMNumber(1), false); err != nil {
		t.Fatal(err)
	}
	links, err := files.Autostarted()
	if err != nil || len(links) != 2 || len(links[libvirttest.VMNumber(2)]) != 1 || len(links[libvirttest.VMNumber(3)]) != 1 {
		t.Fatalf("%v, %v", links, err)
	}
	d.Kill()
	if err := files.HoldBack(links[libvirttest.VMNumber(2)]); err != nil {
		t.Fatal(err)
	}
	// libvirt autostarts VMs once per boot, and records that in a file which a reboot removes.
	removed := 0
	if err := filepath.WalkDir(filepath.Join(d.Dir, "run"), func(p string, e fs.DirEntry, err error) error {
		if err == nil && e.Name() == "autostarted" {
			removed++
			return os.Remove(p)
		}
		return err
	}); err != nil || removed == 0 {
		t.Fatalf("%d markers of an earlier autostart, %v", removed, err)
	}
	d.Run(d.Cmd.Path)
	d.AwaitAnswer(c, 20*time.Second)
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		inv, err := c.Inventory(t.Context())
		if err != nil || time.Now().After(end) {
			t.Fatalf("%+v, %v", inv, err)
		}
		// The third VM shows that this daemon has run its autostart.
		if info, _ := inv.Find(libvirttest.VMNumber(3)); info.State != haven.VMRunning {
			continue
		}
		for _, id := range []haven.VMID{libvirttest.VMNumber(1), libvirttest.VMNumber(2)} {
			if info, listed := inv.Find(id); !listed || info.State != haven.VMShutOff || info.Autostart {
				t.Errorf("held back, and %+v", info)
			}
		}
		break
	}
	_ = c.Destroy(t.Context(), libvirttest.VMNumber(3))
}
