package haven

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// WriteTarget is one place to which a VM writes. Exactly one field is set.
type WriteTarget struct {
	Path    string // a file, directory or block device
	RBDPool string // the Ceph pool of an image that QEMU opens itself
	Other   string // a description of anything else; no Coverage includes it
}

func (t WriteTarget) String() string {
	if t.RBDPool != "" {
		return "RBD pool " + t.RBDPool
	}
	return cmp.Or(t.Path, t.Other)
}

// Coverage is the storage that a fence device cuts a host off from.
type Coverage struct {
	// Paths are clean absolute paths. Each includes everything below it.
	Paths    []string `json:",omitempty"`
	RBDPools []string `json:",omitempty"`
}

// Empty reports whether c includes nothing.
func (c Coverage) Empty() bool { return len(c.Paths)+len(c.RBDPools) == 0 }

// Includes reports whether t is on this storage. It compares names only. A path with ".." is
// never included, because a symbolic link decides where it leads.
func (c Coverage) Includes(t WriteTarget) bool {
	if t.RBDPool != "" {
		return slices.Contains(c.RBDPools, t.RBDPool)
	}
	if !path.IsAbs(t.Path) || strings.Contains(t.Path+"/", "/../") {
		return false
	}
	clean := path.Clean(t.Path)
	return slices.ContainsFunc(c.Paths, func(p string) bool { return clean == p || strings.HasPrefix(clean, p+"/") })
}
