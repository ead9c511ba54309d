// Package firmware copies the UEFI variables and the emulated TPM of a VM between hosts.
//
// libvirt keeps both on the host's own disk by default. A [Store] captures them on the
// host that runs the VM and restores them on the one that starts it next. In between,
// a copy exists only sealed with the cluster's [Keys].
//
// State on shared storage is not copied. Only its identity is recorded, and this
// process never touches it, because shared storage can hang.
package firmware

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
)

var (
	// ErrNotYet means that libvirt has not created the state yet. It does so when the VM
	// starts for the first time.
	ErrNotYet = errors.New("not created yet")
	// ErrInUse means that QEMU or swtpm on this host has the files locked, so they were
	// not replaced. The VM may be running here.
	ErrInUse = errors.New("in use by a running VM on this host")
)

// Location is where a VM's firmware state is. An empty path means that it has no such part.
type Location struct {
	NVRAM string // the file of UEFI variables
	// TPMDir is swtpm's state directory, or its single state file if the definition has a
	// source of type "file".
	TPMDir string
}

type kind string

const (
	kindNVRAM kind = "UEFI variables"
	kindTPM   kind = "TPM state"
)

// parts returns the location's parts, with kind and path only.
func (l Location) parts() []part {
	var all []part
	for _, p := range []part{{Kind: kindNVRAM, Path: l.NVRAM}, {Kind: kindTPM, Path: l.TPMDir}} {
		if p.Path != "" {
			all = append(all, p)
		}
	}
	return all
}

// part is the UEFI variables or the TPM state. Its JSON form is part of the sealed format.
type part struct {
	Kind kind   `json:"kind"`
	Path string `json:"path"`
	// ID is the identity of Path on the host that made the copy; see package fileid.
	ID string `json:"id"`
	// Shared parts have no content.
	Shared bool `json:"shared,omitempty"`
	// Dir is set when Path is a directory, in which the content is the file Name.
	Dir  *owner `json:"dir,omitempty"`
	Name string `json:"name,omitempty"`
	File owner  `json:"file"`
	Size int    `json:"size"`

	content []byte
}

// owner is a file's ownership and mode. It uses names, because numeric IDs differ between hosts.
type owner struct {
	User  string      `json:"user,omitempty"`
	Group string      `json:"group,omitempty"`
	Mode  fs.FileMode `json:"mode"`
}

func (p part) wrapError(err error) error { return fmt.Errorf("%s at %s: %w", p.Kind, p.Path, err) }

// State is a snapshot of a VM's firmware state. It holds secrets, such as the keys that
// unlock the guest's disks. No formatter, logger or encoder shows them.
type State struct {
	// get returns the content. A closure hides it from printers and encoders that use reflection.
	get func() []part
}

func newState(parts []part) State { return State{get: func() []part { return parts }} }

func (s State) parts() []part {
	if s.get == nil {
		return nil
	}
	return s.get()
}

// Location returns where the state was captured, which is also where Restore puts it.
func (s State) Location() Location {
	var l Location
	for _, p := range s.parts() {
		if p.Kind == kindNVRAM {
			l.NVRAM = p.Path
		} else {
			l.TPMDir = p.Path
		}
	}
	return l
}

// SameContent reports whether both states hold the same variables and the same TPM,
// wherever they were captured. Parts on shared storage have no content and are left out.
func (s State) SameContent(t State) bool {
	copied := func(s State) []part {
		return slices.DeleteFunc(slices.Clone(s.parts()), func(p part) bool { return p.Shared })
	}
	return slices.EqualFunc(copied(s), copied(t), func(p, q part) bool { return p.Kind == q.Kind && bytes.Equal(p.content, q.content) })
}

// Sum returns the checksum that heartbeats show for this state.
func (s State) Sum() haven.FirmwareSum {
	var contents [][]byte
	for _, p := range s.parts() {
		if !p.Shared {
			contents = append(contents, p.content)
		}
	}
	return firmwaresum.Of(contents...)
}

// Needs returns a NeedDisk for each part that is on shared storage.
func (s State) Needs() []haven.Need {
	var needs []haven.Need
	for _, p := range s.parts() {
		if p.Shared {
			needs = append(needs, haven.Need{Kind: haven.NeedDisk, Name: p.Path, Value: p.ID})
		}
	}
	return needs
}

// Places returns a NeedFirmwarePlace for each part.
func (s State) Places() (needs []haven.Need) {
	for _, p := range s.parts() {
		need := haven.Need{Kind: haven.NeedFirmwarePlace, Name: p.Path, Value: haven.FirmwareLocal}
		if p.Shared {
			need.Value = haven.FirmwareShared
		}
		needs = append(needs, need)
	}
	return needs
}

// String hides the content.
func (State) String() string { return "[firmware state]" }

// Format hides the content from every verb.
func (s State) Format(f fmt.State, _ rune) { fmt.Fprint(f, s.String()) }

// LogValue hides the content.
func (s State) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalText hides the content, also from encoding/json.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }
