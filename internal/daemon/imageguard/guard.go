// Package imageguard is the part of libvirt's hook that protects files on shared storage from libvirt's clean-up.
// When a VM stops or fails to start, libvirt gives its images to root and deletes the TPM state of a transient VM,
// even if a VM on another host uses them. See docs/dev/restart.md.
package imageguard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// RunDir is the Dir of a real host.
const RunDir Dir = "/run/haven-images"

const (
	// lockTestTimeout bounds the test of locks before a start.
	lockTestTimeout = 2 * time.Second
	// unlockDelay is how long the locks of a QEMU on this host may outlast it. FUSE releases them in the background.
	unlockDelay = 300 * time.Millisecond
)

// Guard handles the operations of libvirt's hook.
type Guard struct {
	Dir Dir
	// Libvirt has libvirt's directories.
	Libvirt libvirt.Options
	Locks   libvirt.ImageLocks
	// Keeper is a command that runs [Guard.KeeperMain].
	Keeper []string
	// Protected reports whether Haven protects a VM.
	Protected func(haven.VMID) bool
	// AnnouncedByScript reports whether the hook's script has recorded a "migrate" at which havend failed. It may be nil.
	AnnouncedByScript func(haven.VMID) bool
}

// Announce handles "migrate": the next start of the VM is the target of a migration.
func (g Guard) Announce(xml []byte) {
	if files, err := g.Libvirt.FilesOf(xml); err == nil {
		_ = g.Dir.mark(files.VM, incomingSuffix) // Prepare notices if no mark can be made.
	}
}

// Prepare handles "prepare". It ends the protection from the VM's last stop, which would block this start. It
// returns the test to run if the start guard has let the start pass. An error from that refuses the start.
func (g Guard) Prepare(xml []byte) (checkLocks func(context.Context) error) {
	files, err := g.Libvirt.FilesOf(xml)
	if err != nil {
		return func(context.Context) error { return nil }
	}
	g.Dir.endKeeper(files.VM)
	mayBeIncoming := g.mayBeIncoming(files.VM)
	return func(ctx context.Context) error {
		if mayBeIncoming { // The source holds the locks.
			return nil
		}
		return g.refuseLocked(ctx, files)
	}
}

// mayBeIncoming uses up the announcement of a migration, and reports whether there was one.
func (g Guard) mayBeIncoming(id haven.VMID) bool {
	return g.Dir.takeIncoming(id) || (g.AnnouncedByScript != nil && g.AnnouncedByScript(id))
}

// refuseLocked refuses a start that QEMU would refuse, before libvirt has labelled any file. If the locks cannot be
// tested, QEMU decides.
func (g Guard) refuseLocked(ctx context.Context, files libvirt.VMFiles) error {
	ctx, cancel := context.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	image := g.inUse(ctx, onSharedStorage(files.Exclusive...))
	if image == "" {
		return nil
	}
	// Programs recognise QEMU's own words, and try again.
	return fmt.Errorf("\nHaven refuses to start %s: another VM or program writes to its disk %s, so QEMU would fail with 'Failed to get \"write\" lock'. "+
		"Stop that one first, or give this VM another disk. To see where VMs run: haven vms", files.Name, image)
}

// inUse returns an image whose locks another process keeps, or "".
func (g Guard) inUse(ctx context.Context, images []string) string {
	if len(images) == 0 {
		return ""
	}
	image, _ := g.Locks.InUse(ctx, images) // An error leaves it empty.
	if image == "" || !sleep.For(ctx, unlockDelay) {
		return ""
	}
	image, _ = g.Locks.InUse(ctx, images)
	return image
}

