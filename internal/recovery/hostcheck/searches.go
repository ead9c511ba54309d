package hostcheck

import (
	"fmt"
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// SearchProblem is a directory in which a host's search for newer overlays is not known to finish. It does not keep a
// VM from starting there.
type SearchProblem struct {
	Host   haven.HostID
	Folder storagewatch.Folder
}

func foldersIn(results []storagewatch.Result) map[string]overlaysearch.Outlook {
	all := map[string]overlaysearch.Outlook{}
	for _, r := range results {
		for _, f := range r.Folders {
			all[f.Path] = f.Outlook
		}
	}
	return all
}

// searchProblems returns those of the directories to which a VM writes. The caller holds mu.
func (sv *Survey) searchProblems(s *ledger.State, host haven.HostID, vm *ledger.VM) (all []SearchProblem) {
	a := sv.answersOf(s, host)
	if a == nil || len(a.storage.folders) == 0 {
		return nil
	}
	for _, disk := range vm.Facts.Needs.Writes {
		dir := path.Dir(disk.Name)
		outlook, found := a.storage.folders[dir]
		p := SearchProblem{host, storagewatch.Folder{Path: dir, Outlook: outlook}}
		if found && !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	return all
}

// searchNotes returns a plan's note for each directory whose search would be cut short.
func searchNotes(problems []SearchProblem) (notes []string) {
	var dirs []string
	hosts := map[string][]haven.HostID{}
	for _, p := range problems {
		if p.Folder.Outlook != overlaysearch.TooSlow {
			continue
		}
		if hosts[p.Folder.Path] == nil {
			dirs = append(dirs, p.Folder.Path)
		}
		hosts[p.Folder.Path] = append(hosts[p.Folder.Path], p.Host)
	}
	for _, dir := range dirs {
		notes = append(notes, fmt.Sprintf("on %s it starts about %.0f s later, and the search for newer overlays in %s may not finish (fix: %s)",
			plain.Join(hosts[dir]), overlaysearch.StartLimit.Seconds(), dir, "move its disks to a directory with fewer files"))
	}
	return notes
}
