package libvirt

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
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
	attached := m.mergeLiveDisks(func(*domxml.Node) bool { return true })
	m.add(append(attached, m.fittingMemory(hotPlugged(m.storedDevices, m.liveDevices))...))
	return m.stored.Result(), nil
}

// liveMerge holds the two definitions of an active domain while they are merged.
type liveMerge struct {
	stored, live               *domxml.Splicer
	storedDevices, liveDevices *domxml.Node   // their devices elements
	detached                   []*domxml.Node // disks removed from the stored definition
}

func newLiveMerge(stored, live string) (m liveMerge, err error) {
	if m.stored, err = domxml.NewSplicer(stored); err != nil {
		return m, err
	}
	if m.live, err = domxml.NewSplicer(live); err != nil {
		return m, err
	}
	m.storedDevices, m.liveDevices = m.stored.Root.Child("devices"), m.live.Root.Child("devices")
	return m, nil
}

// diskSlot identifies a drive as the guest sees it.
type diskSlot struct{ device, bus, target string }

func slotOf(disk *domxml.Node) diskSlot {
	return diskSlot{disk.Attr("device"), disk.Child("target").Attr("bus"), domxml.TargetOf(disk)}
}

// mergeLiveDisks updates and removes the selected stored disks. It returns the selected live disks that
// the stored definition lacks.
func (m *liveMerge) mergeLiveDisks(selected func(disk *domxml.Node) bool) []*domxml.Node {
	skip := func(disk *domxml.Node) bool { return !selected(disk) }
	attached := slices.DeleteFunc(m.liveDevices.All("disk"), skip)
	for _, disk := range slices.DeleteFunc(m.storedDevices.All("disk"), skip) {
		i := slices.IndexFunc(attached, func(live *domxml.Node) bool { return slotOf(live) == slotOf(disk) })
		if i < 0 {
			m.stored.Remove(disk)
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
func (m *liveMerge) differsForThisBoot(disk, live *domxml.Node) bool {
	if disk.Child("transient") != nil && live.Child("transient") != nil {
		return true
	}
	if !domxml.RemovableDrive(disk) || imageOf(live) != "" {
		return false
	}
	policy := disk.Child("source").Attr("startupPolicy")
	return policy == "optional" || slices.Contains(emptiedDrives(m.live.Root), disk.Child("target").Attr("dev"))
}

// keepsWrites reports whether a disk has an image that keeps what the guest writes.
func keepsWrites(disk *domxml.Node) bool {
	return imageOf(disk) != "" && !domxml.RemovableDrive(disk) && len(disk.All("readonly", "transient")) == 0
}

// imageOf identifies the image of a disk or backingStore element; "" means none.
func imageOf(layer *domxml.Node) string {
	source := layer.Child("source")
	var parts []string
	for _, name := range []string{"file", "dev", "dir", "pool", "volume", "protocol", "name", "query", "path", "namespace"} {
		if v := source.Attr(name); v != "" {
			parts = append(parts, name+"="+strconv.Quote(v))
		}
	}
	for _, c := range append(source.All("host", "address", "snapshot"), source.Child("slices").Elements()...) {
		parts = append(parts, c.Signature())
	}
	return strings.Join(parts, " ")
}

func formatOf(layer *domxml.Node) string {
	if layer.Name == "disk" {
		return layer.Child("driver").Attr("type")
	}
	return layer.Child("format").Attr("type")
}

// sameChain reports whether a stored disk opens the images that the live one has open.
// Where a definition does not list backing images, libvirt reads them from the image
// headers, so only the layers that both list are compared.
func sameChain(stored, live *domxml.Node) bool {
	for ; stored != nil && live != nil; stored, live = stored.Child("backingStore"), live.Child("backingStore") {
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
func (m *liveMerge) replaceMedium(disk, live *domxml.Node) {
	target := disk.Child("target")
	if target == nil {
		return
	}
	m.stripRuntime(live)
	m.stored.SetAttr(disk, "type", live.Attr("type"))
	switch driver := live.Child("driver"); {
	case driver.Attr("type") == "":
	case disk.Child("driver") == nil:
		m.stored.InsertBefore(target, m.live.Element(driver))
	default:
		m.stored.SetAttr(disk.Child("driver"), "type", driver.Attr("type"))
	}
	medium := []string{"auth", "source", "backingStore", "encryption"}
	m.stored.Remove(disk.All(medium...)...)
	for _, part := range live.All(medium...) {
		m.stored.InsertBefore(target, m.live.Element(part))
	}
}

// stripRuntime removes from a live device what describes only the running process.
func (m *liveMerge) stripRuntime(n *domxml.Node) {
	for _, c := range n.Children {
		switch {
		case c.Name == "mirror", c.Name == "privateData", c.Name == "alias" && !strings.HasPrefix(c.Attr("name"), "ua-"):
			m.live.Remove(c)
			continue
		case c.Name == "source", c.Name == "backingStore":
			m.live.RemoveAttr(c, "index")
		case c.Name == "target":
			m.live.RemoveAttr(c, "tray")
		}
		m.stripRuntime(c)
	}
}

// deviceIdentity tells devices of one kind apart. It reports false for disks, and for
// devices that cannot be hot-plugged: if only the live definition has one of those, a
// pending edit removed it.
func deviceIdentity(n *domxml.Node) (string, bool) {
	target := n.Child("target")
	switch n.Name {
	case "interface":
		return n.Child("mac").Attr("address"), true
	case "controller":
		return n.Attr("type") + n.Attr("index"), n.Attr("type") == "scsi" || n.Attr("type") == "virtio-serial"
	case "hostdev":
		source := n.Child("source")
		parts := source.All("vendor", "product") // libvirt adds the address of such a USB device.
		if len(parts) == 0 {
			parts = source.All("adapter", "address", "host")
		}
		id := []string{n.Attr("type"), source.Attr("name"), source.Attr("wwpn")}
		for _, p := range parts {
			id = append(id, p.Signature())
		}
		return strings.Join(id, " "), true
	case "filesystem":
		return target.Attr("dir"), true
	case "channel":
		return target.Attr("type") + target.Attr("name"), true
	case "serial", "console":
		return target.Attr("type"), slices.Contains([]string{"usb-serial", "pci-serial", "virtio"}, target.Attr("type"))
	case "input":
		return n.Attr("type") + n.Attr("bus"), n.Attr("bus") == "usb" || n.Attr("bus") == "virtio"
	case "shmem":
		return n.Attr("name"), true
	case "lease":
		return target.Signature(), true
	case "memory":
		return n.Attr("model"), true // Not its size, which libvirt rounds at the start.
	case "rng", "redirdev", "watchdog", "vsock":
		return "", true
	}
	return "", false
}

// guestAddress is equal for two devices that cannot both have their address.
func guestAddress(device *domxml.Node) string {
	address := device.Child("address")
	if address.Attr("type") == "drive" {
		bus := "scsi" // of a hostdev
		if device.Name == "disk" {
			bus = device.Child("target").Attr("bus")
		}
		return bus + address.Signature()
	}
	return address.Signature("multifunction", "base")
}

// hotPlugged returns the live devices, other than disks, without a counterpart in the
// stored definition. A stored device of the same kind at the same address is a
// counterpart too: it is a pending edit of the live one.
func hotPlugged(have, running *domxml.Node) []*domxml.Node {
	identity := func(n *domxml.Node) string { id, _ := deviceIdentity(n); return id }
	sameIdentity := func(a, b *domxml.Node) bool { return identity(a) == identity(b) }
	sameAddress := func(a, b *domxml.Node) bool { return a.Child("address") != nil && guestAddress(a) == guestAddress(b) }
	both := func(a, b *domxml.Node) bool { return sameIdentity(a, b) && sameAddress(a, b) }

	stored := slices.Clone(have.Children)
	live := slices.DeleteFunc(slices.Clone(running.Children), func(n *domxml.Node) bool { _, ok := deviceIdentity(n); return !ok })
	for _, same := range []func(a, b *domxml.Node) bool{both, sameIdentity, sameAddress} {
		live = slices.DeleteFunc(live, func(n *domxml.Node) bool {
			i := slices.IndexFunc(stored, func(o *domxml.Node) bool { return o.Name == n.Name && same(n, o) })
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
func (m *liveMerge) fittingMemory(devices []*domxml.Node) []*domxml.Node {
	root := m.stored.Root
	total, _ := kibibytes(m.stored, root.Child("memory"))
	limit, _ := kibibytes(m.stored, root.Child("maxMemory"))
	slots, _ := strconv.Atoi(root.Child("maxMemory").Attr("slots"))
	slots -= len(slices.DeleteFunc(m.storedDevices.All("memory"), func(n *domxml.Node) bool { return !needsSlot(n) }))
	var added uint64
	devices = slices.DeleteFunc(devices, func(n *domxml.Node) bool {
		if n.Name != "memory" {
			return false
		}
		size, ok := kibibytes(m.live, n.Child("target").Child("size"))
		if !ok || total+added+size > limit || (needsSlot(n) && slots <= 0) {
			return true
		}
		if added += size; needsSlot(n) {
			slots--
		}
		return false
	})
	for _, n := range root.All("memory", "currentMemory") {
		if size, ok := kibibytes(m.stored, n); ok && added > 0 {
			m.stored.SetContent(n, fmt.Sprint(size+added))
		}
	}
	return devices
}

func needsSlot(memory *domxml.Node) bool { return strings.HasSuffix(memory.Attr("model"), "dimm") }

// kibibytes reads a size in the unit in which libvirt writes all sizes of memory.
func kibibytes(s *domxml.Splicer, n *domxml.Node) (uint64, bool) {
	size, err := strconv.ParseUint(s.Content(n), 10, 56)
	if err != nil || n.Attr("unit") != "KiB" {
		return 0, false
	}
	return size, true
}

// add copies live devices into the stored definition. An address, boot order or alias that
// a pending edit gave to another device is left out, or libvirt would refuse the result.
func (m *liveMerge) add(devices []*domxml.Node) {
	kept := slices.DeleteFunc(slices.Clone(m.storedDevices.Children), func(n *domxml.Node) bool { return slices.Contains(m.detached, n) })
	var last []string
	for _, n := range devices {
		m.stripRuntime(n)
		if slices.ContainsFunc(kept, func(o *domxml.Node) bool { return guestAddress(o) == guestAddress(n) }) {
			m.live.Remove(n.Child("address"))
		}
		for _, name := range []string{"boot", "alias"} {
			if slices.ContainsFunc(kept, func(o *domxml.Node) bool {
				return o.Child(name).Signature("loadparm") == n.Child(name).Signature("loadparm")
			}) {
				m.live.Remove(n.Child(name))
			}
		}
		if m.stored.Root.Child("os").Child("boot") != nil {
			m.live.Remove(n.Child("boot"))
		}
		if peers := m.storedDevices.All(n.Name); len(peers) > 0 {
			m.stored.InsertAfter(peers[len(peers)-1], m.live.Element(n))
		} else {
			last = append(last, m.live.Element(n))
		}
	}
	m.stored.AppendTo(m.storedDevices, last...)
}
