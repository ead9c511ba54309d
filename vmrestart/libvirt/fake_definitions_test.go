package libvirt

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
)

func uuidOf(id haven.VMID) (u [16]byte) {
	b, _ := hex.DecodeString(strings.ReplaceAll(string(id), "-", ""))
	copy(u[:], b)
	return u
}

// vmNumber returns the n-th VM id of a test.
func vmNumber(n int) haven.VMID {
	return haven.VMID(fmt.Sprintf("%08d-2222-4333-8444-555555555555", n))
}

func testXML(n int) string {
	return fmt.Sprintf(`<domain type='qemu'><name>vm%d</name><uuid>%s</uuid><memory unit='KiB'>%d</memory><vcpu>2</vcpu><os><type>hvm</type></os></domain>`,
		n, vmNumber(n), 65536+1)
}

// needXML is a small VM with more top-level elements and devices.
func needXML(top, devices string) []byte {
	return fmt.Appendf(nil, `<domain type='qemu'><name>guest</name><uuid>%s</uuid><memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features>%s
  <devices>%s<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>`, vmNumber(1), top, devices)
}

func withOS(xml []byte, elements string) []byte {
	return []byte(strings.Replace(string(xml), "</os>", elements+"</os>", 1))
}

func fileDisk(path, format, attributes string) string {
	return fmt.Sprintf("<disk type='file'><driver name='qemu' type='%s'/><source file='%s' %s/><target dev='vda' bus='virtio'/></disk>", format, path, attributes)
}

func volumeDisk(pool, name string) string {
	return fmt.Sprintf("<disk type='volume'><driver name='qemu' type='raw'/><source pool='%s' volume='%s'/><target dev='vda' bus='virtio'/></disk>", pool, name)
}

func cdrom(path string) string {
	return fmt.Sprintf("<disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source file='%s'/><target dev='hdc' bus='ide'/></disk>", path)
}
