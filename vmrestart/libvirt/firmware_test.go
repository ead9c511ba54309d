package libvirt

import (
	"testing"

	"libvirt.org/go/libvirtxml"
)

func TestFirmwarePathsFollowLibvirtsDefaults(t *testing.T) {
	const (
		uuid   = "5b1d0c1e-0000-4000-8000-000000000004"
		nvram  = "/var/lib/libvirt/qemu/nvram/vm_VARS"
		swtpm  = "/var/lib/libvirt/swtpm/" + uuid
		loader = "<loader readonly='yes' type='pflash'>/code.fd</loader>"
	)
	tpm := func(backend string) string { return "<devices><tpm>" + backend + "</tpm></devices>" }
	for _, tc := range []struct{ xml, nvram, tpm string }{
		{"<os/>", "", ""},
		{"<os firmware='efi'/>", nvram + ".fd", ""},
		{"<os firmware='efi'><loader secure='yes'/><nvram format='qcow2'/></os>", nvram + ".qcow2", ""},
		{"<os firmware='efi'><loader stateless='yes'/></os>", "", ""},
		{"<os>" + loader + "<nvram template='/vars.fd'/></os>", nvram + ".fd", ""},
		{"<os>" + loader + "<nvram>/srv/a.fd</nvram></os>", "/srv/a.fd", ""},
		{"<os>" + loader + "<nvram type='file'><source file='/srv/a.fd'/></nvram></os>", "/srv/a.fd", ""},
		{"<os>" + loader + "<nvram type='block'><source dev='/dev/vg/a'/></nvram></os>", "/dev/vg/a", ""},
		{"<os>" + loader + "<nvram type='network'><source protocol='iscsi' name='a'/></nvram></os>", "", ""},
		{"<os><loader readonly='no' type='pflash'>/srv/all.fd</loader></os>", "/srv/all.fd", ""},
		{tpm("<backend type='emulator'/>"), "", swtpm + "/tpm2"},
		{tpm("<backend type='emulator' version='1.2'/>"), "", swtpm + "/tpm1.2"},
		{tpm("<backend type='emulator'><source type='dir' path='/srv/tpm'/></backend>"), "", "/srv/tpm"},
		{tpm("<backend type='emulator'><source type='file' path='/srv/tpm.bin'/></backend>"), "", "/srv/tpm.bin"},
		{tpm("<backend type='passthrough'><device path='/dev/tpm0'/></backend>"), "", ""},
	} {
		var d libvirtxml.Domain
		if err := d.Unmarshal("<domain><name>vm</name><uuid>" + uuid + "</uuid>" + tc.xml + "</domain>"); err != nil {
			t.Fatal(err)
		}
		o := Options{}.withDefaults()
		if got, err := o.nvramPath(&d); got != tc.nvram || err != nil || o.tpmPath(&d) != tc.tpm {
			t.Errorf("%s: got %q, %q, %v", tc.xml, got, o.tpmPath(&d), err)
		}
	}
}
