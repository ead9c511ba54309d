//go:build lab

package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// libvirt is restarted after the save, as in a reboot, so only the VM's log shows how its last run ended.
func TestLabOnlyTheMemoryOfTheLastRunIsResumed(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	for name, tt := range map[string]struct {
		afterSave    func(l *lv.Libvirt, xml []byte, image string) error
		reason, note string
		keptAside    int
	}{
		"it is current": {afterSave: func(*lv.Libvirt, []byte, string) error { return nil }, reason: "restored"},
		"the VM has run since": {reason: "booted", keptAside: 1, afterSave: func(l *lv.Libvirt, xml []byte, _ string) error {
			dom, err := l.DomainCreateXML(string(xml), 0)
			if err != nil {
				return err
			}
			return l.DomainDestroy(dom)
		}},
		"QEMU cannot load it": {reason: "booted", note: "could not be resumed", keptAside: 1, afterSave: func(_ *lv.Libvirt, _ []byte, image string) error {
			info, err := os.Stat(image)
			if err != nil {
				return err
			}
			return os.Truncate(image, info.Size()/2)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d, ctx := startDaemon(t), t.Context()
			logs := func(o *Options) { o.LogDir = filepath.Join(d.Dir, "cache/libvirt/qemu/log") }
			c := d.client("qemu:///session", logs)
			id, xml := d.Guest(1)
			if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
				t.Fatal(err)
			}
			if _, err := call(ctx, c.control, "managed save", func(_ context.Context, l *lv.Libvirt) (none struct{}, err error) {
				dom, err := LookupDomain(l, id)
				if err != nil {
					return none, err
				}
				if err := l.DomainManagedSave(dom, 0); err != nil {
					_ = l.DomainDestroy(dom)
					return none, err
				}
				return none, tt.afterSave(l, xml, filepath.Join(c.opts.SaveDir, "vm1.save"))
			}); err != nil {
				t.Fatal(err)
			}
			d.Kill()
			d.Run(d.Cmd.Path)

			h := Hypervisor{Client: d.client("qemu:///session", logs), AsideDir: t.TempDir()}
			t.Cleanup(func() { _ = h.Destroy(context.WithoutCancel(ctx), id) })
			out, notes, err := h.StartAdapted(ctx, id, xml, Adaptation{Resume: true})
			if out != vmrestart.Started || err != nil || !strings.Contains(strings.Join(notes, " "), tt.note) {
				t.Fatalf("StartAdapted() = %v, %q, %v", out, notes, err)
			}
			inv, err := h.Inventory(ctx)
			if vm, _ := inv.Find(id); err != nil || vm.State != haven.VMRunning || vm.Reason != tt.reason || vm.ManagedSave {
				t.Errorf("it is %+v, %v", vm, err)
			}
			if kept, _ := filepath.Glob(h.AsideDir + "/*.save"); len(kept) != tt.keptAside {
				t.Errorf("its memory is kept as %v", kept)
			}
		})
	}
}
