package libvirt

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
)

// liveFlags ask for what an active domain runs with. In the migratable form libvirt leaves
// out what holds for this process only: aliases, allocated ports, tap names, block jobs.
const liveFlags = lv.DomainXMLSecure | lv.DomainXMLMigratable

// mergeLiveDevices returns the stored definition with the disks of the live one, and with the
// other devices that only the live one has. If there is no such difference, it returns
// stored as it is.
func mergeLiveDevices(stored, live string) (string, error) {
	if stored == live {
		return stored, nil
	}
	m, err := newLiveMerge(stored, live)
	if err != nil {
		return "", err
	}
	if m.storedDevices == nil || m.liveDevices == nil {
		return stored, nil
	}
	attached := m.mergeLiveDisks(func(*xmlNode) bool { return true })
	m.add(append(attached, m.fittingMemory(hotPlugged(m.storedDevices, m.liveDevices))...))
	return m.stored.result(), nil
}

// liveMerge holds the two definitions of an active domain while they are merged.
type liveMerge struct {
	stored, live               *splicer
	storedDevices, liveDevices *xmlNode   // their devices elements
	detached                   []*xmlNode // disks removed from the stored definition
}

func newLiveMerge(stored, live string) (m liveMerge, err error) {
	if m.stored, err = newSplicer(stored); err != nil {
		return m, err
	}
	if m.live, err = newSplicer(live); err != nil {
		return m, err
	}
	m.storedDevices, m.liveDevices = m.stored.root.child("devices"), m.live.root.child("devices")
	return m, nil
}

// diskSlot identifies a drive as the guest sees it.
type diskSlot struct{ device, bus, target string }

func slotOf(disk *xmlNode) diskSlot {
	return diskSlot{disk.attr("device"), disk.child("target").attr("bus"), targetOf(disk)}
}

// mergeLiveDisks updates and removes the selected stored disks. It returns the selected live disks that
// the stored definition lacks.
func (m *liveMerge) mergeLiveDisks(selected func(disk *xmlNode) bool) []*xmlNode {
	skip := func(disk *xmlNode) bool { return !selected(disk) }
	attached := slices.DeleteFunc(m.liveDevices.all("disk"), skip)
	for _, disk := range slices.DeleteFunc(m.storedDevices.all("disk"), skip) {
		i := slices.IndexFunc(attached, func(live *xmlNode) bool { return slotOf(live) == slotOf(disk) })
		if i < 0 {
			m.stored.remove(disk)
			m.detached = append(m.detached, disk)
			continue
		}
		if live := attached[i]; !sameChain(disk, live) && !m.differsForThisBoot(disk, live) {
			m.replaceMedium(disk, live)
		}
		attached = slices.Delete(attached, i, i+1)
	}
	return attached
}

// differsForThisBoot recognises differences that a start made, not a user: the overlay of
// a transient disk, and a drive that is empty because its image was missing.
func (m *liveMerge) differsForThisBoot(disk, live *xmlNode) bool {
	if disk.child("transient") != nil && live.child("transient") != nil {
		return true
	}
	if !removableDrive(disk) || imageOf(live) != "" {
		return false
	}
	policy := disk.child("source").attr("startupPolicy")
	return policy == "optional" || slices.Contains(emptiedDrives(m.live.root), disk.child("target").attr("dev"))
}

// keepsWrites reports whether a disk has an image that keeps what the guest writes.
func keepsWrites(disk *xmlNode) bool {
	return imageOf(disk) != "" && !removableDrive(disk) && len(disk.all("readonly", "transient")) == 0
}

// imageOf identifies the image of a disk or backingStore element; "" means none.
func imageOf(layer *xmlNode) string {
	source := layer.child("source")
	var parts []string
	for _, name := range []string{"file", "dev", "dir", "pool", "volume", "protocol", "name", "query", "path", "namespace"} {
		if v := source.attr(name); v != "" {
			parts = append(parts, name+"="+strconv.Quote(v))
		}
	}
	for _, c := range append(source.all("host", "address", "snapshot"), source.child("slices").elements()...) {
		parts = append(parts, c.signature())
	}
	return strings.Join(parts, " ")
}

