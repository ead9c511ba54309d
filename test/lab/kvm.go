package lab

import (
	"os"
	"path/filepath"
)

// The lab's guests are emulated, and need no KVM. But if only root may open /dev/kvm, libvirt's probe finds KVM
// and QEMU's user does not. libvirt then takes its cached capabilities for outdated, and probes QEMU many times in
// each start, which takes ten seconds. On such a machine the hosts get an empty file in place of the device.

const kvmDevice = "/dev/kvm"

// onlyRootHasKVM reports whether the machine has a KVM device that no other user may open.
func onlyRootHasKVM() bool {
	info, err := os.Stat(kvmDevice)
	return err == nil && info.Mode().Perm()&0o066 == 0
}

// qemuConfForMachine returns the hosts' qemu.conf.
func qemuConfForMachine() string {
	if !onlyRootHasKVM() {
		return qemuConf
	}
	return qemuConf + "# libvirt cannot move the file that hides /dev/kvm into a private /dev.\nnamespaces = [ ]\n"
}

// hideKVM covers such a device in a host's mount namespace.
func (s *spec) hideKVM(host string) error {
	if !onlyRootHasKVM() {
		return nil
	}
	cover := filepath.Join(s.hostDir(host), "no-kvm")
	if err := os.WriteFile(cover, nil, 0o600); err != nil {
		return err
	}
	return bind(cover, kvmDevice)
}
