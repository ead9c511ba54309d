//go:build lab

package libvirt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A VM starts from a volume that was created through another host, and from a pool that is not active. Pools that it
// does not use stay as they are.
func TestLabOnlyTheVMsPoolsArePrepared(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	h := d.hypervisor()
	for _, name := range []string{"shared", "idle", "files", "file"} {
		if err := os.Mkdir(filepath.Join(d.Dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
		d.Virsh("pool-define-as", name, "dir", "--target", filepath.Join(d.Dir, name))
	}
	d.Virsh("pool-start", "shared")
	d.Blank("shared/late.img")
	d.Blank("idle/b.img")
	id, xml := d.GuestWith(1, `<disk type='volume'><source pool='shared' volume='late.img'/><target dev='vdb'/></disk>
		<disk type='volume'><source pool='idle' volume='b.img'/><target dev='vdc'/></disk>
		<disk type='file'><source file='`+d.Blank("files/c.img")+`'/><target dev='vdd'/></disk>
		<disk type='volume' device='cdrom'><source pool='gone' volume='a.iso'/><target dev='hdc'/></disk>`)
	if _, _, err := h.StartAdapted(t.Context(), id, xml, Adaptation{EmptyDrives: []string{"gone/a.iso"}}); !errors.Is(err, ErrNoDisk) {
		t.Fatalf("before the pools are prepared: %v", err)
	}
	for _, what := range []string{"with work", "with nothing to do"} {
		began := time.Now()
		if err := h.PreparePools(t.Context(), xml); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %v", what, time.Since(began))
	}
	if inactive := d.Virsh("pool-list", "--inactive", "--name"); inactive != "file" {
		t.Errorf("inactive pools: %q", inactive)
	}
	mustStart(t, h, id, xml, "gone/a.iso")

	for old, missing := range map[string]string{"late.img": "none.img", "'idle'": "'nowhere'"} {
		err := h.PreparePools(t.Context(), []byte(strings.Replace(string(xml), old, missing, 1)))
		if !errors.Is(err, ErrNoDisk) || !strings.Contains(err.Error(), missing) {
			t.Errorf("%s: %v", missing, err)
		}
	}
}
