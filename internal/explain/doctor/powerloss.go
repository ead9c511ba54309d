package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// StorageKind is a type of VM storage. It determines how a failed host can be cut off from it.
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
	// Covered is set if a storage cut is configured for it, so that none needs to be proposed.
	Covered bool `json:"covered,omitempty"`
	// Sessions is set for NFS 4.1 or 4.2 over TCP, which a storage lease needs.
	Sessions bool `json:"sessions,omitempty"`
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
		p.Kind = StorageNFS
		p.Name = mount.Point
		p.Sessions = hasSessions(mount)
	case mounted && !mount.Local():
		p.Name = mount.Point
	}
	if len(places) >= maxWritePlaces && !slices.Contains(places, p) {
		p = WritePlace{Kind: StorageOther, Name: "further storage", Covered: covered}
	}
	if slices.Contains(places, p) {
		return places
	}
	return append(places, p)
}

// proofMethod is a method of confirming that a host can no longer write after it has lost power together
// with its BMC, with the settings that enable it.
type proofMethod struct {
	name, cost, page string
	setting          string // keys of the section fencing, as YAML
	perHost          string // keys for each host's entry; N is a placeholder for a number unique to the host
	program          string // a program that must be listed in allowed_programs
	setupCommand     string // a command that leads through the set-up, if the settings are in the ledger
}

// advice returns the instructions, followed by a reference to the manual.
func (p proofMethod) advice(managed bool) string {
	return p.instructions(managed) + " See " + p.page + "."
}

// instructions returns how to enable the proof: with a command if the settings are in the ledger,
// otherwise in the file.
func (p proofMethod) instructions(managed bool) string {
	how := "Merge into haven.yaml on every host: fencing: {" + p.setting + "}"
	if p.perHost != "" {
		how += ", and into each host's entry, with a different number N and the LUNs that hold these disks: fencing: {" + p.perHost + "}"
	}
	if managed {
		how = p.command()
	}
	return fmt.Sprintf("%s. %s. Cost: %s.", p.name, how, p.cost)
}

func (p proofMethod) command() string {
	text := "Run: "
	if p.setupCommand != "" {
		return text + p.setupCommand
	}
	if p.program != "" {
		text = fmt.Sprintf("Add %q to allowed_programs in haven.yaml on every host, run 'systemctl reload havend' there, then run: ", p.program)
	}
	text += "haven config set " + plain.ShellQuote("fencing={"+p.setting+"}")
	if p.perHost != "" {
		text += ", with one more argument for each host, with a different number N and the LUNs that hold these disks: " + plain.ShellQuote("hosts.HOST.fencing={"+p.perHost+"}")
	}
	return text
}

// settingsInLedger reports whether the cluster's settings are in the ledger.
func (s *Collected) settingsInLedger() bool {
	return slices.ContainsFunc(s.Facts, func(f Facts) bool { return f.Config.SettingsInLedger })
}

// ProposePowerLossProof advises a host of a new cluster how to have its VMs restarted if it loses
// power together with its BMC, best method first. It returns "" if there is nothing to add. No VM is
// protected yet, so the advice is based on the mounts of the VMs' disks and on the stores.
func ProposePowerLossProof(f Facts) string {
	s := &Collected{Facts: []Facts{f}}
	var mounts []Mount
	for _, d := range f.Disks {
		mounts = append(mounts, d.Mount)
	}
	for _, store := range f.Stores {
		if store.Mount != nil {
			mounts = append(mounts, *store.Mount)
		}
	}
	var nfs uncoveredStorage
	for _, m := range mounts {
		if isNFS(m) {
			nfs.add(f.Host, m.Point)
		}
	}
	if slices.ContainsFunc(mounts, hasSessions) && !f.Watchdog.Virtual {
		switch lease := f.Config.Lease; {
		case lease.On:
			return ""
		case lease.Undecided:
			p := leaseProof()
			p.name += ". It needs three machines"
			return p.advice(s.settingsInLedger())
		}
	}
	var ways []string
	if len(nfs.names) > 0 {
		ways = append(ways, storageProof(StorageNFS, nfs.names).advice(s.settingsInLedger()))
	}
	if pools := poolsOfMappedStores(f.Stores); len(pools) > 0 {
		ways = append(ways, storageProof(StorageRBD, pools).advice(s.settingsInLedger()))
	}
	if f.Watchdog.Configured == "" {
		ways = append(ways, watchdogAdvice(s, []haven.HostID{f.Host}))
	}
	return strings.Join(ways, " Otherwise: ")
}

