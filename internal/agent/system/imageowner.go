package system

import (
	"github.com/haven-ha/haven/internal/agent/host/imageowner"
	"github.com/haven-ha/haven/internal/daemon/imageguard"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// openImageOwners returns nil if this program cannot run the child processes for that.
func (r Real) openImageOwners(closers *[]func() error) *imageowner.Machine {
	if len(r.ImageChild) == 0 {
		return nil
	}
	// These children are counted apart from r.Images, so that hung ones keep no copy from being destroyed.
	watch := imagelock.NewChildren(r.ImageChild...).NewWatch()
	*closers = append(*closers, func() error { watch.Close(); return nil })
	return &imageowner.Machine{
		ActiveVMs:     libvirt.NewActiveVMs(libvirt.Options{}).List,
		ChangesOwners: libvirt.Options{}.ChangesOwners,
		Mounts:        fileid.ReadMounts,
		CheckOwners:   watch.Check,
		Unsquashed:    imagelock.NewChildren(r.ImageChild...).Unsquashed,
		SetContested:  imageguard.RunDir.SetContested,
	}
}
