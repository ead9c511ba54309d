package libvirt

import (
	"errors"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// startHost implements adaptHost for one start on this host. It probes what it can, and learns the
// rest from the errors of failed attempts.
type startHost struct {
	c  *Client
	l  *lv.Libvirt
	vm haven.VMID

	reserved map[int]bool // ports that libvirt refused; they need not be bound
	cidTaken bool
	// hostNamesUnusable says that QEMU could not listen on a host name. Haven resolves no names.
	hostNamesUnusable bool
}

var reservedPort = regexp.MustCompile(`Failed to reserve port (\d+)`)

// noteStartError reads the error of a failed attempt. It reports whether the cause is one that an
// adaptation may remove.
func (h *startHost) noteStartError(err error) bool {
	text := err.Error()
	has := func(s string) bool { return strings.Contains(text, s) }
	switch m := reservedPort.FindStringSubmatch(text); {
	case m != nil:
		port, _ := strconv.Atoi(m[1])
		h.reserved[port] = true
	case has("failed to set guest cid"):
		h.cidTaken = true
	case has("Cannot assign requested address"), has("address resolution failed"), has("getaddrinfo"):
		h.hostNamesUnusable = true
	default: // Somebody may have taken it since the probe.
		return has("Address already in use") || has("Failed to find an available port") ||
			has("failed to initialize spice server") || has("tap device") || has("interface already exists")
	}
	return true
}

// reserveResource keeps a resource from the other starts of this client until release: libvirt and
// QEMU take it only some time after the start was requested.
func (h *startHost) reserveResource(resource string) bool {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	if vm, ok := h.c.reservedResources[resource]; ok && vm != h.vm {
		return false
	}
	h.c.reservedResources[resource] = h.vm
	return true
}

func (h *startHost) releaseResources() {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	maps.DeleteFunc(h.c.reservedResources, func(_ string, vm haven.VMID) bool { return vm == h.vm })
}

// bind listens on a port for a moment and returns its number. Loopback stands in for a name.
func (h *startHost) bind(address string, port int) (int, error) {
	if _, err := netip.ParseAddr(address); err != nil {
		address = loopback
	}
	ln, err := h.c.opts.Net.Listen("tcp", net.JoinHostPort(address, strconv.Itoa(port)))
	if err != nil {
		return 0, err
	}
	defer func() { _ = ln.Close() }()
	at, err := netip.ParseAddrPort(ln.Addr().String())
	return int(at.Port()), err
}

func (h *startHost) hasAddress(address string) bool {
	if _, err := netip.ParseAddr(address); err != nil {
		return !h.hostNamesUnusable || address == ""
	}
	_, err := h.bind(address, 0)
	return !errors.Is(err, syscall.EADDRNOTAVAIL) && !errors.Is(err, syscall.EAFNOSUPPORT)
}

func (h *startHost) takePort(address string, port int) bool {
	// The claim comes first: a probe must not be in the way of the QEMU that has the claim.
	if h.reserved[port] || !h.reserveResource("port "+strconv.Itoa(port)) {
		return false
	}
	_, err := h.bind(address, port)
	return !errors.Is(err, syscall.EADDRINUSE)
}

func (h *startHost) freePort(address string) int {
	for range 8 {
		if port, err := h.bind(address, 0); err == nil && h.reserveResource("port "+strconv.Itoa(port)) {
			return port
		}
	}
	return 0
}

func (h *startHost) takeTap(name string) bool {
	_, err := os.Lstat(filepath.Join(h.c.opts.SysRoot, "class/net", name))
	return err != nil && h.reserveResource("tap "+name)
}

func (h *startHost) takeCID(cid string) bool { return !h.cidTaken && h.reserveResource("cid "+cid) }

func (h *startHost) hasCPUs(set string) bool {
	online, err := os.ReadFile(filepath.Join(h.c.opts.SysRoot, "devices/system/cpu/online"))
	return err != nil || idSetWithin(set, string(online))
}

func (h *startHost) hasNodes(set string) bool {
	online, err := os.ReadFile(filepath.Join(h.c.opts.SysRoot, "devices/system/node/online"))
	if errors.Is(err, fs.ErrNotExist) { // A kernel without NUMA has one node.
		return idSetWithin(set, "0")
	}
	return err != nil || idSetWithin(set, string(online))
}

func (h *startHost) volumePath(pool, volume string) string {
	p, err := h.l.StoragePoolLookupByName(pool)
	if err != nil {
		return ""
	}
	if v, err := h.l.StorageVolLookupByName(p, volume); err == nil {
		path, _ := h.l.StorageVolGetPath(v)
		return path
	}
	xml, _ := h.l.StoragePoolGetXMLDesc(p, 0)
	if _, dir := poolTarget(xml); dir != "" {
		return filepath.Join(dir, volume)
	}
	return ""
}

// idSetWithin reports whether every member of set is in all. A set that cannot be parsed
// is left for libvirt to refuse.
func idSetWithin(set, all string) bool {
	want, ok := parseIDSet(set)
	have, known := parseIDSet(all)
	for id := range want {
		if ok && known && !have[id] {
			return false
		}
	}
	return true
}

// parseIDSet reads a list of CPUs or nodes, such as "0-3,^2,8".
func parseIDSet(text string) (map[uint64]bool, bool) {
	const bits = 14 // libvirt numbers up to 16384 CPUs.
	set := map[uint64]bool{}
	for part := range strings.SplitSeq(text, ",") {
		part, without := strings.CutPrefix(strings.TrimSpace(part), "^")
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, bits)
		last, err2 := strconv.ParseUint(to, 10, bits)
		if err1 != nil || err2 != nil {
			return nil, false
		}
		for id := first; id <= last; id++ {
			if set[id] = true; without {
				delete(set, id)
			}
		}
	}
	return set, true
}
