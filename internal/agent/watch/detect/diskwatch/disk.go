package diskwatch

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// MaxDisks limits the watched disks of one host. A host with more can be found active, but never idle.
const MaxDisks = 512

// maxPath is the longest path that Linux takes.
const maxPath = 4095

// Disk is one disk of a VM that its host may write to.
type Disk struct {
	VM haven.VMID `json:"vm"`
	// Path is the image file, or empty if the disk has no file to watch.
	Path string `json:"path,omitempty"`
	// Layer is set for a backing file. A change counts as activity, as during a merge, but the file need
	// not be known to be idle.
	Layer bool `json:"layer,omitempty"`
	// Blind is the reason why its activity cannot be checked, as with a block device.
	Blind string `json:"blind,omitempty"`
}

// ErrBadList is returned for an invalid list of disks.
var ErrBadList = errors.New("not a list of disks")

// CheckList validates a list that came over the network. Paths must be absolute and clean.
func CheckList(disks []Disk) error {
	if len(disks) > MaxDisks {
		return fmt.Errorf("%w: %d disks are more than %d", ErrBadList, len(disks), MaxDisks)
	}
	for _, d := range disks {
		if _, err := haven.ParseVMID(string(d.VM)); err != nil {
			return fmt.Errorf("%w: %w", ErrBadList, err)
		}
		switch {
		case d.Path == "" && d.Blind == "":
			return fmt.Errorf("%w: a disk of VM %s has no path, and nothing says why", ErrBadList, d.VM)
		case d.Path == "":
		case len(d.Path) > maxPath, !filepath.IsAbs(d.Path), filepath.Clean(d.Path) != d.Path, strings.ContainsRune(d.Path, 0):
			return fmt.Errorf("%w: path %.100q of VM %s is not absolute and clean", ErrBadList, d.Path, d.VM)
		}
	}
	return nil
}

// Reading is one stat of one file.
type Reading struct {
	Path string
	// Started and Ended are offsets on the observer's monotonic clock. All readings have the same origin.
	Started, Ended time.Duration
	Attr           blockio.Attr
	// Err is the error of a failed stat, or empty.
	Err string
}

// whyUnusable returns why a reading cannot show idleness, or "".
func (r *Reading) whyUnusable() string {
	switch {
	case r.Err != "":
		return r.Err
	case !r.Attr.Regular:
		return "activity on a device cannot be checked"
	case !r.Attr.Shared:
		return fmt.Sprintf("it is on %s here, which other hosts do not see", r.Attr.FileSystem)
	}
	return ""
}

// Problem returns why a result can show neither activity nor idleness, or "".
func (f *StatResult) Problem() string {
	if f.Err != nil {
		return f.Err.Error()
	}
	return (&Reading{Attr: f.Attr}).whyUnusable()
}
