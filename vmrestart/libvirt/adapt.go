package libvirt

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// Adaptation lists the changes that the caller of StartAdapted asks for. To adapt a definition
// is to change, for one boot only, settings that do not fit this host, such as a missing CD
// image or a console port that is in use.
type Adaptation struct {
	// EmptyDrives names CD and floppy images that this host lacks, or for which it has
	// another file: by path, or as "pool/volume". Their drives start empty.
	EmptyDrives []string
	// Replaces is as [StartOptions.Replaces].
	Replaces string
	// Resume is as [StartOptions.Resume].
	Resume bool
}

// adaptHost checks and reserves the host resources that a starting VM needs.
type adaptHost interface {
	// hasAddress reports whether QEMU can listen on an address or name.
	hasAddress(address string) bool
	// takePort, takeTap and takeCID report whether the resource is free, and if so keep
	// it from other starts.
	takePort(address string, port int) bool
	takeTap(name string) bool
	takeCID(cid string) bool
	// freePort takes any free port; 0 means that there is none.
	freePort(address string) int
	// hasCPUs and hasNodes report whether the host has all members of a set such as "0-3,^2".
	hasCPUs(set string) bool
	hasNodes(set string) bool
	// volumePath returns where a volume is or would be, or "".
	volumePath(pool, volume string) string
}

// loopback replaces a listen address that the host lacks. It exposes nothing to the network.
const loopback = "127.0.0.1"

// adaptedNamespace marks the metadata element of an adapted copy that lists the drives
// which were emptied. It lets mergeLiveDevices tell them from media that a user ejected, also
// after a restart of the agent or a migration.
const adaptedNamespace = "https://github.com/haven-ha/haven/xmlns/adapted/1"

// adapter makes the copy of a definition that runs on one host.
type adapter struct {
	*domxml.Splicer
	host  adaptHost
	notes []string
}

// adapt returns a definition that can start on the host, and one note for each change.
// Without notes the definition is unchanged.
func adapt(xml string, a Adaptation, host adaptHost) (adapted string, notes []string, err error) {
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return "", nil, err
	}
	ad := adapter{Splicer: s, host: host}
	devices := s.Root.Child("devices")
	ad.drives(devices, a.EmptyDrives)
	for _, g := range devices.All("graphics") {
		ad.graphics(g)
	}
	ad.characterDevices(devices)
	ad.taps(devices)
	ad.vsock(devices.Child("vsock").Child("cid"))
	ad.pinning()
	return s.Result(), ad.notes, nil
}

func (ad *adapter) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(ad.notes, text) {
		ad.notes = append(ad.notes, text)
	}
}

func (ad *adapter) drives(devices *domxml.Node, missing []string) {
	if len(missing) == 0 {
		return
	}
	var emptied []string
	for _, disk := range devices.All("disk") {
		if !domxml.RemovableDrive(disk) {
			continue
		}
		source := disk.Child("source")
		image := cmp.Or(source.Attr("file"), source.Attr("dev"))
		if pool, volume := source.Attr("pool"), source.Attr("volume"); pool != "" {
			if image = pool + "/" + volume; !slices.Contains(missing, image) {
				image = ad.host.volumePath(pool, volume)
			}
		}
		if image == "" || !slices.Contains(missing, image) {
			continue
		}
		drive := disk.Child("target").Attr("dev")
		ad.SetAttr(disk, "type", "file")
		ad.Remove(disk.All("auth", "source", "backingStore", "encryption")...)
		ad.note("started with an empty drive %s: %s is not on this host", drive, image)
		emptied = append(emptied, "<empty drive='"+domxml.Escape(drive)+"'/>")
	}
	if len(emptied) == 0 {
		return
	}
	mark := "<adapted xmlns='" + adaptedNamespace + "'>" + strings.Join(emptied, "") + "</adapted>"
	if metadata := ad.Root.Child("metadata"); metadata != nil {
		ad.Remove(adaptedMark(ad.Root))
		ad.AppendTo(metadata, mark)
	} else {
		ad.InsertBefore(devices, "<metadata>"+mark+"</metadata>")
	}
}

func adaptedMark(domain *domxml.Node) *domxml.Node {
	for _, n := range domain.Child("metadata").All("adapted") {
		if n.Attr("xmlns") == adaptedNamespace {
			return n
		}
	}
	return nil
}

// emptiedDrives lists the drives that Haven emptied when it started the domain.
func emptiedDrives(domain *domxml.Node) []string {
	var drives []string
	for _, n := range adaptedMark(domain).All("empty") {
		drives = append(drives, n.Attr("drive"))
	}
	return drives
}