func formatOf(layer *xmlNode) string {
	if layer.name == "disk" {
		return layer.child("driver").attr("type")
	}
	return layer.child("format").attr("type")
}

// sameChain reports whether a stored disk opens the images that the live one has open.
// Where a definition does not list backing images, libvirt reads them from the image
// headers, so only the layers that both list are compared.
func sameChain(stored, live *xmlNode) bool {
	for ; stored != nil && live != nil; stored, live = stored.child("backingStore"), live.child("backingStore") {
		image := imageOf(stored)
		if image != imageOf(live) {
			return false
		}
		if a, b := formatOf(stored), formatOf(live); image != "" && a != "" && b != "" && a != b {
			return false
		}
	}
	return true
}

// replaceMedium gives a stored disk the images of the live one, and keeps its other settings.
func (m *liveMerge) replaceMedium(disk, live *xmlNode) {
	target := disk.child("target")
	if target == nil {
		return
	}
	m.stripRuntime(live)
	m.stored.setAttr(disk, "type", live.attr("type"))
	switch driver := live.child("driver"); {
	case driver.attr("type") == "":
	case disk.child("driver") == nil:
		m.stored.insertBefore(target, m.live.element(driver))
	default:
		m.stored.setAttr(disk.child("driver"), "type", driver.attr("type"))
	}
	medium := []string{"auth", "source", "backingStore", "encryption"}
	m.stored.remove(disk.all(medium...)...)
	for _, part := range live.all(medium...) {
		m.stored.insertBefore(target, m.live.element(part))
	}
}

// stripRuntime removes from a live device what describes only the running process.
func (m *liveMerge) stripRuntime(n *xmlNode) {
	for _, c := range n.children {
		switch {
		case c.name == "mirror", c.name == "privateData", c.name == "alias" && !strings.HasPrefix(c.attr("name"), "ua-"):
			m.live.remove(c)
			continue
		case c.name == "source", c.name == "backingStore":
			m.live.removeAttr(c, "index")
		case c.name == "target":
			m.live.removeAttr(c, "tray")
		}
		m.stripRuntime(c)
	}
}

// deviceIdentity tells devices of one kind apart. It reports false for disks, and for
// devices that cannot be hot-plugged: if only the live definition has one of those, a
// pending edit removed it.
func deviceIdentity(n *xmlNode) (string, bool) {
	target := n.child("target")
	switch n.name {
	case "interface":
		return n.child("mac").attr("address"), true
	case "controller":
		return n.attr("type") + n.attr("index"), n.attr("type") == "scsi" || n.attr("type") == "virtio-serial"
	case "hostdev":
		source := n.child("source")
		parts := source.all("vendor", "product") // libvirt adds the address of such a USB device.
		if len(parts) == 0 {
			parts = source.all("adapter", "address", "host")
		}
		id := []string{n.attr("type"), source.attr("name"), source.attr("wwpn")}
		for _, p := range parts {
			id = append(id, p.signature())
		}
		return strings.Join(id, " "), true
	case "filesystem":
		return target.attr("dir"), true
	case "channel":
		return target.attr("type") + target.attr("name"), true
	case "serial", "console":
		return target.attr("type"), slices.Contains([]string{"usb-serial", "pci-serial", "virtio"}, target.attr("type"))
	case "input":
		return n.attr("type") + n.attr("bus"), n.attr("bus") == "usb" || n.attr("bus") == "virtio"
	case "shmem":
		return n.attr("name"), true
	case "lease":
		return target.signature(), true
	case "memory":
		return n.attr("model"), true // Not its size, which libvirt rounds at the start.
	case "rng", "redirdev", "watchdog", "vsock":
		return "", true
	}
	return "", false
}

// guestAddress is equal for two devices that cannot both have their address.
func guestAddress(device *xmlNode) string {
	address := device.child("address")
	if address.attr("type") == "drive" {
		bus := "scsi" // of a hostdev
		if device.name == "disk" {
			bus = device.child("target").attr("bus")
		}
		return bus + address.signature()
	}
	return address.signature("multifunction", "base")
}

