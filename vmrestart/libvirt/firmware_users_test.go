package libvirt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestFirmwarePathIsReservedForOneVM(t *testing.T) {
	domain := func(n int, name, boot string) string {
		return "<domain><name>" + name + "</name><uuid>" + string(libvirttest.VMNumber(n)) + "</uuid>" + boot + "</domain>"
	}
	dir := libvirttest.WriteTree(t, map[string]string{
		"etc/web.xml":    domain(1, "web", "<os firmware='efi'/>"),
		"etc/safe.xml":   domain(5, "safe", "<devices><tpm><backend type='emulator'/></tpm></devices>"),
		"etc/rd.xml":     domain(6, "rd", "<os><nvram>/v/a&amp;b.fd</nvram></os>"),
		"etc/broken.xml": "<domain",
		"run/db.xml":     "<domstatus>" + domain(2, "db", "<os><nvram>/v/db.fd</nvram></os>") + "</domstatus>",
	})
	c := New(Options{ConfigDir: dir + "/etc", StateDir: dir + "/run", SaveDir: "/v/save"})
	t.Cleanup(c.Close)
	for _, tt := range []struct {
		vm         int
		path, want string
	}{
		{3, "/v/nvram/web_VARS.fd", "web"},
		{1, "/v/nvram/web_VARS.fd", ""},
		{3, "/v//db.fd", "db"},
		{3, "/swtpm/" + string(libvirttest.VMNumber(5)) + "/tpm2", "safe"},
		{3, "/v/a&b.fd", "rd"},
		{3, "", ""},
		{4, "", ""},
		{3, "/v/new.fd", ""},
		{3, "/v/new.fd", ""},
		{4, "/v/new.fd", string(libvirttest.VMNumber(3))},
	} {
		if got := c.ReserveFirmwarePath(libvirttest.VMNumber(tt.vm), tt.path); got != tt.want {
			t.Errorf("%+v: the other VM is %q", tt, got)
		}
	}
}

func TestOnlyDefinitionsThatMayUseAFirmwarePathAreParsed(t *testing.T) {
	files := map[string]string{}
	for n := range 500 {
		boot := fmt.Sprintf("<nvram>/v/nvram/vm%03d_VARS.fd</nvram></os>", n)
		files[fmt.Sprintf("vm%03d.xml", n)] = strings.Replace(libvirttest.NumberedXML(n), "</os>", boot, 1)
	}
	if parsed := possibleUsersIn(libvirttest.WriteTree(t, files), "/v/nvram/vm007_VARS.fd"); len(parsed) != 1 {
		t.Errorf("%d definitions were parsed, want 1", len(parsed))
	}
}

func TestWithNVRAMChangesBothDefinitions(t *testing.T) {
	c := New(Options{})
	t.Cleanup(c.Close)
	for _, boot := range []string{
		"<os firmware='efi'><type>hvm</type></os>",
		"<os><loader readonly='yes' type='pflash'>/code</loader><nvram template='/t'/></os>",
		"<os><nvram>/old</nvram></os>",
		"<os><nvram type='file'><source file='/old'/></nvram></os>",
		"<os><varstore path='/old'/></os>",
	} {
		stored := "<domain><name>web</name>" + boot + "<devices></devices></domain>"
		running := strings.Replace(stored, "<devices>", "<devices><rng/>", 1)
		changed, err := WithNVRAM(WithPersistent([]byte(running), []byte(stored)), "/a&b")
		if err != nil {
			t.Fatal(err)
		}
		persistent, err := Persistent(changed)
		if err != nil || strings.Contains(string(persistent), "<rng") {
			t.Fatalf("the persistent definition is %s, %v", persistent, err)
		}
		for _, xml := range [][]byte{changed, persistent} {
			if got, _, err := c.FirmwarePathsIn(xml); got != "/a&b" {
				t.Errorf("%s has the path %q, %v", xml, got, err)
			}
		}
	}
}
