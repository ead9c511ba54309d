package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// StorageKind says how a host could be cut off from a place that its VMs write to.
type StorageKind string

// The kinds of storage.
const (
	StorageNFS    StorageKind = "nfs"    // named by its mount point
	StorageRBD    StorageKind = "rbd"    // named by its pool
	StorageDevice StorageKind = "device" // named by its path
	StorageOther  StorageKind = "other"  // Haven has no driver for it
)

// maxWritePlaces bounds the places that one host lists.
const maxWritePlaces = 32

// WritePlace is storage that protected VMs write to.
type WritePlace struct {
	Kind StorageKind `json:"kind"`
	Name string      `json:"name"`
	// Covered is set if a fence device of the host cuts it off.
	Covered bool `json:"covered,omitempty"`
}

// AddWritePlace adds the storage that holds a target, unless it is listed. When the list is
// full, one entry stands for all further uncovered places.
func AddWritePlace(places []WritePlace, t haven.WriteTarget, covered bool, mountinfo string) []WritePlace {
	p := WritePlace{Kind: StorageOther, Name: t.String(), Covered: covered}
	switch mount, mounted := MountOf(mountinfo, t.Path); {
	case t.RBDPool != "":
		p.Kind, p.Name = StorageRBD, t.RBDPool
	case t.Path == "":
	case strings.HasPrefix(t.Path, "/dev/"):
		p.Kind = StorageDevice
	case mounted && isNFS(mount):
		p.Kind, p.Name = StorageNFS, mount.Point
	case mounted && !mount.Local():
		p.Name = mount.Point
	}
	if len(places) >= maxWritePlaces && !slices.Contains(places, p) {
		p.Kind, p.Name = StorageOther, "further storage"
	}
	if slices.Contains(places, p) {
		return places
	}
	return append(places, p)
}

// A proof is one way to restart VMs when a host loses power together with its BMC.
type proof struct {
	name, cost, page string
	setting          string // keys of the section fencing, as YAML
	perHost          string // the same for each host's entry, with N for a number of its own
}

func (p proof) advice() string {
	own := ""
	if p.perHost != "" {
		own = ", and into each host's entry, with a different number N and the LUNs that hold these disks: fencing: {" + p.perHost + "}"
	}
	return fmt.Sprintf("%s. Merge into haven.yaml on every host: fencing: {%s}%s. Cost: %s. See docs/%s.", p.name, p.setting, own, p.cost, p.page)
}

func watchdogProof() proof {
	return proof{
		name:    "Arm the watchdog, which restarts any VM after about 25 s",
		setting: "watchdog: {device: auto, keep_open: true, timeout: 8s, silence: 3s}",
		cost:    "a running host is reset if it stalls for 8 s, or loses the master and every store for 11 s",
		page:    "watchdog.md",
	}
}

func storageProof(kind StorageKind, names []string) proof {
	const soon = ", which restarts its VMs after about 12 s"
	device := func(name, keys, covers string) string {
		return fmt.Sprintf("storage: [%s], devices: {%s: {%s, covers: {%s: [%s]}}}", name, name, keys, covers, yamlList(names))
	}
	p := proof{page: "storage-fencing.md"}
	switch kind {
	case StorageRBD:
		p.name = "Blocklist a failed host in Ceph" + soon
		p.setting = device("ceph", "driver: ceph, ceph: {user: haven-fence}", "rbd_pools")
		p.cost = "every host needs ceph-common and a key that can blocklist clients, and a cut stops all Ceph clients on the failed host"
	case StorageNFS:
		p.name = "If the NFS server runs Linux, have it deny a failed host" + soon
		p.setting = device("nfs", "driver: nfs, nfs: {command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1-fence]}", "paths")
		p.cost = "the server needs haven-cli and a restricted SSH key, with which any host can take write access from any other"
	default:
		p.name = "If the LUNs support SCSI-3 reservations, revoke a failed host's key" + soon
		p.setting = device("scsi", "driver: command, command: {program: /usr/sbin/fence_scsi, style: fence-agents, proves: storage}", "paths")
		p.perHost = fmt.Sprintf(`devices: {scsi: {command: {options: {key: "N", devices: %q}}}}`, strings.Join(names, ","))
		p.cost = "every machine that writes to the LUNs needs a key, and haven-unfence must be enabled"
	}
	return p
}