// hotPlugged returns the live devices, other than disks, without a counterpart in the
// stored definition. A stored device of the same kind at the same address is a
// counterpart too: it is a pending edit of the live one.
func hotPlugged(have, running *xmlNode) []*xmlNode {
	identity := func(n *xmlNode) string { id, _ := deviceIdentity(n); return id }
	sameIdentity := func(a, b *xmlNode) bool { return identity(a) == identity(b) }
	sameAddress := func(a, b *xmlNode) bool { return a.child("address") != nil && guestAddress(a) == guestAddress(b) }
	both := func(a, b *xmlNode) bool { return sameIdentity(a, b) && sameAddress(a, b) }

	stored := slices.Clone(have.children)
	live := slices.DeleteFunc(slices.Clone(running.children), func(n *xmlNode) bool { _, ok := deviceIdentity(n); return !ok })
	for _, same := range []func(a, b *xmlNode) bool{both, sameIdentity, sameAddress} {
		live = slices.DeleteFunc(live, func(n *xmlNode) bool {
			i := slices.IndexFunc(stored, func(o *xmlNode) bool { return o.name == n.name && same(n, o) })
			if i >= 0 {
				stored = slices.Delete(stored, i, i+1)
			}
			return i >= 0
		})
	}
	return live
}

// fittingMemory adds the size of hot-plugged memory modules to the VM's memory. It returns
// the devices without the modules for which a pending edit left no room.
func (m *liveMerge) fittingMemory(devices []*xmlNode) []*xmlNode {
	root := m.stored.root
	total, _ := kibibytes(m.stored, root.child("memory"))
	limit, _ := kibibytes(m.stored, root.child("maxMemory"))
	slots, _ := strconv.Atoi(root.child("maxMemory").attr("slots"))
	slots -= len(slices.DeleteFunc(m.storedDevices.all("memory"), func(n *xmlNode) bool { return !needsSlot(n) }))
	var added uint64
	devices = slices.DeleteFunc(devices, func(n *xmlNode) bool {
		if n.name != "memory" {
			return false
		}
		size, ok := kibibytes(m.live, n.child("target").child("size"))
		if !ok || total+added+size > limit || (needsSlot(n) && slots <= 0) {
			return true
		}
		if added += size; needsSlot(n) {
			slots--
		}
		return false
	})
	for _, n := range root.all("memory", "currentMemory") {
		if size, ok := kibibytes(m.stored, n); ok && added > 0 {
			m.stored.setContent(n, fmt.Sprint(size+added))
		}
	}
	return devices
}

func needsSlot(memory *xmlNode) bool { return strings.HasSuffix(memory.attr("model"), "dimm") }

// kibibytes reads a size in the unit in which libvirt writes all sizes of memory.
func kibibytes(s *splicer, n *xmlNode) (uint64, bool) {
	size, err := strconv.ParseUint(s.content(n), 10, 56)
	if err != nil || n.attr("unit") != "KiB" {
		return 0, false
	}
	return size, true
}

// add copies live devices into the stored definition. An address, boot order or alias that
// a pending edit gave to another device is left out, or libvirt would refuse the result.
func (m *liveMerge) add(devices []*xmlNode) {
	kept := slices.DeleteFunc(slices.Clone(m.storedDevices.children), func(n *xmlNode) bool { return slices.Contains(m.detached, n) })
	var last []string
	for _, n := range devices {
		m.stripRuntime(n)
		if slices.ContainsFunc(kept, func(o *xmlNode) bool { return guestAddress(o) == guestAddress(n) }) {
			m.live.remove(n.child("address"))
		}
		for _, name := range []string{"boot", "alias"} {
			if slices.ContainsFunc(kept, func(o *xmlNode) bool {
				return o.child(name).signature("loadparm") == n.child(name).signature("loadparm")
			}) {
				m.live.remove(n.child(name))
			}
		}
		if m.stored.root.child("os").child("boot") != nil {
			m.live.remove(n.child("boot"))
		}
		if peers := m.storedDevices.all(n.name); len(peers) > 0 {
			m.stored.insertAfter(peers[len(peers)-1], m.live.element(n))
		} else {
			last = append(last, m.live.element(n))
		}
	}
	m.stored.appendTo(m.storedDevices, last...)
}
