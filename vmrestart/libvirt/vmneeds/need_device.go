package vmneeds

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// This file compares block devices in what their identity does not show. Older versions ignore these
// fields of a need's query.
const (
	// deviceSize is the device's size in bytes on the VM's host.
	deviceSize = "size"
	// deviceInUse is set for a migration if the guest writes to the device. It is inUseLocal or "yes".
	deviceInUse = "in-use"
	inUseLocal  = "local"
)

func (n Needs) blockDevice(path string) fileid.BlockDevice {
	if n.readDevice != nil {
		return n.readDevice(path)
	}
	return fileid.ReadBlockDevice(path)
}

// describeDevice adds to a need's query what this host knows about the block device at path, which has the
// identity id. It adds nothing for a file. source names the image as LocalImage does.
func (l *needList) describeDevice(query url.Values, source, path, id string) {
	if id == "" || fileid.FileSystem(id) != "" {
		return
	}
	device := l.blockDevice(path)
	if device.Bytes == 0 {
		return
	}
	query.Set(deviceSize, strconv.FormatUint(device.Bytes, 10))
	switch {
	case !l.inUse[source]:
	case device.Local:
		query.Set(deviceInUse, inUseLocal)
	default:
		query.Set(deviceInUse, "yes")
	}
}

// checkDevice compares this host's block device at a path with that of the VM's host, which has the identity id.
// It applies to restart.shared_paths too. A device that is absent passes, because a hook may activate it.
func (n Needs) checkDevice(ctx context.Context, path, id string, want url.Values) haven.NeedCheck {
	size, err := strconv.ParseUint(want.Get(deviceSize), 10, 64)
	if err != nil { // It is a file, or an older version listed it.
		return needMet()
	}
	here := n.blockDevice(path)
	if want.Has(deviceInUse) && n.declaredShared(path) {
		if why := n.whyReplica(ctx, path, id, want, here); why != "" {
			return needUnmet(fmt.Sprintf("disk %s %s, so the guest would go on with a copy that lacks its latest writes", path, why),
				"move the disk to shared storage; or shut the VM down, update the copy, and then move the VM")
		}
	}
	if here.Bytes > 0 && here.Bytes < size {
		return haven.NeedCheck{
			Met: haven.No, TooShort: true, Problem: fmt.Sprintf("disk %s has %d bytes, but %d on the VM's host", path, here.Bytes, size),
			Fix: "rescan it with 'rescan-scsi-bus.sh --resize', and then 'multipathd resize map' or 'lvchange --refresh' if it uses these",
		}
	}
	return needMet()
}

// whyReplica returns why a device in restart.shared_paths is certainly not the one that the guest writes to, or "".
// The operator accepts such a copy for a restart. A running guest has cached what it wrote, and would corrupt it.
func (n Needs) whyReplica(ctx context.Context, path, id string, want url.Values, here fileid.BlockDevice) string {
	switch {
	case want.Get(deviceInUse) == inUseLocal:
		return "is local to the VM's host"
	case here.Local:
		return "is local here"
	case here.Bytes == 0 || !fileid.Shared(id):
		return ""
	}
	if own, err := n.Files.Identify(ctx, path); err == nil && fileid.Shared(own) && !fileid.Same(id, own) {
		return "is another device than on the VM's host"
	}
	return ""
}
