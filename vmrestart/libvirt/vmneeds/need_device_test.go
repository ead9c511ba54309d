package vmneeds

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// Identities of block devices in the format of package fileid.
const (
	lunID      = "b1:v:a"
	otherLUNID = "b1:v:b"
	noID       = "none"
)

// device is a host's block device at /p/v. The zero value is absent.
type device struct {
	id string
	fileid.BlockDevice
}

func sized(id string, bytes uint64) device { return device{id, fileid.BlockDevice{Bytes: bytes}} }

func withDevice(t *testing.T, d device, shared ...string) (*libvirttest.Fake, Needs) {
	t.Helper()
	files := fileTable{}
	if d.id != "" {
		files["/p/v"] = d.id
	}
	f, n := withPool(t, "logical", "<name>vg</name>", 1, files)
	n.SharedPaths, n.readDevice = shared, func(string) fileid.BlockDevice { return d.BlockDevice }
	return f, n
}

func blockDisk(more string) string {
	return "<disk type='block'><driver name='qemu' type='raw'/><source dev='/p/v'/><target dev='vda' bus='virtio'/>" + more + "</disk>"
}

func onlyDataNeed(t *testing.T, needs []haven.Need, err error) []haven.Need {
	t.Helper()
	if needs = slices.DeleteFunc(needs, func(n haven.Need) bool { return !n.HoldsData() }); err != nil || len(needs) != 1 {
		t.Fatalf("the needs are %v: %v", needs, err)
	}
	return needs
}

func TestShorterDeviceDoesNotMeetTheNeed(t *testing.T) {
	for name, disk := range map[string]string{"path": blockDisk(""), "volume": libvirttest.VolumeDisk("p", "v"), "optional": libvirttest.FileDisk("/p/v", "raw", "startupPolicy='optional'")} {
		t.Run(name, func(t *testing.T) {
			_, home := withDevice(t, sized(lunID, 2048))
			needs, err := home.Of(t.Context(), libvirttest.DomainXML("", disk))
			if needs = onlyDataNeed(t, needs, err); !needs[0].BlockDevice() {
				t.Errorf("%v would not be listed again when the device grows", needs[0])
			}
			check := func(d device, home bool, shared ...string) haven.NeedCheck {
				_, n := withDevice(t, d, shared...)
				return n.Check(t.Context(), needs, home)[0]
			}
			wantCheck(t, check(sized(lunID, 1024), false), haven.No, "disk /p/v has 1024 bytes, but 2048 on the VM's host: rescan it")
			wantCheck(t, check(sized(lunID, 1024), false, "/p"), haven.No, "rescan it")
			if !check(sized(lunID, 1024), false).TooShort {
				t.Error("the status would call the disk missing")
			}
			wantCheck(t, check(sized(otherLUNID, 1024), false), haven.No, "is not the one")
			wantCheck(t, check(sized(lunID, 2048), false), haven.Yes, "")
			wantCheck(t, check(sized(lunID, 4096), false), haven.Yes, "")
			wantCheck(t, check(device{}, false, "/p"), haven.Yes, "")    // A hook activates it.
			wantCheck(t, check(sized(lunID, 1024), true), haven.Yes, "") // It was shrunk while the VM was off.
		})
	}
}

func TestRunningGuestDoesNotMigrateToAReplica(t *testing.T) {
	zvol := device{noID, fileid.BlockDevice{Bytes: 1024, Local: true}}
	for name, tt := range map[string]struct {
		disk         string
		home, target device
		met          haven.Tri
		text         string
	}{
		"ZFS volumes":              {blockDisk(""), zvol, zvol, haven.No, "is local to the VM's host"},
		"in a storage pool":        {libvirttest.VolumeDisk("p", "v"), zvol, zvol, haven.No, "is local to the VM's host"},
		"a hook provides the copy": {blockDisk(""), zvol, device{}, haven.No, "lacks its latest writes"},
		"a local copy of a LUN":    {blockDisk(""), sized(lunID, 1024), zvol, haven.No, "is local here"},
		"a LUN of a second array":  {blockDisk(""), sized(lunID, 1024), sized(otherLUNID, 1024), haven.No, "is another device"},
		"the guest only reads it":  {blockDisk("<readonly/>"), zvol, zvol, haven.Yes, ""},
		"the same LUN":             {blockDisk(""), sized(lunID, 1024), sized(lunID, 1024), haven.Yes, ""},
		"a hook activates the LUN": {blockDisk(""), sized(lunID, 1024), device{}, haven.Yes, ""},
		"DRBD with two primaries":  {blockDisk(""), sized(noID, 1024), sized(noID, 1024), haven.Yes, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, home := withDevice(t, tt.home, "/p")
			_, target := withDevice(t, tt.target, "/p")
			d := libvirttest.Running(1)
			d.XML = string(libvirttest.DomainXML("", tt.disk))
			f.Domains = append(f.Domains, d)
			live, err := home.OfRunning(t.Context(), libvirttest.VMNumber(1))
			wantCheck(t, target.Check(t.Context(), onlyDataNeed(t, live.Host, err), false)[0], tt.met, tt.text)

			// The operator has accepted the copy for a restart.
			start, err := home.Of(t.Context(), []byte(d.XML))
			wantCheck(t, target.Check(t.Context(), onlyDataNeed(t, start, err), false)[0], haven.Yes, "")
		})
	}
}
