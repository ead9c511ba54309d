package lockcheck

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// UnsafeFileName is the file in the data directory that lists the NFS servers that failed the safety test.
const UnsafeFileName = "unsafe-nfs-servers.json"

const unsafeFileVersion = 1

type unsafeFile struct {
	Version int                   `json:"version"`
	Servers []ledger.UnsafeServer `json:"servers"`
}

// unsafeList has the servers that failed the safety test on this host (P11). The file is read before
// each use, so that an operator who has replaced a server only has to delete it.
type unsafeList struct {
	saved, unsaved []ledger.UnsafeServer
}

func (l *unsafeList) all() []ledger.UnsafeServer { return slices.Concat(l.saved, l.unsaved) }

// sync reads the file, and adds the unsaved servers to it. Without a path they stay in memory.
func (l *unsafeList) sync(path string) error {
	if path == "" {
		return nil
	}
	file, err := atomicfile.ReadVersioned[unsafeFile](path, unsafeFileVersion)
	if err != nil {
		return fmt.Errorf("the list of unsafe NFS servers cannot be read; repair or delete it: %w", err)
	}
	l.saved = file.Servers
	l.unsaved = slices.DeleteFunc(l.unsaved, func(u ledger.UnsafeServer) bool { return slices.Contains(l.saved, u) })
	if len(l.unsaved) == 0 {
		return nil
	}
	if err := atomicfile.WriteJSON(path, unsafeFile{Version: unsafeFileVersion, Servers: l.all()}); err != nil {
		return fmt.Errorf("the list of unsafe NFS servers cannot be saved: %w", err)
	}
	l.saved, l.unsaved = l.all(), nil
	return nil
}
