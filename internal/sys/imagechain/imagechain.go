// Package imagechain reads the backing files of disk images: of one image, or of many files in a directory at once.
// It may block for as long as the storage does, so the agent runs it in a child process.
package imagechain

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven/internal/sys/blockio"
)

const maxDepth = 200 // libvirt accepts no longer backing chain

// Image is one file of a chain.
type Image struct {
	Path string `json:"path"`
	// Format is empty for an overlay that could not be read, and is one only by its name.
	Format string `json:"format,omitempty"`
	// Modified is in nanoseconds by the storage's clock. It is 0 for a block device.
	Modified int64 `json:"modified,omitempty"`
}

// ID identifies a file on this host, while its file system stays mounted.
type ID struct {
	Dev uint64 `json:"dev"`
	Ino uint64 `json:"ino"`
}

// Chain is an image and its backing files.
type Chain struct {
	Image
	// ID is zero unless the image is a regular file.
	ID ID `json:"id,omitzero"`
	// Empty is set for an overlay that is too small to hold any data.
	Empty bool `json:"empty,omitempty"`
	// Backing lists its backing files, nearest first. Complete is set if it needs no other file.
	Backing  []Image `json:"backing,omitempty"`
	Complete bool    `json:"complete,omitempty"`
}

// Read examines the image at an absolute path. Only the format "qcow2" has its header read, because a
// guest can write anything to the start of a raw image.
func Read(path, format string) (Chain, error) {
	if !filepath.IsAbs(path) {
		return Chain{}, fmt.Errorf("examine image %q: path is not absolute", path)
	}
	r := newReader(System{})
	top, err := r.stat(path, format)
	if err != nil {
		return Chain{}, err
	}
	c := Chain{Image: top.Image}
	if top.attr.Regular {
		c.ID = top.id()
	}
	below, err := r.backingFiles(top)
	c.Complete = err == nil
	if len(below) > 0 {
		const metadataClusters = 4 // header, refcount table, refcount block, L1 table
		h, err := r.header(top)
		c.Empty = err == nil && !h.HasDataFile && top.attr.Size <= metadataClusters<<h.ClusterBits
	}
	for _, f := range below {
		c.Backing = append(c.Backing, f.Image)
	}
	return c, nil
}

// Files reads from the storage.
type Files interface {
	Stat(path string) (blockio.Attr, error)
	Header(path string) (Header, error)
}

// System is the Files of this host. Where root is denied, as with root_squash, it reads a file as its owner.
type System struct{}

// Stat returns a file's attributes, past this host's cache.
func (System) Stat(path string) (attr blockio.Attr, err error) {
	err = blockio.AsOwnerIfDenied(path, func() (err error) {
		attr, err = blockio.StatFile(path)
		return err
	})
	return attr, err
}

// Header opens a file for reading, and returns its header.
func (System) Header(path string) (h Header, err error) {
	err = blockio.AsOwnerIfDenied(path, func() error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		h, err = readHeader(f)
		return err
	})
	return h, err
}

type file struct {
	Image
	attr blockio.Attr
}

func (f file) id() ID { return ID{f.attr.Dev, f.attr.Ino} }

func (f file) same(g file) bool { return f.id() == g.id() }

func (f file) version() Version {
	return Version{ID: f.id(), Size: f.attr.Size, Modified: f.attr.MTime, Changed: f.attr.CTime}
}

// hasHeader reports whether a file is safe to open and long enough. A guest may have written the header that
// names it. Files in /proc, whose reads can block, have no size.
func (f file) hasHeader() bool { return f.attr.Regular && f.attr.Size >= headerLengthV2 }

var errIncomplete = errors.New("the image needs files that cannot be listed")

// backingFiles returns the files below an image. With an error there may be more.
func (r *reader) backingFiles(f file) (below []file, incomplete error) {
	for f.Format != "raw" {
		if f.Format != "qcow2" || !f.hasHeader() || len(below) == maxDepth {
			return below, errIncomplete
		}
		h, err := r.header(f)
		if h.HasDataFile || !h.Qcow2 {
			incomplete = errIncomplete
		}
		if err != nil || h.Backing == "" {
			return below, cmp.Or(err, incomplete)
		}
		if !filepath.IsAbs(h.Backing) {
			h.Backing = filepath.Join(filepath.Dir(f.Path), h.Backing)
		}
		if f, err = r.stat(h.Backing, h.BackingFormat); err != nil {
			return below, err
		}
		if slices.ContainsFunc(below, f.same) {
			return below, errIncomplete
		}
		below = append(below, f)
	}
	return below, incomplete
}