func (ad *adapter) graphics(g *domxml.Node) {
	kind := strings.ToUpper(g.Attr("type"))
	if kind != "VNC" && kind != "SPICE" {
		return
	}
	listen := g.Child("listen")
	if t := listen.Attr("type"); t == "socket" || t == "none" || g.Attr("socket") != "" {
		return
	}
	address := cmp.Or(listen.Attr("address"), g.Attr("listen"), loopback)
	if listen.Attr("type") != "network" && !ad.host.hasAddress(address) {
		ad.note("started with the %s console on %s: %s is not an address of this host", kind, loopback, address)
		address = loopback
		ad.SetAttr(g, "listen", loopback)
		ad.SetAttr(listen, "address", loopback)
	}
	for _, p := range [][2]string{{"port", "port"}, {"tlsPort", "TLS port"}, {"websocket", "WebSocket port"}} {
		port, _ := strconv.Atoi(g.Attr(p[0]))
		automatic := g.Attr("autoport") == "yes" && p[0] != "websocket"
		if port <= 0 || automatic || ad.host.takePort(address, port) {
			continue
		}
		// With -1 libvirt chooses this port only. For SPICE, autoport could open a plain
		// port beside a TLS port.
		ad.SetAttr(g, p[0], "-1")
		if kind == "VNC" && p[0] == "port" {
			ad.SetAttr(g, "autoport", "yes")
		}
		ad.note("started with an automatic %s %s (see virsh domdisplay): port %d is in use on this host", kind, p[1], port)
	}
}

func (ad *adapter) characterDevices(devices *domxml.Node) {
	// libvirt lists the first serial port a second time, as a console.
	chosen := map[[2]string][2]string{}
	for _, n := range devices.All("serial", "parallel", "console", "channel", "redirdev", "smartcard", "rng") {
		backend := cmp.Or(n.Child("backend"), n)
		source := backend.Child("source")
		if backend.Attr("type") != "tcp" || source.Attr("mode") != "bind" {
			continue
		}
		want := [2]string{source.Attr("host"), source.Attr("service")}
		if _, ok := chosen[want]; !ok {
			chosen[want] = ad.endpoint(n.Name, want[0], want[1])
		}
		ad.SetAttr(source, "host", chosen[want][0])
		ad.SetAttr(source, "service", chosen[want][1])
	}
}

// endpoint returns the address and port on which a character device can listen.
func (ad *adapter) endpoint(kind, address, service string) [2]string {
	if !ad.host.hasAddress(address) {
		ad.note("started with the %s device on %s: %s is not an address of this host", kind, loopback, address)
		address = loopback
	}
	if port, _ := strconv.Atoi(service); port > 0 && !ad.host.takePort(address, port) {
		if free := ad.host.freePort(address); free != 0 {
			ad.note("started with the %s device on port %d: port %d is in use on this host", kind, free, port)
			service = strconv.Itoa(free)
		}
	}
	return [2]string{address, service}
}

func (ad *adapter) taps(devices *domxml.Node) {
	for _, n := range devices.All("interface") {
		target := n.Child("target")
		name := target.Attr("dev")
		// With managed='no' the device is meant to exist already.
		created := slices.Contains([]string{"network", "bridge", "ethernet", "direct"}, n.Attr("type")) && target.Attr("managed") != "no"
		if name == "" || !created || ad.host.takeTap(name) {
			continue
		}
		ad.Remove(target)
		ad.note("started with an automatic device name for interface %s (see virsh domiflist): %s is in use on this host", n.Child("mac").Attr("address"), name)
	}
}

func (ad *adapter) vsock(cid *domxml.Node) {
	address := cid.Attr("address")
	if address == "" || cid.Attr("auto") == "yes" || ad.host.takeCID(address) {
		return
	}
	ad.SetAttr(cid, "auto", "yes")
	ad.RemoveAttr(cid, "address")
	ad.note("started with an automatic vsock CID: CID %s is in use on this host", address)
}

// pinning drops each pinning that names a CPU or NUMA node which the host lacks.
func (ad *adapter) pinning() {
	const cpus, nodes = "started without pinning to CPUs %s: this host does not have all of them",
		"started without binding memory to NUMA nodes %s: this host does not have all of them"
	vcpu := ad.Root.Child("vcpu")
	if set := vcpu.Attr("cpuset"); set != "" && !ad.host.hasCPUs(set) {
		ad.RemoveAttr(vcpu, "cpuset")
		ad.note(cpus, set)
	}
	for _, pin := range ad.Root.Child("cputune").All("vcpupin", "emulatorpin", "iothreadpin") {
		if set := pin.Attr("cpuset"); !ad.host.hasCPUs(set) {
			ad.Remove(pin)
			ad.note(cpus, set)
		}
	}
	for _, bind := range ad.Root.Child("numatune").All("memory", "memnode") {
		if set := bind.Attr("nodeset"); set != "" && !ad.host.hasNodes(set) {
			ad.Remove(bind)
			ad.note(nodes, set)
		}
	}
	for _, module := range ad.Root.Child("devices").All("memory") {
		mask := module.Child("source").Child("nodemask")
		if set := ad.Content(mask); set != "" && !ad.host.hasNodes(set) {
			ad.Remove(mask)
			ad.note(nodes, set)
		}
	}
}