// poolsOfMappedStores returns the Ceph pools of the stores on mapped images, which udev names /dev/rbd/POOL/IMAGE.
func poolsOfMappedStores(stores []Store) (pools []string) {
	for _, store := range stores {
		image, mapped := strings.CutPrefix(store.Place, "/dev/rbd/")
		if pool, _, _ := strings.Cut(image, "/"); mapped && !slices.Contains(pools, pool) {
			pools = append(pools, pool)
		}
	}
	return pools
}

func storageProof(kind StorageKind, names []string) proofMethod {
	const soon = ", which restarts its VMs after about 12 s"
	device := func(name, keys, covers string) string {
		return fmt.Sprintf("storage: [%s], devices: {%s: {%s, covers: {%s: [%s]}}}", name, name, keys, covers, yamlList(names))
	}
	var p proofMethod
	switch kind {
	case StorageRBD:
		p.page = "docs/recipes/ceph.md"
		p.name = "Blocklist a failed host in Ceph" + soon
		p.setting = device("ceph", "driver: ceph, ceph: {user: haven-fence}", "rbd_pools")
		p.cost = "every host needs ceph-common, a key that can blocklist clients and its other addresses in storage_addresses, and a cut stops all Ceph clients on the failed host"
	case StorageNFS:
		p.page = "docs/recipes/nfs.md"
		p.name = "If the NFS server runs Linux, have it deny a failed host" + soon
		p.setting = device("nfs", "driver: nfs, nfs: {command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1-fence]}", "paths")
		p.setupCommand = "haven nfs setup"
		p.cost = "the server needs haven-cli and a restricted SSH key, with which any host can take write access from any other"
	default:
		p.page = "docs/recipes/san.md"
		p.name = "If the LUNs support SCSI-3 reservations, revoke a failed host's key" + soon
		p.setting = device("scsi", "driver: command, command: {program: /usr/sbin/fence_scsi, style: fence-agents, proves: storage}", "paths")
		p.perHost = fmt.Sprintf(`devices: {scsi: {command: {options: {key: "N", devices: %q}}}}`, strings.Join(names, ","))
		p.program = "/usr/sbin/fence_scsi"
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

// uncoveredStorage lists storage for which no storage cut is configured, and the hosts that use it.
type uncoveredStorage struct {
	hosts []haven.HostID
	names []string
}

func (e *uncoveredStorage) add(host haven.HostID, name string) {
	if !slices.Contains(e.hosts, host) {
		e.hosts = append(e.hosts, host)
	}
	if i, known := slices.BinarySearch(e.names, name); !known && name != "" {
		e.names = slices.Insert(e.names, i, name)
	}
}

// checkPowerLoss repeats the master's prediction for a host that loses power together with its BMC,
// and names the strongest proof for each kind of storage. The storage lease comes first, because it needs no
// set-up. A storage cut is next: it is faster than the watchdog and resets no host.
func checkPowerLoss(b *reportBuilder, s *Collected) {
	predicted := map[haven.HostID]client.FailureOutcome{}
	if r := s.Cluster.Readiness; r != nil {
		for _, h := range r.Hosts {
			predicted[h.Host] = h.PowerLoss
		}
	}
	waiting, slow := map[StorageKind]uncoveredStorage{}, map[StorageKind]uncoveredStorage{}
	var waitingForLease uncoveredStorage
	var onlyWatchdog []haven.HostID
	for i := range s.Facts {
		f, outcome := &s.Facts[i], predicted[s.Facts[i].Host]
		if f.VMs == nil || len(f.VMs.Writes) == 0 {
			adviseEmptyHost(b, s, f)
			continue
		}
		uncovered := slices.DeleteFunc(slices.Clone(f.VMs.Writes), func(p WritePlace) bool { return p.Covered })
		expose := func(all map[StorageKind]uncoveredStorage) {
			for _, p := range uncovered {
				e := all[p.Kind]
				e.add(f.Host, p.Name)
				all[p.Kind] = e
			}
		}
		lacksProof := slices.Contains(outcome.Causes, client.CausePowerLoss) && len(uncovered) > 0 && f.Watchdog.Configured == ""
		switch only := []haven.HostID{f.Host}; {
		case outcome.Recovers == haven.Unknown:
			b.note(Warn, only, "it is unknown whether VMs would restart after a power loss", "A check has not finished, or another fault leaves the outcome open.", "Run: haven status")
		case outcome.Recovers == haven.Yes && len(uncovered) == 0:
			b.ok(f.Host, "after a power loss, its VMs restart without an operator")
		case outcome.Recovers == haven.Yes && f.Watchdog.Configured != "" && leaseWouldHelp(s, f):
			onlyWatchdog = append(onlyWatchdog, f.Host)
		case outcome.Recovers == haven.Yes:
			expose(slow)
		case lacksProof && leaseWouldHelp(s, f):
			for _, p := range uncovered {
				waitingForLease.add(f.Host, p.Name)
			}
		case lacksProof:
			expose(waiting)
		default:
			b.note(s.weightOf(client.CausePowerLoss, f.Host), only, "VMs would wait for an operator if their host lost power together with its BMC",
				"The master predicts this from the state of the cluster.", "For the cause, run: haven plan --fail "+string(f.Host)+" --cause mains-lost")
		}
	}
	reportWaiting(b, s, waitingForLease, leaseProof().advice(s.settingsInLedger()))
	adviseLease(b, s, onlyWatchdog)
	for _, kind := range []StorageKind{StorageRBD, StorageNFS, StorageDevice, StorageOther} {
		adviseWaiting(b, s, kind, waiting[kind])
		if e := slow[kind]; len(e.hosts) > 0 {
			found := "after a power loss, VMs on " + plain.JoinAtMost(e.names, 3) + " restart without an operator"
			if kind != StorageOther {
				found += "; a faster way: " + storageProof(kind, e.names).advice(s.settingsInLedger())
			}
			b.note(OK, e.hosts, found, "", "")
		}
	}
}

// adviseWaiting advises a storage cut or the watchdog for VMs that would wait for an operator.
func adviseWaiting(b *reportBuilder, s *Collected, kind StorageKind, e uncoveredStorage) {
	if len(e.hosts) == 0 {
		return
	}
	do := watchdogAdvice(s, e.hosts)
	if kind != StorageOther {
		do = storageProof(kind, e.names).advice(s.settingsInLedger()) + " Otherwise: " + do
	}
	reportWaiting(b, s, e, do)
}

// adviseEmptyHost advises a host without protected VMs, if a pulled plug there fails the readiness check.
func adviseEmptyHost(b *reportBuilder, s *Collected, f *Facts) {
	if s.weightOf(client.CausePowerLoss, f.Host) != Fail {
		return
	}
	do := "For why its storage lease or watchdog does not cover it, run: haven hosts " + string(f.Host)
	b.fail(f.Host, "VMs that start there would wait for an operator if it lost power together with its BMC", whyPlugNeedsProof, cmp.Or(ProposePowerLossProof(*f), do))
}

const whyPlugNeedsProof = "A failed power supply, a tripped breaker or a pulled plug also takes the BMC, so nothing can confirm that the host is off."

// reportWaiting reports VMs that would wait for an operator, if there are any.
func reportWaiting(b *reportBuilder, s *Collected, e uncoveredStorage, do string) {
	if len(e.hosts) == 0 {
		return
	}
	found := "VMs on " + plain.JoinAtMost(e.names, 3) + " would wait for an operator if their host lost power together with its BMC"
	b.note(s.weightOf(client.CausePowerLoss, e.hosts...), e.hosts, found, whyPlugNeedsProof, do)
}
