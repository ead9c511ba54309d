//go:build lab

package libvirt

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// Disks that are named by pool and volume, as Terraform's provider writes them, have paths that other hosts can check.
func TestLabVolumeDisksResolveToPaths(t *testing.T) {
	if _, err := exec.LookPath("virsh"); err != nil {
		t.Skip("virsh is not installed")
	}
	d := startDaemon(t)
	h := Hypervisor{Client: d.client("qemu:///session")}
	_, xml := d.Guest(1)
	image := filepath.Join(d.Dir, "vm1.img")
	d.Virsh("pool-create-as", "images", "dir", "--target", d.Dir)
	volume := func(name string) []byte {
		text := strings.Replace(string(xml), "<disk type='file'", "<disk type='volume'", 1)
		return []byte(strings.Replace(text, "<source file='"+image+"'/>", "<source pool='images' volume='"+name+"'/>", 1))
	}
	for name, want := range map[string][]string{"vm1.img": {image}, "none.img": nil} {
		facts, err := h.Facts(t.Context(), volume(name))
		if err != nil || !slices.Equal(facts.Needs.Disks, want) || facts.Version != haven.FactsVersion {
			t.Errorf("%s: %+v, %v", name, facts, err)
		}
	}
	d.Kill()
	if facts, err := h.Facts(t.Context(), volume("vm1.img")); err != nil || facts.Version >= haven.FactsVersion {
		t.Errorf("without an answer it must be asked again: %+v, %v", facts, err)
	}
}
