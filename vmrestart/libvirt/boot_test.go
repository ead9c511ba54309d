package libvirt

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// After a shutdown, libvirt-guests starts the VMs that remain on its list.
func TestHeldVMsAreRemovedFromTheLibvirtGuestsList(t *testing.T) {
	one, two, other := string(libvirttest.VMNumber(1)), string(libvirttest.VMNumber(2)), string(libvirttest.VMNumber(3))
	for _, tt := range []struct {
		name, list, left string
		taken            []haven.VMID
	}{
		{"none of ours", "default " + other + "\n", "default " + other + "\n", nil},
		{"some", "default " + one + " " + other + " " + two + "\nxen:///system " + other + "\n", "default " + other + "\nxen:///system " + other + "\n", []haven.VMID{libvirttest.VMNumber(1), libvirttest.VMNumber(2)}},
		{"all", "default " + one + "\n", "", []haven.VMID{libvirttest.VMNumber(1)}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := BootFiles{Guests: filepath.Join(t.TempDir(), "libvirt-guests")}
			held := func(id haven.VMID) bool { return id == libvirttest.VMNumber(1) || id == libvirttest.VMNumber(2) }
			if taken, err := f.TakeOffGuests(held); err != nil || taken != nil {
				t.Errorf("without a list: %v, %v", taken, err)
			}
			if err := os.WriteFile(f.Guests, []byte(tt.list), 0o600); err != nil {
				t.Fatal(err)
			}
			taken, err := f.TakeOffGuests(held)
			left, _ := os.ReadFile(f.Guests)
			if err != nil || !slices.Equal(taken, tt.taken) || string(left) != tt.left {
				t.Errorf("%v, %v; left %q", taken, err, left)
			}
		})
	}
}
