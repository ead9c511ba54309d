package nfssetup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
)

// maxNamed bounds the hosts that one message names.
const maxNamed = 5

// survey has the mounts of each hypervisor.
type survey map[haven.HostID]peer.NFSMounts

// plan describes how NFS fencing would be set up for some hypervisors at one NFS server. To fence a host,
// the server denies access from the host's addresses. A path is covered if that denial stops the host's
// writes to it. Making and checking a plan does no I/O.
type plan struct {
	cfg      *config.Config
	server   netip.AddrPort // the NFS server's SSH address
	hosts    []haven.HostID
	mounts   map[haven.HostID][]peer.NFSMount // each host's mounts from this server; at least one
	paths    []string
	networks []netip.Prefix
	warnings []string
	// checked has each host's mounts once checkView has passed them. It is indexed like hosts, so that
	// hosts can be checked concurrently.
	checked [][]config.NFSMount
}

// chooseServer checks the given server, or returns the only one if none is given.
func (s survey) chooseServer(given netip.Addr) (netip.Addr, error) {
	var servers []netip.Addr
	for _, found := range s {
		for _, m := range found.Mounts {
			servers = append(servers, m.Server)
		}
	}
	switch names := sortedStrings(servers); {
	case len(names) == 0:
		return given, errors.New("no hypervisor has a writable NFS mount; mount the export on all of them first")
	case slices.Contains(servers, given):
		return given, nil
	case given.IsValid():
		return given, fmt.Errorf("no hypervisor has a writable mount from %s; give the address that they mount from: %s", given, plain.Join(names))
	case len(names) > 1:
		return given, fmt.Errorf("the hosts use several NFS servers; add the address of one to the command: %s", plain.Join(names))
	}
	return servers[0], nil
}

// newPlan returns a plan that covers the mount points which all surveyed hosts mount from the server.
func newPlan(cfg *config.Config, s survey, server netip.AddrPort) (*plan, error) {
	p := &plan{cfg: cfg, server: server, hosts: slices.Sorted(maps.Keys(s)), mounts: map[haven.HostID][]peer.NFSMount{}}
	p.checked = make([][]config.NFSMount, len(p.hosts))
	users := map[string]int{}
	for _, id := range p.hosts {
		for _, m := range s[id].Mounts {
			if m.Server != server.Addr() {
				continue
			}
			if err := checkMount(m); err != nil {
				return nil, fmt.Errorf("%s: %w", id, err)
			}
			p.mounts[id] = append(p.mounts[id], m)
			users[m.Point]++
		}
		if len(p.mounts[id]) == 0 {
			return nil, fmt.Errorf("%s has no writable mount from %s; mount the export there first", id, server.Addr())
		}
		p.networks = append(append(p.networks, s[id].Networks...), p.mounts[id][0].Source.Masked())
	}
	for _, point := range slices.Sorted(maps.Keys(users)) {
		switch {
		case p.covers(point):
		case users[point] == len(p.hosts):
			p.paths = append(p.paths, point)
		default:
			p.warnings = append(p.warnings, point+" is not covered, because only some hosts mount it from this server")
		}
	}
	if len(p.paths) == 0 {
		return nil, fmt.Errorf("the hosts mount %s at different paths; use the same mount point on all of them", server.Addr())
	}
	p.warnOfLimits()
	return p, cmp.Or(p.checkAddresses(s), p.checkStillCovered(), p.checkLinks(p.paths), p.checkOtherDevices())
}

func (p *plan) covers(point string) bool { return withinAny(point, p.paths) }

func withinAny(file string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return within(file, dir) })
}

// source returns the address from which a host reaches the server.
func (p *plan) source(id haven.HostID) netip.Addr { return p.mounts[id][0].Source.Addr() }

func checkMount(m peer.NFSMount) error {
	switch {
	case !m.Source.IsValid():
		return fmt.Errorf("it has no route to %s; check its storage network", m.Server)
	case m.Source.Addr() == m.Server:
		return errors.New("it is the NFS server itself, so its failure would take all disks with it; use a separate server")
	case m.Foreign != "":
		return fmt.Errorf("%s is mounted from or linked to other storage, where a denied host could still write; move it out of %s", m.Foreign, m.Point)
	case m.Trunked:
		return fmt.Errorf("%s has the option max_connect, so a denial could miss some of the host's addresses; mount it without that option", m.Point)
	}
	return nil
}

