package failover

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
)

// unsquashedFindings reports the NFS mounts on which a host's libvirt can take an image from a running VM. Haven
// cannot prevent that, because libvirt runs no hook when a disk is attached.
func unsquashedFindings(f Facts) (all []finding) {
	for i := range f.Hosts {
		h := &f.Hosts[i]
		for _, point := range h.Setup.UnsquashedMounts {
			detail := fmt.Sprintf("%s is exported without root_squash, so a failed 'virsh attach-disk' takes a running VM's image from it", point)
			fix := "Export it with root_squash, as the NFS recipe shows. " +
				"Or give all images to QEMU's user, set dynamic_ownership = 0 in /etc/libvirt/qemu.conf on {host}, and restart libvirt"
			all = append(all, blocking(client.CauseRootNotSquashed, h.ID, detail, fix).asRisk())
		}
	}
	return all
}
