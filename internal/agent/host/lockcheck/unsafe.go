package lockcheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/blockio"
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
	saved, err := readUnsafeFile(path)
	if err != nil {
		return fmt.Errorf("the list of unsafe NFS servers in %s cannot be read; repair or delete it: %w", path, err)
	}
	l.saved = saved
	l.unsaved = slices.DeleteFunc(l.unsaved, func(u ledger.UnsafeServer) bool { return slices.Contains(saved, u) })
	if len(l.unsaved) == 0 {
		return nil
	}
	data, err := json.Marshal(unsafeFile{Version: unsafeFileVersion, Servers: l.all()})
	if err == nil {
		err = blockio.ReplaceFile(path, data)
	}
	if err != nil {
		return fmt.Errorf("the list of unsafe NFS servers cannot be saved: %w", err)
	}
	l.saved, l.unsaved = l.all(), nil
	return nil
}

func readUnsafeFile(path string) ([]ledger.UnsafeServer, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var file unsafeFile
	if err := json.Unmarshal(data, &file); err != nil {
		return nil, err
	}
	if file.Version != unsafeFileVersion {
		return nil, fmt.Errorf("it has version %d, and this program reads version %d", file.Version, unsafeFileVersion)
	}
	return file.Servers, nil
}