// checkAddresses refuses storage_addresses that a host does not have.
func (p *plan) checkAddresses(s survey) error {
	for _, id := range p.hosts {
		if absent := s[id].Absent; len(absent) > 0 {
			kept := slices.DeleteFunc(p.storageAddresses(id), func(a netip.Addr) bool { return slices.Contains(absent, a) })
			return fmt.Errorf("%s does not have the storage address %s, so a denial could hit another machine; first run 'haven config set storage_addresses=%s --host %[1]s'",
				id, plain.Join(sortedStrings(absent)), strings.Join(sortedStrings(kept), ","))
		}
	}
	return nil
}

// checkStillCovered refuses to drop a path that the server's device covers now.
func (p *plan) checkStillCovered() error {
	name := deviceName(p.cfg, p.server.Addr())
	for _, dir := range p.cfg.Fencing.Devices[name].Covers.Paths {
		if p.covers(dir) {
			continue
		}
		lacking := slices.DeleteFunc(slices.Clone(p.hosts), func(id haven.HostID) bool {
			return slices.ContainsFunc(p.mounts[id], func(m peer.NFSMount) bool { return m.Point == dir })
		})
		return fmt.Errorf("fence device %s covers %s, which is not mounted from %s on %s; mount it there, or remove it from fencing.devices.%[1]s.covers.paths",
			name, dir, p.server.Addr(), plain.JoinAtMost(lacking, maxNamed))
	}
	return nil
}

// checkLinks refuses a disk under a covered path that is a symbolic link to a path that is not covered.
// Nothing verifies that fencing would block writes to the link's target.
func (p *plan) checkLinks(covered []string) error {
	for _, id := range p.hosts {
		for _, m := range p.mounts[id] {
			for _, disk := range slices.Sorted(maps.Keys(m.Links)) {
				if withinAny(disk, covered) && !withinAny(m.Links[disk], covered) {
					return fmt.Errorf("%s: %s is linked to %s, which is not covered; mount that on all hosts, or move the disk", id, disk, m.Links[disk])
				}
			}
		}
	}
	return nil
}

// checkOtherDevices refuses a second device for one mount: each would undo the other's denials.
func (p *plan) checkOtherDevices() error {
	for _, id := range p.hosts {
		f := p.cfg.Hosts[id].Fencing
		for _, name := range f.Storage {
			if d := f.Devices[name]; d.Driver == "nfs" && d.NFS.Address != p.server.Addr() && slices.ContainsFunc(d.Covers.Paths, p.covers) {
				return fmt.Errorf("fence device %s already covers %s; keep it, or first remove it with 'haven config edit'", name, plain.List(d.Covers.Paths))
			}
		}
	}
	return nil
}

func (p *plan) warnOfLimits() {
	var old, passive []haven.HostID
	for _, id := range p.hosts {
		if slices.ContainsFunc(p.mounts[id], func(m peer.NFSMount) bool { return m.Version != "4.1" && m.Version != "4.2" }) {
			old = append(old, id)
		}
		if a := p.cfg.Hosts[id].Fencing.Action; a == haven.ActionNone || a == haven.ActionBlink {
			passive = append(passive, id)
		}
	}
	if len(old) > 0 {
		p.warnings = append(p.warnings, "with NFSv3 or 4.0, a denied host gets no VMs until it reboots; mount with vers=4.2 on "+plain.ListAtMost(old, maxNamed))
	}
	if len(passive) > 0 {
		p.warnings = append(p.warnings, "Haven does not deny "+plain.ListAtMost(passive, maxNamed)+" until you set fencing.action to off or reboot")
	}
	if len(p.cfg.Hosts) == 2 && !slices.ContainsFunc(p.cfg.Heartbeat.Stores, func(s config.Store) bool { return !p.covers(s.Path) }) {
		p.warnings = append(p.warnings, "with two hosts, a denied one cannot become the master if the other fails; add a store on other storage with 'haven store add'")
	}
}

// checkView compares a host's address and mounts with what the server reports, and records the mounts if they pass.
func (p *plan) checkView(id haven.HostID, view client.NFSServerView) error {
	switch source := p.source(id); {
	case view.Denied:
		return fmt.Errorf("the server denies it now; see 'haven hosts %s', or 'haven nfs fence status %s' on the server", id, source)
	case !slices.Contains(view.Seen, source.String()):
		return fmt.Errorf("the server has no NFS client at %s, so a denial would miss the host; check that its mount works, and that no NAT is in between", source)
	}
	var checked []config.NFSMount
	for _, m := range p.mounts[id] {
		if !p.covers(m.Point) {
			continue
		}
		dir := serverDir(m, view.Exports)
		checked = append(checked, config.NFSMount{Server: m.Server, Dir: dir})
		exports := client.NFSExportsAt(dir, view.Exports)
		if len(exports) == 0 {
			return fmt.Errorf("%s is mounted from %s, which the server does not export; check 'exportfs -s' there", m.Point, m.Export)
		}
		for _, e := range exports {
			if e.LeftOut {
				return fmt.Errorf("a denial would leave %s writable; repeat the command on the server, and add --export %s", m.Point, plain.ShellQuote(e.Path))
			}
			if e.Async {
				return fmt.Errorf("%s is exported with async, which can lose writes; change that to sync in /etc/exports, and run 'exportfs -ra'", e.Path)
			}
		}
	}
	p.checked[slices.Index(p.hosts, id)] = checked
	return nil
}