// Stopped handles "stopped", after which libvirt cleans up. If files may be at risk, it starts a keeper, and
// returns when that has protected them.
func (g Guard) Stopped(ctx context.Context, xml []byte) error {
	files, err := g.Libvirt.FilesOf(xml)
	if err != nil {
		return nil // libvirt has no such VM.
	}
	g.Dir.endKeeper(files.VM)
	files.Owned = onSharedStorage(files.Owned...)
	files.Memory = onSharedStorage(files.Memory...)
	if len(onSharedStorage(files.TPM)) == 0 {
		files.TPM = ""
	}
	if len(files.Owned) == 0 && files.TPM == "" {
		return nil
	}
	j := planJob(files, stop{
		Ending:        g.Libvirt.EndingOf(files.Name),
		changesOwners: g.Libvirt.ChangesOwners(),
		contested:     g.Dir.isContested(files.VM),
		protected:     files.TPM != "" && g.Protected(files.VM),
	})
	if len(j.Owners) == 0 && j.TPM == "" {
		return nil
	}
	if err := g.startKeeper(ctx, j); err != nil {
		return fmt.Errorf("protect the shared files of %s from libvirt's clean-up: %w", files.Name, err)
	}
	return nil
}

// stop is what the hook knows about a VM's end without touching its storage.
type stop struct {
	libvirt.Ending
	changesOwners bool // libvirt has dynamic_ownership on
	contested     bool // the cluster knows that another VM or copy has its disks
	protected     bool
}

// job is what a keeper protects. The owners and the TPM state are each protected if they are marked as at risk, or if
// another process has locked one of the files in Test.
type job struct {
	VM   haven.VMID
	Test []string

	Owners       []string
	OwnersAtRisk bool

	TPM       string
	TPMAtRisk bool
}

// planJob chooses among a VM's shared files. libvirt waits ten seconds for each lock that protects an owner, so an
// ordinary stop or migration must take none.
func planJob(files libvirt.VMFiles, s stop) job {
	j := job{VM: files.VM, Test: files.Owned}
	switch {
	case !s.Launched, !s.changesOwners:
	case s.Migration: // libvirt leaves the other files to the host that has the VM.
		j.Owners = files.Memory
		j.OwnersAtRisk = true
	default:
		j.Owners = files.Owned
		j.OwnersAtRisk = s.contested
	}
	if s.Transient {
		j.TPM = files.TPM
		j.TPMAtRisk = !s.Launched || s.Migration || s.contested || s.protected
	}
	return j
}

// onSharedStorage returns the paths that lead onto a network or cluster file system. It touches none.
func onSharedStorage(paths ...string) []string {
	mounts, _ := fileid.ReadMounts() // Without them, nothing is known to be shared.
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !mounts.Remote(path) })
}

// Dir is the directory in which the hook, its keepers and the agent keep files that are named after VMs.
type Dir string

const (
	incomingSuffix  = ".incoming"
	contestedSuffix = ".contested"
	keeperSuffix    = ".keeper"
)

func (d Dir) path(id haven.VMID, suffix string) string {
	return filepath.Join(string(d), string(id)+suffix)
}

func (d Dir) mark(id haven.VMID, suffix string) error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return os.WriteFile(d.path(id, suffix), nil, 0o600)
}

// takeIncoming removes a VM's mark from Announce, and reports whether there was one. It also returns true if no
// mark can be made, as under a security policy, because that would otherwise refuse every migration.
func (d Dir) takeIncoming(id haven.VMID) bool {
	path := d.path(id, incomingSuffix)
	if os.Remove(path) == nil {
		return true
	}
	return d.mark(id, incomingSuffix) != nil || os.Remove(path) != nil
}

func (d Dir) isContested(id haven.VMID) bool {
	_, err := os.Stat(d.path(id, contestedSuffix))
	return err == nil
}

// SetContested tells the hook which VMs on this host have the disks of another VM or copy. Without image locks,
// the hook cannot find that out.
func (d Dir) SetContested(ids []haven.VMID) (err error) {
	entries, _ := os.ReadDir(string(d)) // It is missing until something is marked.
	for _, e := range entries {
		id, isMark := strings.CutSuffix(e.Name(), contestedSuffix)
		if isMark && !slices.Contains(ids, haven.VMID(id)) {
			err = errors.Join(err, os.Remove(filepath.Join(string(d), e.Name())))
		}
	}
	for _, id := range ids {
		err = errors.Join(err, d.mark(id, contestedSuffix))
	}
	return err
}
