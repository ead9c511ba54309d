package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// hideKVM takes /dev/kvm out of a host's sight, and leaves the machine's device as it is.
//
// The lab's guests are emulated, and need no KVM. But if only root may open the device, libvirt's probe finds KVM
// and QEMU's user does not. libvirt then takes its cached capabilities for outdated, and probes QEMU many times in
// each start, which takes ten seconds. A file that is mounted over the device would keep libvirt from giving QEMU
// a private /dev, so the host gets an overlay of /dev without it.
func hideKVM() error {
	if _, err := os.Stat("/dev/kvm"); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	const upper, work, dev = "/run/lab-dev/upper", "/run/lab-dev/work", "/run/lab-dev/dev"
	for _, dir := range []string{upper, work, dev} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := unix.Mknod(upper+"/kvm", unix.S_IFCHR, 0); err != nil { // In an overlay, device 0:0 marks a deleted file.
		return fmt.Errorf("hide /dev/kvm: %w", err)
	}
	if err := unix.Mount("overlay", dev, "overlay", 0, "lowerdir=/dev,upperdir="+upper+",workdir="+work); err != nil {
		return fmt.Errorf("lay an overlay over /dev: %w", err)
	}
	all, err := mounts()
	if err != nil {
		return err
	}
	for _, m := range all {
		if dir, name := filepath.Split(m.point); dir == "/dev/" {
			if err := unix.Mount(m.point, filepath.Join(dev, name), "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
				return fmt.Errorf("keep %s: %w", m.point, err)
			}
		}
	}
	return unix.Mount(dev, "/dev", "", unix.MS_MOVE, "")
}