// serverDir returns the path that a mounted directory has on the server.
func serverDir(m peer.NFSMount, exports []client.NFSExport) string {
	if i := slices.IndexFunc(exports, func(e client.NFSExport) bool { return e.Root }); i >= 0 && strings.HasPrefix(m.Version, "4") {
		return path.Join(exports[i].Path, m.Export)
	}
	return path.Clean(m.Export)
}

// storageAddresses returns a host's configured storage_addresses, and the address from which it actually
// reaches the server.
func (p *plan) storageAddresses(id haven.HostID) []netip.Addr {
	h := p.cfg.Hosts[id]
	known := h.StorageAddresses
	if len(p.cfg.LockRelease) > 0 {
		known = h.StorageAddrs() // Include the default address, on which lock_release steps may rely.
	}
	return append(slices.Clone(known), p.source(id))
}

// settings returns the keys that enable the plan.
func (p *plan) settings(hostKey string) map[string]string {
	name := deviceName(p.cfg, p.server.Addr())
	device := "fencing.devices." + name
	set := map[string]string{
		device + ".driver": "nfs", device + ".covers.paths": yamlList(p.paths),
		device + ".nfs.address": p.server.Addr().String(), device + ".nfs.port": fmt.Sprint(p.server.Port()),
		device + ".nfs.host_key": hostKey, device + ".nfs.key_file": config.SecretPrefix + config.NFSKeyName,
	}
	addDevice := func(key string, names []string) {
		if !slices.Contains(names, name) {
			set[key] = yamlList(append(slices.Clone(names), name))
		}
	}
	addDevice("fencing.storage", p.cfg.Fencing.Storage)
	present := p.cfg.Settings()
	for _, id := range p.hosts {
		h := p.cfg.Hosts[id]
		if own := config.HostKey(id, "fencing.storage"); present[own] != "" {
			addDevice(own, h.Fencing.Storage)
		}
	}
	maps.Copy(set, p.hostSettings())
	return set
}

// hostSettings returns the keys that record each host's address and checked mounts.
func (p *plan) hostSettings() map[string]string {
	set := map[string]string{}
	for i, id := range p.hosts {
		h := p.cfg.Hosts[id]
		elsewhere := slices.DeleteFunc(slices.Clone(h.CheckedNFSMounts), func(m config.NFSMount) bool { return m.Server == p.server.Addr() })
		if mounts := slices.Concat(elsewhere, p.checked[i]); len(mounts) > 0 {
			set[config.HostKey(id, "checked_nfs_mounts")] = yamlList(sortedStrings(mounts))
		}
		if !slices.Contains(h.StorageAddresses, p.source(id)) {
			set[config.HostKey(id, "storage_addresses")] = yamlList(sortedStrings(p.storageAddresses(id)))
		}
	}
	return set
}

// deviceName returns the name of a server's device, or an unused name.
func deviceName(cfg *config.Config, server netip.Addr) (name string) {
	for _, n := range slices.Sorted(maps.Keys(cfg.Fencing.Devices)) {
		if cfg.Fencing.Devices[n].NFS.Address == server {
			name = cmp.Or(name, n)
		}
	}
	for i := 1; name == ""; i++ {
		n := fmt.Sprint("nfs", i)
		if !slices.ContainsFunc(cfg.HostIDs(), func(id haven.HostID) bool { _, used := cfg.Hosts[id].Fencing.Devices[n]; return used }) {
			name = n
		}
	}
	return name
}

func yamlList(items []string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = fmt.Sprintf("%q", item)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// serverName returns the server as the commands take it.
func (p *plan) serverName() string {
	if p.server.Port() == config.SSHPort {
		return p.server.Addr().String()
	}
	return p.server.String()
}

func (p *plan) view(hostKey string) client.NFSFencing {
	v := client.NFSFencing{Server: p.serverName(), HostKey: hostKey, Networks: sortedStrings(p.networks), Paths: p.paths, Warnings: p.warnings}
	for _, id := range p.hosts {
		v.Hosts = append(v.Hosts, client.NFSHost{Host: id, Addresses: sortedStrings(p.storageAddresses(id))})
	}
	return v
}
