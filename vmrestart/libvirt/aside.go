package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// SetAside takes the definition of a VM that moved away off this host, so that
// nothing can start it here. First the definition and the metadata of its snapshots
// and checkpoints are written to files in dir, and flushed to disk;
// then a managed-save image is renamed, into dir or, when that
// is another file system, beside itself; then the domain is undefined. Storage is
// not touched, and nothing is deleted but saved images that are older than the latest
// two of the VM. A VM that is not defined is success,
// and a call that died half-way may be repeated.
//
// ErrAlreadyRunning is returned for an active VM, which stays as it is. ErrKept
// is returned when undefining would lose something, because it could not be written,
// or is the state of a TPM that an old libvirt would delete; then the definition
// stays, with its autostart switched off.
func (c *Client) SetAside(ctx context.Context, id haven.VMID, dir string) error {
	const op = "set VM aside"
	sent, err := c.change(ctx, op, func(ctx context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := lookup(l, id)
		if lv.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := refuseActive(l, d, op); err != nil {
			return err
		}
		xml, err := l.DomainGetXMLDesc(d, definitionFlags)
		if err != nil {
			return err
		}
		if err := refuseManaged(op, []byte(xml)); err != nil {
			return err
		}
		if err := keepDefinition(dir, d.Name, id, []byte(xml)); err != nil {
			return leaveDefined(l, d, err)
		}
		drop, err := c.keepHistory(l, d, dir)
		if err != nil {
			return leaveDefined(l, d, err)
		}
		// Only now: copies harm nobody, but after a slow disk the VM may be wanted here again.
		if ctx.Err() != nil || !send() {
			return haven.ErrUnavailable
		}
		if err := keepSavedImage(c.opts.SaveDir, dir, d.Name, id); err != nil {
			return leaveDefined(l, d, err)
		}
		// Again: one that was started meanwhile would be left transient.
		if err := refuseActive(l, d, op); err != nil {
			return err
		}
		return undefine(l, d, []byte(xml), drop)
	})
	return changed(op, sent, err)
}

// refuseActive returns ErrAlreadyRunning for an active VM.
func refuseActive(l *lv.Libvirt, d lv.Domain, op string) error {
	active, err := l.DomainIsActive(d)
	if err == nil && active != 0 {
		return &Error{Op: op, Kind: ErrAlreadyRunning}
	}
	return err
}

// undefine removes the definition and the metadata that drop names, with the flags
// that keep everything else.
func undefine(l *lv.Libvirt, d lv.Domain, xml []byte, drop lv.DomainUndefineFlagsValues) error {
	flags := drop | lv.DomainUndefineKeepNvram
	if p, err := Parse(xml); err != nil || p.tpm {
		flags |= lv.DomainUndefineKeepTpm // Since libvirt 8.9; an older one refuses it.
	}
	err := l.DomainUndefineFlags(d, flags)
	switch {
	case err == nil, lv.IsNotFound(err):
		return nil
	case !fromLibvirt(err):
		return err
	}
	return leaveDefined(l, d, err)
}

// leaveDefined gives up, and sees to it that libvirt does not start the VM by itself.
func leaveDefined(l *lv.Libvirt, d lv.Domain, why error) error {
	return &Error{Op: "set VM aside", Kind: ErrKept, Err: errors.Join(why, autostartOff(l, d))}
}

func autostartOff(l *lv.Libvirt, d lv.Domain) error {
	if err := l.DomainSetAutostart(d, 0); err != nil {
		return fmt.Errorf("disable autostart: %w", err)
	}
	return nil
}

// keepDefinition writes a definition to a file of its own in dir. It may hold
// secrets, so only its owner can read it.
func keepDefinition(dir, name string, id haven.VMID, xml []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("keep definition: %w", err)
	}
	if err := keepFile(definitionFile(dir, name, id, xml), xml); err != nil {
		return fmt.Errorf("keep definition: %w", err)
	}
	return errors.Join(atomicfile.SyncDir(dir), atomicfile.SyncDir(filepath.Dir(dir))) // dir itself may be new.
}

// keepFile writes a file, whole or not at all. Its directory is the caller's to flush.
func keepFile(path string, xml []byte) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == string(xml) {
		return nil // Kept by a call that died half-way.
	}
	return atomicfile.WriteWith(path, xml, atomicfile.Options{TempPrefix: ".definition-", Sync: atomicfile.SyncContent})
}

// keepSavedImage renames the managed-save image of a VM so that libvirt does
// not find it. An image can be as large as the guest's memory, so it is not copied:
// across file systems it stays where it is, under another name.
func keepSavedImage(saveDir, dir, name string, id haven.VMID) error {
	from, err := linkSavedImage(saveDir, dir, name, id)
	if err != nil || from == "" {
		return err
	}
	if err := os.Remove(from); err != nil {
		return fmt.Errorf("set managed-save image aside: %w", err)
	}
	return atomicfile.SyncDir(saveDir)
}

// linkSavedImage gives the managed-save image of a VM a second name, under which it
// stays when libvirt removes it, and returns the first; empty when there is none.
func linkSavedImage(saveDir, dir, name string, id haven.VMID) (from string, err error) {
	if strings.ContainsAny(name, "/\x00") {
		return "", fmt.Errorf("set managed-save image aside: %q is not a valid file name", name)
	}
	from = filepath.Join(saveDir, name+".save")
	image, err := os.Lstat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look for managed-save image: %w", err)
	}
	// Named after when it was saved, so that a call that died half-way finds its own.
	prefix := fmt.Sprintf("%s-%s-", fileName(name), id)
	at := image.ModTime().UTC().Format("20060102T150405.000000000")
	for _, place := range [][2]string{{dir, ".save"}, {saveDir, ".set-aside"}} {
		to := filepath.Join(place[0], prefix+at+place[1])
		// A hard link is a rename that fails where a rename would replace.
		err = os.Link(from, to)
		if errors.Is(err, fs.ErrExist) {
			if old, oldErr := os.Lstat(to); oldErr == nil && os.SameFile(old, image) {
				err = nil
			}
		}
		if err == nil {
			return from, errors.Join(dropSavedImages(place[0], prefix, place[1]), atomicfile.SyncDir(place[0]))
		}
	}
	return "", fmt.Errorf("set managed-save image aside: %w", err)
}

// savedImagesKept is how many saved memory images of one VM are kept aside. Each can be as
// large as the guest's memory, and none fits the disks any more once the VM has run.
const savedImagesKept = 2

// dropSavedImages removes all but the latest images of one VM.
func dropSavedImages(dir, prefix, suffix string) error {
	entries, err := os.ReadDir(dir) // sorted by name, and so by age
	if err != nil {
		return fmt.Errorf("look for saved images: %w", err)
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return !strings.HasPrefix(e.Name(), prefix) || !strings.HasSuffix(e.Name(), suffix)
	})
	for _, e := range entries[:max(0, len(entries)-savedImagesKept)] {
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove old saved image: %w", err)
		}
	}
	return nil
}

// fileName makes a domain's name harmless as a part of a file's name.
func fileName(name string) string {
	out := []byte(name)
	for i, b := range out {
		if b == '/' || b == 0 || (i == 0 && b == '.') {
			out[i] = '_'
		}
	}
	return string(out[:min(len(out), 100)])
}
