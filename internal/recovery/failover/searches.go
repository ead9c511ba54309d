package failover

import (
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/recovery"
)

// AddSearch records that the search for newer overlays in a directory is not known to finish before a VM's start.
func (h *Health) AddSearch(f storagewatch.Folder) {
	if h.Searches == nil {
		h.Searches = map[storagewatch.Folder]bool{}
	}
	h.Searches[f] = true
}

// searchFindings has one finding for each outlook, because each VM may have its own directory. The VMs would restart
// all the same, but with one check less against outdated disks.
func searchFindings(host haven.HostID, searches map[storagewatch.Folder]bool) (all []finding) {
	dirs := map[overlaysearch.Outlook][]string{}
	for _, f := range slices.SortedFunc(maps.Keys(searches), func(a, b storagewatch.Folder) int { return strings.Compare(a.Path, b.Path) }) {
		dirs[f.Outlook] = append(dirs[f.Outlook], f.Path)
	}
	const risk = ", so a VM could restart from the disks that it had before a snapshot"
	if slow := dirs[overlaysearch.TooSlow]; len(slow) > 0 {
		detail := "the search for newer overlays in " + recovery.SomeNames(slow) + " takes too long" + risk
		fix := "Move other files out of that directory, or spread the VMs' disks over several. If it has few files, check the storage"
		all = append(all, blocking(client.CauseOverlaySearch, host, detail, fix).asRisk())
	}
	if denied := dirs[overlaysearch.Denied]; len(denied) > 0 {
		detail := "root may not list " + recovery.SomeNames(denied) + " to search for newer overlays" + risk
		fix := "Let root list that directory; with root_squash, run 'chmod o+rx' on it on the server"
		all = append(all, blocking(client.CauseOverlaySearch, host, detail, fix).withLevel(client.LevelWarning))
	}
	if untested := dirs[overlaysearch.Untested]; len(untested) > 0 {
		detail := "it is not known yet whether the search for newer overlays in " + recovery.SomeNames(untested) + " would finish"
		fix := "Wait. If this stays, check the load on the storage"
		all = append(all, blocking(client.CauseOverlaySearch, host, detail, fix).withLevel(client.LevelWarning))
	}
	return all
}
