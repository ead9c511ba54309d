package libvirttest

import (
	"fmt"
	"strings"
	"uuid"

	"github.com/haven-ha/haven"
)

// UUIDOf returns the bytes of a VM's UUID.
func UUIDOf(id haven.VMID) [16]byte { return uuid.MustParse(string(id)) }

// VMNumber returns the n-th VM id of a test.
func VMNumber(n int) haven.VMID {
	return haven.VMID(fmt.Sprintf("%08d-2222-4333-8444-555555555555", n))
}

// NumberedXML returns a definition without devices for a test's n-th VM.
func NumberedXML(n int) string {
	return fmt.Sprintf(`<domain type='qemu'><name>vm%d</name><uuid>%s</uuid><memory unit='KiB'>%d</memory><vcpu>2</vcpu><os><type>hvm</type></os></domain>`,
		n, VMNumber(n), 65536+1)
}

// DomainXML is a small VM with more top-level elements and devices.
func DomainXML(top, devices string) []byte {
	return fmt.Appendf(nil, `<domain type='qemu'><name>guest</name><uuid>%s</uuid><memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features>%s
  <devices>%s<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>`, VMNumber(1), top, devices)
}

// WithOS adds elements to the os element of a definition.
func WithOS(xml []byte, elements string) []byte {
	return []byte(strings.Replace(string(xml), "</os>", elements+"</os>", 1))
}

// FileDisk returns the disk element of a file, with more attributes in its source.
func FileDisk(path, format, attributes string) string {
	return fmt.Sprintf("<disk type='file'><driver name='qemu' type='%s'/><source file='%s' %s/><target dev='vda' bus='virtio'/></disk>", format, path, attributes)
}

// VolumeDisk returns the disk element of a volume.
func VolumeDisk(pool, name string) string {
	return fmt.Sprintf("<disk type='volume'><driver name='qemu' type='raw'/><source pool='%s' volume='%s'/><target dev='vda' bus='virtio'/></disk>", pool, name)
}

// CDROM returns the disk element of a CD drive with an image.
func CDROM(path string) string {
	return fmt.Sprintf("<disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source file='%s'/><target dev='hdc' bus='ide'/></disk>", path)
}
