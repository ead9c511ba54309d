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
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// SetAside removes the definition of a VM that has moved to another host, so that nothing can start it
// here. It first saves the definition and the metadata of snapshots and checkpoints in dir, and syncs
// them. It then moves a managed-save image into dir, or renames it in place if dir is on another file
// system. Last, it undefines the domain. It touches no disks, and deletes only saved images older than
// the VM's latest two.
//
// It succeeds if the VM is not defined, and may be repeated after an interruption. For an active VM it
// changes nothing and returns ErrAlreadyRunning. It returns ErrKept if undefining would lose data:
// something could not be saved, libvirt's files are on shared storage, or an old libvirt would delete
// the TPM state. The definition then stays, with autostart turned off.
func (c *Client) SetAside(ctx context.Context, id haven.VMID, dir string) error {
	const op = "set VM aside"
	sent, err := c.modifyingCall(ctx, op, func(ctx context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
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
		// A refusal is repeated with every report, so whatever can be refused without the backups comes first.
		if err := c.refuseSharedFiles(d.Name, 0); err != nil {
			return leaveDefined(l, d, err)
		}
		if err := backUpDefinition(dir, d.Name, id, []byte(xml)); err != nil {
			return leaveDefined(l, d, err)
		}
		drop, err := c.backUpHistory(l, d, dir)
		if err != nil {
			return leaveDefined(l, d, err)
		}
		if err := c.refuseSharedFiles(d.Name, drop); err != nil {
			return leaveDefined(l, d, err)
		}
		// Saving copies was harmless. But if the disk was slow, the VM may belong here again by now.
		if ctx.Err() != nil || !send() {
			return haven.ErrUnavailable
		}
		if err := setSavedImageAside(c.opts.SaveDir, dir, d.Name, id); err != nil {
			return leaveDefined(l, d, err)
		}
		// Check again: a VM that was started meanwhile would become transient.
		if err := refuseActive(l, d, op); err != nil {
			return err
		}
		return undefine(l, d, []byte(xml), drop)
	})
	return classifyChangeError(op, sent, err)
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
	case !FromLibvirt(err):
		return err
	}
	return leaveDefined(l, d, err)
}

// leaveDefined turns autostart off and returns ErrKept.
func leaveDefined(l *lv.Libvirt, d lv.Domain, why error) error {
	return &Error{Op: "set VM aside", Kind: ErrKept, Err: errors.Join(why, autostartOff(l, d))}
}

func autostartOff(l *lv.Libvirt, d lv.Domain) error {
	if err := l.DomainSetAutostart(d, 0); err != nil {
		return fmt.Errorf("disable autostart: %w", err)
	}
	return nil
}

// backUpDefinition writes a definition to a file of its own in dir. It may hold
// secrets, so only its owner can read it.
func backUpDefinition(dir, name string, id haven.VMID, xml []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("keep definition: %w", err)
	}
	if err := keepFile(definitionFile(dir, name, id, xml), xml); err != nil {
		return fmt.Errorf("keep definition: %w", err)
	}
	return errors.Join(atomicfile.SyncDir(dir), atomicfile.SyncDir(filepath.Dir(dir))) // dir itself may be new.
}

// keepFile writes a file atomically. The caller must sync its directory.
func keepFile(path string, xml []byte) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == string(xml) {
		return os.Chtimes(path, time.Time{}, time.Now()) // Its age counts from the latest call that needed it.
	}
	return atomicfile.WriteWith(path, xml, atomicfile.Options{TempPrefix: ".definition-", Sync: atomicfile.SyncContent})
}

// setSavedImageAside renames the managed-save image of a VM so that libvirt does
// not find it. An image can be as large as the guest's memory, so it is not copied:
// across file systems it stays where it is, under another name.
func setSavedImageAside(saveDir, dir, name string, id haven.VMID) error {
	from, err := linkSavedImage(saveDir, dir, name, id)
	if err != nil || from == "" {
		return err
	}
	if err := os.Remove(from); err != nil {
		return fmt.Errorf("set managed-save image aside: %w", err)
	}
	return atomicfile.SyncDir(saveDir)
}

// linkSavedImage makes a hard link to a VM's managed-save image, so that it survives when libvirt
// removes it. It returns the original path, or "" if there is no image.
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
	// The name includes the modification time, so a repeated call finds the same link.
	prefix := fmt.Sprintf("%s-%s-", fileName(name), id)
	at := image.ModTime().UTC().Format("20060102T150405.000000000")
	for _, place := range [][2]string{{dir, ".save"}, {saveDir, ".set-aside"}} {
		to := filepath.Join(place[0], prefix+at+place[1])
		// Unlike a rename, a link never replaces an existing file.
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

// fileName sanitizes a domain's name for use in a file name.
func fileName(name string) string {
	out := []byte(name)
	for i, b := range out {
		if b == '/' || b == 0 || (i == 0 && b == '.') {
			out[i] = '_'
		}
	}
	return string(out[:min(len(out), 100)])
}
