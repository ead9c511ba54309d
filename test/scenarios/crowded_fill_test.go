//go:build lab

package scenarios

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"uuid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// libvirtDefinitions is where libvirt keeps its definitions, and reads them after a SIGHUP.
const libvirtDefinitions = "/etc/libvirt/qemu"

// haltingFirmware is a file on the shared storage that has only the instruction HLT. A VM with it runs, but
// takes no CPU time for a boot.
const haltingFirmware = "halt.rom"

// idleVMXML takes a name, a UUID and the shared directory.
const idleVMXML = `<domain type='qemu'>
  <name>%[1]s</name>
  <uuid>%[2]s</uuid>
  <memory unit='MiB'>16</memory>
  <vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type><loader type='rom'>%[3]s/` + haltingFirmware + `</loader></os>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/>
      <source file='%[3]s/%[1]s.qcow2'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
`

const (
	// otherImagesPerVM is how many images that belong to no VM the folder has for each definition.
	otherImagesPerVM = 3
	// protectedShare, divided into the size, is the number of protected VMs on each host. Each takes a start of QEMU.
	protectedShare = 30
	// fillLimit bounds each step of filling the site.
	fillLimit = 5 * time.Minute
)

// fill creates the site's images and definitions. It returns a protected VM of the full host, which is shut off.
func (c *crowdedSite) fill() (subject string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), fillLimit)
	defer cancel()
	image := c.emptyImage()
	for i := range otherImagesPerVM * c.size {
		c.writeShared(fmt.Sprintf("other-%d.qcow2", i), image)
	}
	const halt, firmwareSize = 0xf4, 64 << 10
	c.writeShared(haltingFirmware, bytes.Repeat([]byte{halt}, firmwareSize))

	toProtect := map[*lab.Host][]string{}
	for i := range c.size {
		h := []*lab.Host{c.full, c.firstMaster, c.full, c.victim}[i%4]
		name := fmt.Sprintf("vm-%d", i)
		c.writeShared(name+".qcow2", image)
		definition := fmt.Sprintf(idleVMXML, name, uuid.NewV4(), lab.HostStorePath)
		c.ok(os.WriteFile(h.Path(filepath.Join(libvirtDefinitions, name+".xml")), []byte(definition), 0o600))
		if len(toProtect[h]) < c.size/protectedShare {
			toProtect[h] = append(toProtect[h], name)
		}
	}
	c.ok(c.lab.Each(func(h *lab.Host) error { return h.Signal(ctx, "libvirtd", syscall.SIGHUP) }))
	c.awaitVMs(ctx, c.size, "listed", func(client.VM) bool { return true })

	c.runOnce(ctx, toProtect)
	return toProtect[c.full][0]
}

// runOnce starts and stops VMs, because a VM becomes protected when it first runs. To save time, the start guard
// is not asked.
func (c *crowdedSite) runOnce(ctx context.Context, vms map[*lab.Host][]string) {
	c.t.Helper()
	total := 0
	for h, names := range vms {
		total += len(names)
		c.hookRuns(h, "true")
		defer c.hookRuns(h, binaries+"/havend")
	}
	c.virshForEach(ctx, "start", vms)
	c.progress("%d VMs run", total)
	c.awaitVMs(ctx, total, "protected", func(v client.VM) bool { return v.Protected })
	c.virshForEach(ctx, "destroy", vms)
	c.awaitVMs(ctx, total, "protected and shut off", func(v client.VM) bool { return v.Protected && isShutOff(v) })
}

func isShutOff(v client.VM) bool { return v.State == haven.VMShutOff && v.Desired == "stopped" }

// emptyImage returns the smallest qcow2 file.
func (c *crowdedSite) emptyImage() []byte {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "empty.qcow2")
	create := exec.CommandContext(c.t.Context(), "qemu-img", "create", "-q", "-f", "qcow2", "-o", "cluster_size=512", path, "1M")
	c.ok(create.Run())
	image, err := os.ReadFile(path)
	c.ok(err)
	return image
}

func (c *crowdedSite) writeShared(name string, data []byte) {
	c.t.Helper()
	c.ok(os.WriteFile(filepath.Join(c.lab.ExportDir(), name), data, 0o644))
}

// virshForEach applies a command to some VMs of each host, with one virsh for each host.
func (c *crowdedSite) virshForEach(ctx context.Context, command string, vms map[*lab.Host][]string) {
	c.t.Helper()
	c.ok(c.lab.Each(func(h *lab.Host) error {
		_, err := h.Virsh(ctx, command+" "+strings.Join(vms[h], "; "+command+" "))
		return err
	}))
}

// awaitVMs waits until the cluster lists enough of the VMs that fill has defined in some state.
func (c *crowdedSite) awaitVMs(ctx context.Context, want int, state string, inState func(client.VM) bool) {
	c.t.Helper()
	var found int
	err := awaitAnswer(ctx, c, "/v1/vms", func(vms []client.VM) bool {
		found = 0
		for _, v := range vms {
			if strings.HasPrefix(v.Name, "vm-") && inState(v) {
				found++
			}
		}
		return found == want
	})
	if err != nil {
		c.t.Fatalf("%d of %d VMs are %s: %v", found, want, state, err)
	}
	c.progress("%d VMs are %s", want, state)
}
