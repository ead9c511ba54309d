package failover

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// missingAddress reports a host that has lost its address, as after a new lease from DHCP. It can still look
// healthy, because its own connections use the new address.
func missingAddress(f Facts, h Host) (finding, bool) {
	fix := "Give {host} that address again, and make it static"
	if h.Setup.NewAddress != "" && !f.SettingsInFiles {
		fix += ". " + holds.ChangeAddress(h.Setup.NewAddress).For(h.ID, "").String()
	}
	detail := "no interface has its configured address, " + h.Setup.MissingAddress
	return blocking(client.CauseAddressMissing, h.ID, detail, fix).asRisk(), h.Setup.MissingAddress != ""
}

// sharedDirFindings reports directories that must be local, and are on shared storage. They fail the check only if
// two hosts are known to keep their definitions or their data in the same one.
func sharedDirFindings(f Facts) (all []finding) {
	for i := range f.Hosts {
		h := &f.Hosts[i]
		for _, dir := range h.Setup.SharedDirs {
			x := finding{cause: client.CauseSharedDirectory, level: client.LevelWarning, host: h.ID, risk: true}
			x.detail = fmt.Sprintf("%s must be local, but is on shared storage (%s)", dir.Path, dir.Mount)
			x.fix = "On {host}, stop libvirt, and replace it by a local copy. The VMs keep running"
			if dir.Use == peer.DirData {
				x.fix = "On {host}, stop havend and haven-helper, and move it to a local disk"
			}
			if dir.Use != peer.DirLibvirtState && hostsUsing(f, dir.Place) > 1 {
				x.level, x.detail = client.LevelBlocking, x.detail+", where the hosts overwrite each other's files"
			}
			all = append(all, x)
		}
	}
	return all
}

// hostsUsing counts the hosts that have a directory at the given place on shared storage.
func hostsUsing(f Facts, place string) (n int) {
	if place == "" { // It is unknown, and may be another one on each host.
		return 0
	}
	for i := range f.Hosts {
		if slices.ContainsFunc(f.Hosts[i].Setup.SharedDirs, func(dir peer.SharedDir) bool { return dir.Place == place }) {
			n++
		}
	}
	return n
}

// deletableTPMFindings reports the VMs whose TPM state on shared storage another host can delete. Haven cannot prevent
// that, because libvirt runs no hook when a VM is undefined.
func deletableTPMFindings(f Facts) (all []finding) {
	for i := range f.Hosts {
		h := &f.Hosts[i]
		if names := h.Setup.DeletableTPMs; len(names) > 0 {
			detail := "'virsh undefine' on another host would delete the shared TPM state of " + plain.JoinAtMost(names, 5)
			fix := "On {host}, add persistent_state='yes' to the TPM's <backend> with 'virsh edit'. Then shut the VM down and start it again"
			all = append(all, blocking(client.CauseTPMDeletable, h.ID, detail, fix).asRisk())
		}
	}
	return all
}

// mirrorFindings warns of stores that are not really shared. Other findings say so if a failover needs one of them.
func mirrorFindings(f Facts) (all []finding) {
	for i := range f.Hosts {
		for _, s := range f.Hosts[i].Stores {
			if s.Mirror != "" {
				all = append(all, finding{
					cause: client.CauseStoreMirrored, level: client.LevelWarning, host: f.Hosts[i].ID,
					detail: fmt.Sprintf("store %s is on %s, which can split, so it cannot vote or serve a watchdog or a storage lease", s.Store, s.Mirror),
					fix:    "Add a store on a NAS or SAN with 'haven store add'",
				})
			}
		}
	}
	return all
}

// mtuFinding reports the paths that drop large packets, as one finding. If they all begin or end at one host, the
// fault is probably at its switch port.
func mtuFinding(f Facts) (finding, bool) {
	var from haven.HostID
	var first peer.JumboPath
	var pairs []string
	ends, paths := map[haven.HostID]int{}, 0
	for i := range f.Hosts {
		h := &f.Hosts[i]
		for _, p := range h.BrokenJumboPaths {
			paths++
			if paths == 1 {
				from, first = h.ID, p
			}
			ends[h.ID]++
			ends[p.Host]++
			pairs = append(pairs, fmt.Sprintf("%s and %s", min(h.ID, p.Host), max(h.ID, p.Host)))
		}
	}
	if paths == 0 {
		return finding{}, false
	}
	slices.Sort(pairs)
	pairs = slices.Compact(pairs)
	x := blocking(client.CauseMTU, "", "large packets are lost between "+pairs[0], "").asRisk()
	if len(pairs) > 1 {
		x.detail += " and " + plain.Count(len(pairs)-1, "more pair") + " of hosts"
		for _, id := range []haven.HostID{from, first.Host} {
			if ends[id] == paths {
				x.host, x.detail = id, "large packets to and from it are lost"
			}
		}
	}
	x.detail += fmt.Sprintf(", although the MTU is %d, so migrations and storage on that network hang", first.MTU)
	headers := 28 // of IPv4 and ICMP
	if first.Address.Is6() {
		headers = 48
	}
	x.fix = fmt.Sprintf("Enable jumbo frames on every switch port on the way, or lower the MTU on all hosts. To test it, on %s: ping -M do -s %d %s",
		from, first.MTU-headers, first.Address)
	return x, true
}
