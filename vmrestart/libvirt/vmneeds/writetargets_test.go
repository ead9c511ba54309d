package vmneeds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
)

func TestWriteTargetsListAllThatAVMCanWrite(t *testing.T) {
	const (
		plain  = `<disk type='file' device='disk'><source file='/srv/a.img'/></disk>`
		volume = `<disk type='volume' device='disk'><source pool='p' volume='a.img'/></disk>`
		other  = "other"
	)
	firmware := haven.VMNeeds{FirmwareState: true, Listed: true, Host: []haven.Need{
		{Kind: haven.NeedDisk, Name: "/srv/a.img"}, {Kind: haven.NeedDisk, Name: "/ro/base.img"}, {Kind: haven.NeedDisk, Name: "/nfs/vm_VARS.fd"},
	}}
	for _, c := range []struct {
		name, devices, rest string
		needs               haven.VMNeeds
		want                []string
	}{
		{name: "no disk"},
		{name: "file and block", devices: plain + `<disk type='block' device='lun'><source dev='/dev/mapper/x'/></disk>`, want: []string{"/dev/mapper/x", "/srv/a.img"}},
		{name: "read-only things", want: []string{"/srv/top.qcow2"}, devices: `
			<disk type='file' device='disk'><source file='/srv/top.qcow2'/><backingStore type='file'><source file='/ro/base.img'/></backingStore></disk>
			<disk type='file' device='cdrom'><source file='/iso/a.iso'/></disk><disk type='file' device='cdrom'/>
			<disk type='file' device='disk'><source file='/ro/b.img'/><readonly/></disk>
			<filesystem type='mount'><source dir='/ro/dir'/><target dir='x'/><readonly/></filesystem>`},
		{name: "shareable disk and floppy", want: []string{"/srv/f.img", "/srv/s.img"}, devices: `
			<disk type='file' device='disk'><source file='/srv/s.img'/><shareable/></disk><disk type='file' device='floppy'><source file='/srv/f.img'/></disk>`},
		{name: "data file and block copy", want: []string{"/data/a.raw", "/new/a.img", "/srv/a.qcow2"}, devices: `
			<disk type='file' device='disk'><source file='/srv/a.qcow2'><dataStore type='file'><source file='/data/a.raw'/></dataStore></source>
			<mirror type='file' job='copy'><source file='/new/a.img'/></mirror></disk>`},
		{name: "RBD", devices: `<disk type='network' device='disk'><source protocol='rbd' name='vms/ns/a'/></disk>`, want: []string{"RBD pool vms"}},
		{name: "RBD without a pool", devices: `<disk type='network' device='disk'><source protocol='rbd' name='a'/></disk>`, want: []string{other}},
		{name: "iSCSI in QEMU", devices: `<disk type='network' device='disk'><source protocol='iscsi' name='vms/1'/></disk>`, want: []string{other}},
		{name: "NVMe", devices: `<disk type='nvme' device='disk'><source type='pci' namespace='1'/></disk>`, want: []string{other}},
		{name: "directory", devices: `<filesystem type='mount'><source dir='/export'/><target dir='x'/></filesystem>`, want: []string{"/export"}},
		{name: "virtiofsd socket", devices: `<filesystem type='mount'><source socket='/run/fs.sock'/><target dir='x'/></filesystem>`, want: []string{other}},
		{name: "host device", devices: `<hostdev mode='subsystem' type='scsi'><source protocol='iscsi' name='iqn/1'/></hostdev>`, want: []string{other}},
		{name: "command line", want: []string{other}, rest: `<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-drive'/><arg value='file=/x'/></commandline>`},
		{name: "damaged", devices: "<disk", want: []string{other}},
		{
			name: "volume", devices: volume + `<disk type='volume' device='cdrom'><source pool='iso' volume='a.iso'/></disk>`,
			needs: haven.VMNeeds{Disks: []string{"/pool/a.img", "/iso/a.iso"}}, want: []string{"/pool/a.img"},
		},
		{name: "volume whose path is not known", devices: volume + plain, needs: haven.VMNeeds{Disks: []string{"/srv/a.img"}}, want: []string{"/srv/a.img", other}},
		{
			name: "RBD volume", devices: volume, want: []string{"RBD pool vms"},
			needs: haven.VMNeeds{Host: []haven.Need{{Kind: NeedVolume, Name: "p/a.img", Value: "server=mon&source=rbd:vms"}}},
		},
		{
			name: "shared firmware state", needs: firmware, want: []string{"/nfs/vm_VARS.fd", "/srv/a.img"},
			devices: plain + `<disk type='file' device='disk'><source file='/ro/base.img'/><readonly/></disk>`,
		},
		{name: "local firmware state", devices: plain, needs: haven.VMNeeds{FirmwareState: true, Listed: true}, want: []string{"/srv/a.img"}},
		{name: "firmware state not located", devices: plain, needs: haven.VMNeeds{FirmwareState: true}, want: []string{"/srv/a.img", other}},
		{name: "NVRAM on RBD", rest: `<os><nvram type='network'><source protocol='rbd' name='vars/a'/></nvram></os>`, want: []string{"RBD pool vars"}},
	} {
		var got []string
		for _, target := range ParseWrites(fmt.Appendf(nil, "<domain>%s<devices>%s</devices></domain>", c.rest, c.devices)).Targets(c.needs) {
			if target.Other != "" {
				target.Other = other
			}
			got = append(got, target.String())
		}
		if slices.Sort(got); !slices.Equal(slices.Compact(got), c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestInterfacesWithoutATapAreDetected(t *testing.T) {
	for device, want := range map[string]bool{
		`<interface type='bridge'><source bridge='br0'/></interface>`:                                   false,
		`<interface type='network'><source network='default'/></interface>`:                             false,
		`<interface type='ethernet'/>`:                                                                  false,
		`<interface type='direct'><source dev='eth0' mode='bridge'/></interface>`:                       true,
		`<interface type='vhostuser'><source type='unix' path='/run/vhost' mode='client'/></interface>`: true,
		`<interface type='user'/>`:                                                                      true,
	} {
		if got := ParseWrites([]byte("<domain><devices>" + device + "</devices></domain>")).HasInterfaceWithoutTap(); got != want {
			t.Errorf("%s: got %t", device, got)
		}
	}
}
