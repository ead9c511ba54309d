package libvirt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// domainXML makes a definition of "general elements|devices", or of devices alone.
func domainXML(parts string) string {
	general, devices, ok := strings.Cut(parts, "|")
	if !ok {
		general, devices = "", parts
	}
	return "<domain><future a='1'/>" + general + "<devices><emulator/>" + devices + "</devices></domain>"
}

func virtioDisk(dev, file, more string) string {
	return "<disk type='file' device='disk'><source file='" + file + "'/>" + more + "<target dev='" + dev + "' bus='virtio'/></disk>"
}

type liveCase struct{ name, stored, live, want string } // want "": as stored

func liveCases() []liveCase {
	backing := func(file, more string) string {
		return "<backingStore type='file'><source file='" + file + "'/>" + more + "</backingStore>"
	}
	cd := func(source string) string {
		return "<disk type='file' device='cdrom'>" + source + "<target dev='hdc' bus='ide'/></disk>"
	}
	slot := func(n string) string { return "<address type='pci' slot='" + n + "'/>" }
	nic := func(mac, more string) string {
		return "<interface><mac address='" + mac + "'/>" + more + "</interface>"
	}
	usb := func(more string) string {
		return "<hostdev type='usb'><source><vendor id='1'/><product id='2'/>" + more + "</source></hostdev>"
	}
	memory := func(limit, size string) string {
		return "<maxMemory slots='2' unit='KiB'>" + limit + "</maxMemory><memory unit='KiB'>" + size + "</memory><currentMemory unit='KiB'>" + size + "</currentMemory>|"
	}
	const (
		end     = "<backingStore/>"
		dimm    = "<memory model='dimm'><target><size unit='KiB'>50</size></target></memory>"
		emptied = "<metadata><adapted xmlns='" + adaptedNamespace + "'><empty drive='hdc'/></adapted></metadata>|"
	)
	a := virtioDisk("vda", "/a", "")
	return []liveCase{
		{"detected chain", a, virtioDisk("vda", "/a", backing("/b", end)), ""},
		{"listed chain", virtioDisk("vda", "/a", backing("/b", "")), virtioDisk("vda", "/a", backing("/b", backing("/c", end))), ""},
		{"copy under way", a, virtioDisk("vda", "/a", "<mirror ready='yes'><source file='/new'/></mirror>"), ""},
		{"committed layer", virtioDisk("vda", "/a", backing("/b", backing("/c", end))), virtioDisk("vda", "/a", backing("/c", end)), virtioDisk("vda", "/a", backing("/c", end))},
		{"pulled layer", virtioDisk("vda", "/a", backing("/b", "")), virtioDisk("vda", "/a", end), virtioDisk("vda", "/a", end)},
		{
			"pivot keeps settings",
			virtioDisk("vda", "/a", "<driver type='raw' cache='none'/><future/>"),
			"<disk type='block' device='disk'><driver type='qcow2'/><source dev='/dev/b' index='2'/><target dev='vda' bus='virtio'/><alias name='virtio-disk0'/></disk>",
			"<disk type='block' device='disk'><driver type='qcow2' cache='none'/><future/><source dev='/dev/b'/><target dev='vda' bus='virtio'/></disk>",
		},
		{"other server", cd("<source name='i'><host name='x'/></source>"), cd("<source name='i'><host name='y'/></source>"), cd("<source name='i'><host name='y'/></source>")},
		{"attached", a + nic("1", ""), a + virtioDisk("vdb", "/b", "<alias name='virtio-disk1'/>") + nic("1", ""), a + virtioDisk("vdb", "/b", "") + nic("1", "")},
		{"detached", a + virtioDisk("vdb", "/b", ""), a, a},
		{"only disk exchanged", a, virtioDisk("vdb", "/b", ""), virtioDisk("vdb", "/b", "")},
		{"transient overlay", virtioDisk("vda", "/a", "<transient/>"), virtioDisk("vda", "/a.TRANSIENT-vm", "<transient/>"), ""},
		{"ejected", cd("<source file='/i'/>"), cd(""), cd("")},
		{"inserted", cd(""), cd("<source file='/i'/>"), cd("<source file='/i'/>")},
		{"optional image missing", cd("<source file='/i' startupPolicy='optional'/>"), cd(""), ""},
		{"emptied by Haven", cd("<source file='/i'/>"), emptied + cd(""), ""},
		{"pending edits", "<memory unit='KiB'>9</memory><metadata><x/></metadata>|" + nic("1", ""), "<memory unit='KiB'>5</memory>|<sound/><controller type='ide'/>", ""},
		{"pending MAC", nic("2", slot("3")), nic("1", slot("3")), ""},
		{"pending address", nic("1", slot("4")), nic("1", slot("3")), ""},
		{"hot-plugged", nic("1", slot("3")), nic("1", slot("3")) + nic("2", slot("4")) + usb("") + "<controller type='scsi' index='0'/>", nic("1", slot("3")) + nic("2", slot("4")) + usb("") + "<controller type='scsi' index='0'/>"},
		{"second of a kind", "<rng>" + slot("4") + "</rng>", "<rng>" + slot("3") + "</rng><rng>" + slot("4") + "</rng>", "<rng>" + slot("4") + "</rng><rng>" + slot("3") + "</rng>"},
		{"resolved USB address", usb(""), usb("<address bus='1' device='7'/>"), ""},
		{
			"clash with a pending device",
			nic("1", "<boot order='1'/><alias name='ua-x'/>"+slot("3")),
			virtioDisk("vdb", "/b", "<boot order='1'/><alias name='ua-x'/>"+slot("3")),
			nic("1", "<boot order='1'/><alias name='ua-x'/>"+slot("3")) + virtioDisk("vdb", "/b", ""),
		},
		{"memory module", memory("500", "200"), memory("500", "150") + dimm, memory("500", "250") + dimm},
		{"no room for the module", memory("220", "200"), memory("500", "150") + dimm, ""},
	}
}

func TestLiveDevicesAreMergedIntoTheDefinition(t *testing.T) {
	for _, c := range liveCases() {
		t.Run(c.name, func(t *testing.T) {
			want := domainXML(c.want)
			if c.want == "" {
				want = domainXML(c.stored)
			}
			got, err := mergeLiveDevices(domainXML(c.stored), domainXML(c.live))
			if err != nil || got != want {
				t.Fatalf("%v\n got %s\nwant %s", err, got, want)
			}
			if again, err := mergeLiveDevices(got, domainXML(c.live)); err != nil || again != got {
				t.Errorf("a second merge changes it: %v\n%s", err, again)
			}
		})
	}
}

// An active domain's definition is read again when libvirt rewrites its state file, and
// not otherwise.
func TestDefinitionIsReadWhenStateFileChanges(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	dir := t.TempDir()
	c := newClient(t, f, func(o *Options) { o.StateDir, o.DefinitionAge = dir, time.Hour })
	reads := func() int {
		before := f.Count(libvirttest.ProcXML)
		if _, err := c.Inventory(t.Context()); err != nil {
			t.Fatal(err)
		}
		return f.Count(libvirttest.ProcXML) - before
	}
	for i := range 2 {
		path, at := filepath.Join(dir, "vm1.xml"), time.Unix(int64(i+1), 0)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
		if changed, idle := reads(), reads(); changed != 3 || idle != 0 { // the stored, the migratable and the full form
			t.Errorf("%d reads after a change, %d without", changed, idle)
		}
	}
}