// yamlList quotes names, so that the advice can be pasted whatever they contain.
func yamlList(names []string) string {
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = fmt.Sprintf("%q", n)
	}
	return strings.Join(quoted, ", ")
}

// exposure is what some hosts lack for a power loss.
type exposure struct {
	hosts []haven.HostID
	names []string
}

func (e *exposure) add(host haven.HostID, name string) {
	if !slices.Contains(e.hosts, host) {
		e.hosts = append(e.hosts, host)
	}
	if i, known := slices.BinarySearch(e.names, name); !known && name != "" {
		e.names = slices.Insert(e.names, i, name)
	}
}

// checkPowerLoss names the strongest proof for each kind of storage when a host loses power
// together with its BMC. A storage cut comes first: it is faster than the watchdog and resets
// no host.
func checkPowerLoss(b *book, s *Seen) {
	for _, kind := range []StorageKind{StorageRBD, StorageNFS, StorageDevice, StorageOther} {
		var waiting, slow exposure // without and with a watchdog
		for i := range s.Facts {
			f := &s.Facts[i]
			if f.VMs == nil {
				continue
			}
			for _, p := range f.VMs.Writes {
				switch {
				case p.Kind != kind || p.Covered:
				case f.Watchdog.Configured == "":
					waiting.add(f.Host, p.Name)
				default:
					slow.add(f.Host, p.Name)
				}
			}
		}
		adviseWaiting(b, s, kind, waiting)
		if len(slow.hosts) > 0 {
			found := "after a power loss, VMs on " + list(slow.names, 3) + " restart by the watchdog"
			if kind != StorageOther {
				found += "; a faster way: " + storageProof(kind, slow.names).advice()
			}
			b.note(OK, slow.hosts, found, "", "")
		}
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		if f.VMs != nil && len(f.VMs.Writes) > 0 && !slices.ContainsFunc(f.VMs.Writes, func(p WritePlace) bool { return !p.Covered }) {
			b.ok(f.Host, "after a power loss, its VMs restart once it is cut off from their storage")
		}
	}
}

// adviseWaiting warns about VMs that would wait for an operator.
func adviseWaiting(b *book, s *Seen, kind StorageKind, e exposure) {
	if len(e.hosts) == 0 {
		return
	}
	do := watchdogAdvice(s, e.hosts)
	if kind != StorageOther {
		do = storageProof(kind, e.names).advice() + " Otherwise: " + do
	}
	b.note(Warn, e.hosts, "VMs on "+list(e.names, 3)+" would wait for an operator if their host lost power together with its BMC",
		"A failed power supply, a tripped breaker or a pulled plug also takes the BMC, so nothing can confirm that the host is off.", do)
}

// watchdogAdvice recommends the watchdog, and says what these hosts lack for it.
func watchdogAdvice(s *Seen, hosts []haven.HostID) string {
	var noDevice, inUse []haven.HostID
	hasStore := false
	for i := range s.Facts {
		f := &s.Facts[i]
		hasStore = hasStore || len(f.Stores) > 0
		switch w := f.Watchdog; {
		case !slices.Contains(hosts, f.Host):
		case len(w.Present) == 0 || w.Unusable != "":
			noDevice = append(noDevice, f.Host)
		case len(w.Users) > 0:
			inUse = append(inUse, f.Host)
		}
	}
	advice := watchdogProof().advice()
	if len(noDevice) > 0 {
		advice += " First load the driver of a hardware watchdog on " + list(noDevice, 5) + "."
	}
	if len(inUse) > 0 {
		advice += " First stop the other program that uses the watchdog on " + list(inUse, 5) + "."
	}
	if !hasStore {
		advice += " It also needs a store (heartbeat.stores)."
	}
	return advice
}
