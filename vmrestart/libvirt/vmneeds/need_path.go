package vmneeds

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// declaredShared reports whether a path is at or below one of SharedPaths.
func (n Needs) declaredShared(path string) bool {
	path = filepath.Clean(path)
	return slices.ContainsFunc(n.SharedPaths, func(dir string) bool {
		return dir != "" && strings.HasPrefix(path+"/", strings.TrimSuffix(filepath.Clean(dir), "/")+"/")
	})
}

func pathAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// permanentPathError reports whether asking about a path again would give the same error.
func permanentPathError(err error) bool { return pathAbsent(err) || errors.Is(err, fs.ErrPermission) }

// identity identifies a path on the VM's own host. It returns "" where asking again would not help.
func (l *needList) identity(ctx context.Context, path string) (string, error) {
	id, err := l.Files.Identify(ctx, path)
	switch {
	case err == nil:
		return id, nil
	case permanentPathError(err), l.declaredShared(path):
		return "", nil
	}
	return "", fmt.Errorf("identify %s: %w", path, err)
}

// mediumIdentifyTimeout is how long the identity of a CD or floppy image is waited for.
const mediumIdentifyTimeout = time.Second

// addIdenticalFile records that a host must have the very file that this host has at path.
func (l *needList) addIdenticalFile(ctx context.Context, kind haven.NeedKind, path string) error {
	if path == "" {
		return nil
	}
	path = domxml.AbsolutePath(path)
	if kind == haven.NeedMedium {
		// An ISO on a share that hangs must not cost the VM its other needs. Without an
		// identity the drive starts empty elsewhere.
		ctx, cancel := context.WithTimeout(ctx, mediumIdentifyTimeout)
		defer cancel()
		id, _ := l.identity(ctx, path)
		l.add(kind, path, id)
		return nil
	}
	id, err := l.identity(ctx, path)
	query := url.Values{}
	if v, pool := l.mountingPool(path); pool != nil && kind == haven.NeedDisk {
		query = pool
		l.poolServers(&v.pool)
	}
	if l.describeDevice(query, path, path, id); len(query) > 0 {
		id += "?" + needQuery(query)
	}
	l.add(kind, path, id)
	return err
}

// checkPathIdentity checks that this host has the same file as the VM's host. The need's Name is the
// path, and its Value the identity from package fileid. For a block device, or a disk in the
// directory of a netfs pool, "?" and a description of that follow. home is true on the VM's own host.
func (n Needs) checkPathIdentity(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	id, query, described := strings.Cut(need.Value, "?")
	f := sameFile{noun: "disk", path: need.Name, id: id, optional: need.Kind == NeedOptionalDisk}
	if need.Kind == NeedDirectory {
		f.noun = "directory"
	}
	result := n.checkSameFile(ctx, f, home)
	if result.Met == haven.No && described && n.awaitsPool(ctx, f.path, query) {
		return needMet()
	}
	if result.Met == haven.Yes && !home {
		want, _ := url.ParseQuery(query) // What is unreadable asks for nothing.
		return n.checkDevice(ctx, f.path, id, want)
	}
	return result
}

// checkMedium checks the image in a CD or floppy drive.
func (n Needs) checkMedium(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	var result haven.NeedCheck
	if filepath.IsAbs(need.Name) {
		result = n.checkSameFile(ctx, sameFile{noun: "image", path: need.Name, id: need.Value}, home)
	} else {
		result = n.checkVolume(ctx, need, home)
	}
	if result.Met == haven.No {
		result.Fix = "eject it (virsh change-media VM DRIVE --eject --live --config), or " + result.Fix
	}
	return result
}

// sameFile is a file, directory or device that must be the one that the VM's host has.
type sameFile struct {
	noun     string // for messages
	path     string
	id       string // on the VM's host; empty if that host could not identify it
	optional bool   // it may be absent
}

// checkSameFile compares a path on this host with f. With trusted, the path is known to be
// the right one, unless a local file has taken the place of a shared one.
func (n Needs) checkSameFile(ctx context.Context, f sameFile, trusted bool) haven.NeedCheck {
	if n.declaredShared(f.path) {
		return needMet()
	}
	what := f.noun + " " + f.path
	const stale = ", but Haven then cannot notice a stale replica, as with DRBD"
	declare := fmt.Sprintf("add %s to restart.shared_paths", sharedPathFor(f))
	fix := "move it to shared storage; if a hook activates it, " + declare + stale
	if fileid.Shared(f.id) {
		fix = "mount or connect the same storage at this path; if a hook activates it, " + declare + stale
	}
	id, err := n.Files.Identify(ctx, f.path)
	switch {
	case pathAbsent(err) && f.optional, errors.Is(err, fs.ErrPermission) && trusted: // QEMU runs as another user.
		return needMet()
	case pathAbsent(err):
		if (f.id == "" || fileid.Shared(f.id)) && f.noun != "volume" && !strings.HasPrefix(f.path, "/dev/") { // Hooks activate volumes and devices, and rarely files.
			fix = "restore it, or mount its storage"
		}
		return n.unlessUnmounted(ctx, f, needUnmet(what+" does not exist", fix))
	case errors.Is(err, fs.ErrPermission):
		return needUnmet(what+" cannot be identified: permission denied",
			"let root search its directories (with root_squash: chmod o+x), or "+declare)
	case err != nil:
		return storageUnanswered(what, err)
	case fileid.Same(f.id, id):
		return needMet()
	case fileid.Shared(f.id) && !fileid.Shared(id):
		return n.unlessUnmounted(ctx, f, needUnmet(what+" is local here, but the VM uses one on shared storage", fix))
	case trusted:
		return needMet()
	case f.id == "":
		return needUnmet(what+" may not be the one that the VM uses: on the VM's host it is missing or not accessible to root",
			"make it accessible on the VM's host; if a hook activates it, "+declare)
	case !fileid.Shared(f.id):
		return needUnmet(what+" is not the one that the VM uses, which is local to the VM's host", fix)
	}
	return needUnmet(what+" is not the one that the VM uses", fix)
}

// unlessUnmounted returns unmet, or its cause if the file's shared file system is not mounted here.
func (n Needs) unlessUnmounted(ctx context.Context, f sameFile, unmet haven.NeedCheck) haven.NeedCheck {
	if n.Unmounted == nil || !fileid.Shared(f.id) || fileid.FileSystem(f.id) == "" {
		return unmet
	}
	point := n.Unmounted(ctx, f.path)
	if point == "" {
		return unmet
	}
	return haven.NeedCheck{Met: haven.No, Unmounted: true, Problem: point + " is not mounted", Fix: "check that its server is up, and mount it"}
}

// sharedPathFor suggests an entry of restart.shared_paths. That is the volume group for a
// logical volume, and otherwise the path itself: its directory may hold local files too.
func sharedPathFor(f sameFile) string {
	dir := filepath.Dir(f.path)
	if filepath.Dir(dir) == "/dev" && !slices.Contains([]string{"mapper", "shm", "md"}, filepath.Base(dir)) {
		return dir
	}
	return f.path
}

func storageUnanswered(what string, err error) haven.NeedCheck {
	fix := "check that its storage is reachable"
	if errors.Is(err, fs.ErrPermission) {
		fix = "let root search its directories (with root_squash: chmod o+x), or add it to restart.shared_paths"
	}
	return haven.NeedCheck{Met: haven.Unknown, Problem: fmt.Sprintf("cannot check %s: %v", what, err), Fix: fix}
}
