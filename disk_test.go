package haven

import "testing"

func TestCoverageIncludes(t *testing.T) {
	c := Coverage{Paths: []string{"/srv/vms", "/dev/mapper/lun1"}, RBDPools: []string{"vms"}}
	for target, want := range map[WriteTarget]bool{
		{Path: "/srv/vms/a.img"}: true, {Path: "/srv//vms/./a.img"}: true, {Path: "/dev/mapper/lun1"}: true, {RBDPool: "vms"}: true,
		{Path: "/srv/vms2/a.img"}: false, {Path: "/dev/mapper/lun10"}: false, {Path: "/srv/vms/link/../a.img"}: false, {Path: "/srv"}: false,
		{Path: "vms"}: false, {RBDPool: "vms2"}: false, {Other: "/srv/vms"}: false, {}: false,
	} {
		if got := c.Includes(target); got != want {
			t.Errorf("%+v: got %v, want %v", target, got, want)
		}
	}
}
