package libvirt

import (
	"slices"
	"testing"
)

func TestMirrorsListsJobsThatLeaveNoTrace(t *testing.T) {
	for mirror, want := range map[string][]Mirror{
		"": nil,
		"<mirror type='file' file='/b' format='qcow2' job='copy'><format type='qcow2'/><source file='/b' index='2'/></mirror>": {{"vda", FileLayer("/b", "qcow2")}},
		"<mirror type='file' job='active-commit'><format type='raw'/><source file='/base'/></mirror>":                          nil,
		"<mirror type='block' job='active-commit'><format type='raw'/><source dev='/dev/b'/></mirror>":                         {{"vda", Layer{Name: `dev="/dev/b"`, Path: "/dev/b", Format: "raw"}}},
	} {
		got, err := mirrors("<domain><devices>" + virtioDisk("vda", "/a", mirror) + "</devices></domain>")
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %+v, %v", mirror, got, err)
		}
	}
}
