package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/haven-ha/haven"
)

// AsideFile is something that Haven has saved of a VM: a definition, saved memory, or a directory with the metadata
// of snapshots or checkpoints.
type AsideFile struct {
	Path string
	VM   haven.VMID
	// Kind is the extension of its name.
	Kind     string
	Modified time.Time
}

// asideName matches the name of an AsideFile. It has the VM's name and UUID, a digest or a time, and the kind.
const asideName = `-([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})-(?:[0-9a-f]{12}|\d{8}T\d{6}\.\d{9})\.(%s)$`

// AsideFiles lists what this host has set aside. It leaves out files with other names, such as a user's own copies.
func (h Hypervisor) AsideFiles() ([]AsideFile, error) {
	files, err := listAside(h.AsideDir, "xml|snapshots|checkpoints|save")
	if err != nil {
		return nil, err
	}
	renamed, err := listAside(h.opts.SaveDir, "set-aside")
	return append(files, renamed...), err
}

func listAside(dir, kinds string) (files []AsideFile, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the files that were set aside: %w", err)
	}
	pattern := regexp.MustCompile(fmt.Sprintf(asideName, kinds))
	for _, e := range entries {
		parts := pattern.FindStringSubmatch(e.Name())
		if parts == nil {
			continue
		}
		info, err := e.Info()
		if err != nil { // It was deleted meanwhile.
			continue
		}
		files = append(files, AsideFile{filepath.Join(dir, e.Name()), haven.VMID(parts[1]), parts[2], info.ModTime()})
	}
	return files, nil
}
