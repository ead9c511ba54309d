//go:build lab

package libvirt

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestLabTransientDiskRestartsFromItsImage(t *testing.T) {
	d1, d2 := startDaemon(t), startDaemon(t)
	c1, c2 := d1.client("qemu:///session"), d2.client("qemu:///session")
	ctx := t.Context()
	for i, kind := range []string{"defined", "shared", "created", "attached"} {
		t.Run(kind, func(t *testing.T) {
			d1 := d1.In(t)
			image := d1.Blank(kind + ".img")
			element := "<transient/>"
			if kind == "shared" {
				element = "<transient shareBacking='yes'/>"
			}
			disk := "<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='" + image + "'/>" +
				"<target dev='vdb' bus='virtio'/>" + element + "</disk>"
			devices := disk
			if kind == "attached" {
				devices = ""
			}
			id, xml := d1.GuestWith(i+1, devices, "</disk>", "<readonly/></disk>")
			t.Cleanup(func() {
				_ = c1.Destroy(context.WithoutCancel(ctx), id)
				_ = c2.Destroy(context.WithoutCancel(ctx), id)
			})
			if kind == "created" {
				d1.Virsh("create", d1.Put("vm.xml", string(xml)))
			} else {
				must.NoError(t, c1.Start(ctx, id, xml, StartOptions{}))
			}
			if kind == "attached" {
				d1.Virsh("attach-device", string(id), d1.Put("disk.xml", disk), "--live")
			}
			recorded, err := c1.Definition(ctx, id)
			must.NoError(t, err)
			overlays, err := TransientOverlays(string(recorded))
			if err != nil || len(overlays) != 1 || bytes.Contains(recorded, []byte(overlayInfix)) {
				t.Fatalf("the recorded definition has the overlays %v, %v:\n%s", overlays, err, recorded)
			}
			overlay := overlays[0]
			if err := c2.Start(ctx, id, recorded, StartOptions{}); !errors.Is(err, ErrLocked) {
				t.Fatalf("while the overlay is in use, Start() = %v", err)
			}

			// A host that fails leaves the overlay behind.
			must.NoError(t, os.Link(overlay, overlay+".left"))
			must.NoError(t, c1.Destroy(ctx, id))
			must.NoError(t, os.Rename(overlay+".left", overlay))
			must.NoError(t, c2.Start(ctx, id, recorded, StartOptions{}))
			if usage, err := imagelock.UsageOf(overlay); err != nil || !usage.Written {
				t.Errorf("the new overlay: %+v, %v", usage, err)
			}
			if _, err := os.Stat(overlay + imagelock.AsideSuffix); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the old overlay is not deleted: %v", err)
			}
		})
	}
}

func TestLabVMGetsItsOwnFileOfUEFIVariables(t *testing.T) {
	const code, template = "/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"
	if _, err := os.Stat(template); err != nil {
		t.Skip("OVMF is not installed")
	}
	d1, d2 := startDaemon(t), startDaemon(t)
	c1, c2 := d1.client("qemu:///session"), d2.client("qemu:///session")
	ctx := t.Context()
	loader := "<loader readonly='yes' type='pflash'>" + code + "</loader><nvram template='" + template + "'/><boot"
	for i, edit := range [][]string{{"<boot", loader}, {"<os>", "<os firmware='efi'>"}} {
		id, xml := d1.GuestWith(i+1, "", append(edit, ">16<", ">128<", "</disk>", "<readonly/></disk>")...)
		t.Cleanup(func() {
			_ = c1.Destroy(context.WithoutCancel(ctx), id)
			_ = c2.Destroy(context.WithoutCancel(ctx), id)
		})
		pathOn := func(c *Client) string {
			nvram, _, err := c.FirmwarePaths(ctx, xml)
			must.NoError(t, err)
			return nvram
		}
		must.NoError(t, c1.Start(ctx, id, xml, StartOptions{}))
		usual := pathOn(c1)
		if other := c1.ReserveFirmwarePath(libvirttest.VMNumber(9), usual); !strings.HasPrefix(other, "vm") {
			t.Errorf("%s is used by %q", usual, other)
		}

		migrated := filepath.Join(d2.Dir, string(id)+".fd")
		_, err := c1.Migrate(ctx, id, MigrateOptions{To: "qemu+unix:///session?socket=" + d2.Socket, Tunnel: true, NVRAM: migrated})
		if !errors.Is(err, ErrOutcomeUnknown) { // Both daemons share one process table, so the VM is not confirmed gone.
			t.Fatalf("Migrate() = %v", err)
		}
		if got := pathOn(c2); got != migrated || !strings.Contains(d2.StoredXML(string(id)), migrated) {
			t.Fatalf("after the migration it runs with %s, and is defined as %s", got, d2.StoredXML(string(id)))
		}
		must.NoError(t, c2.Resume(ctx, id))
		must.NoError(t, c2.Destroy(ctx, id))

		restarted := filepath.Join(d1.Dir, string(id)+".fd")
		changed, err := WithNVRAM([]byte(d1.StoredXML(string(id))), restarted)
		must.NoError(t, err)
		must.NoError(t, c1.Start(ctx, id, changed, StartOptions{}))
		if got := pathOn(c1); got != restarted {
			t.Errorf("after the restart it runs with %s", got)
		}
		must.NoError(t, c1.Destroy(ctx, id))
	}
}
