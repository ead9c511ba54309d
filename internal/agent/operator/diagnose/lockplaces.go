package diagnose

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
)

// resolveTimeout bounds the resolution of symbolic links in disk paths.
const resolveTimeout = time.Second

// lockingVM is a VM and the paths on which it holds locks.
type lockingVM struct {
	id    haven.VMID
	Paths []string
}

// LockPlace is a mount with locks of VMs, and the directory of one of the locked files.
type LockPlace struct {
	doctor.LockPlace
	dir string
}

// lockingVMs returns the protected VMs of a host, or of all hosts if host is "", with their disks. CD and
// floppy images are left out, because hosts can share them.
func (dr *Doctor) lockingVMs(host haven.HostID) (vms []lockingVM) {
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			if vm.Unprotected || (host != "" && vm.Owner != host) {
				continue
			}
			needs := vm.Facts.Needs
			paths := slices.DeleteFunc(slices.Clone(needs.Disks), func(path string) bool {
				return slices.ContainsFunc(needs.Host, func(n haven.Need) bool { return n.Kind == haven.NeedMedium && n.Name == path })
			})
			vms = append(vms, lockingVM{id, paths})
		}
	})
	return vms
}

// lockPlaces groups VMs by the mounts of this host on which they hold locks.
func (m *Machine) lockPlaces(ctx context.Context, cfg *config.Config, vms []lockingVM) []LockPlace {
	mountinfo, stats := m.readText("proc/self/mountinfo"), m.readText("proc/self/mountstats")
	manager := setting(m.readText("etc/libvirt/qemu.conf"), "lock_manager")
	vms = m.lockedFiles(manager, vms)
	mountOf := mountCache(mountinfo)
	resolved := m.resolveLocal(ctx, mountOf, vms)
	var places []LockPlace
	for _, vm := range vms {
		if manager == doctor.Sanlock {
			places = addLocker(places, LockPlace{Mount: doctor.Mount{Point: doctor.Sanlock, Type: doctor.Sanlock}}, vm)
		}
		for _, path := range vm.Paths {
			var p LockPlace
			step, covered := cfg.LockReleaseFor(path)
			if target, ok := resolved[path]; ok {
				path = target
			} else {
				p.Unresolved = mountOf(path).Local()
			}
			if !covered {
				step, _ = cfg.LockReleaseFor(path)
			}
			p.Mount, p.ReleaseStepName, p.dir = mountOf(path), step.Name, filepath.Dir(path)
			if !isDevice(path) && p.Mount.Point != "" && (p.Unresolved || !p.Mount.Local()) {
				places = addLocker(places, p, vm)
			}
		}
	}
	for i := range places {
		places[i].Mount.Lease = doctor.LeaseOf(stats, places[i].Mount.Point)
	}
	return places
}

// LockedMounts returns the mount points on which VMs with these disks hold locks. unresolved is set if
// some may be missing.
func (m *Machine) LockedMounts(ctx context.Context, disks []string) (points []string, unresolved bool) {
	for _, p := range m.lockPlaces(ctx, &config.Config{}, []lockingVM{{Paths: disks}}) {
		points, unresolved = append(points, p.Mount.Point), unresolved || p.Unresolved
	}
	return points, unresolved
}

// mountCache returns doctor.MountOf for files, parsing the table once for each directory.
func mountCache(mountinfo string) func(file string) doctor.Mount {
	known := map[string]doctor.Mount{}
	return func(file string) doctor.Mount {
		dir := filepath.Dir(file)
		if _, ok := known[dir]; !ok {
			known[dir], _ = doctor.MountOf(mountinfo, dir)
		}
		return known[dir]
	}
}

func isDevice(path string) bool { return strings.HasPrefix(path, "/dev/") }

// lockedFiles returns a copy of vms whose paths are the files that are really locked. Block devices are
// dropped, because QEMU's lock on one is not visible to other hosts. If the lock manager is virtlockd, its
// lockspace directories are added.
func (m *Machine) lockedFiles(manager string, vms []lockingVM) []lockingVM {
	lockd := ""
	if manager == "lockd" {
		lockd = m.readText("etc/libvirt/qemu-lockd.conf")
	}
	files := slices.Clone(vms)
	for i, vm := range vms {
		files[i].Paths = slices.DeleteFunc(slices.Clone(vm.Paths), isDevice)
		keys := []string{"file_lockspace_dir"}
		if slices.ContainsFunc(vm.Paths, isDevice) {
			keys = append(keys, "lvm_lockspace_dir", "scsi_lockspace_dir")
		}
		for _, key := range keys {
			if dir := setting(lockd, key); filepath.IsAbs(dir) && len(vm.Paths) > 0 {
				files[i].Paths = append(files[i].Paths, dir+"/.") // stands for a file in it
			}
		}
	}
	return files
}

// resolveLocal follows symbolic links in the paths that seem to be on local file systems:
// /var/lib/libvirt/images is often a link to shared storage. It returns what it could resolve.
func (m *Machine) resolveLocal(ctx context.Context, mountOf func(string) doctor.Mount, vms []lockingVM) (resolved map[string]string) {
	var job lockJob
	for _, vm := range vms {
		for _, path := range vm.Paths {
			if mountOf(path).Local() {
				job.Resolve = append(job.Resolve, path)
			}
		}
	}
	if len(job.Resolve) == 0 || m.Locks == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	_ = m.Locks.run(ctx, "resolve", job, func(a peer.LockAnswer) { resolved = a.Resolved }) // After an error they count as unresolved.
	for path, target := range resolved {
		if strings.HasSuffix(path, "/.") {
			resolved[path] = target + "/."
		}
	}
	return resolved
}

func addLocker(places []LockPlace, p LockPlace, vm lockingVM) []LockPlace {
	i := slices.IndexFunc(places, func(q LockPlace) bool {
		return q.Mount.Point == p.Mount.Point && q.ReleaseStepName == p.ReleaseStepName && q.Unresolved == p.Unresolved
	})
	if i < 0 {
		i, places = len(places), append(places, p)
	}
	if at := &places[i]; !slices.Contains(at.VMs, vm.id) {
		at.VMs = append(at.VMs, vm.id)
	}
	return places
}

// lockPlacesOf returns the mounts on which the VMs of the given host hold locks. It looks their paths up
// in the local mount table, even for another host.
func (dr *Doctor) lockPlacesOf(ctx context.Context, host haven.HostID) []doctor.LockPlace {
	all := []doctor.LockPlace{}
	if dr.d.Machine != nil {
		for _, p := range dr.d.Machine.lockPlaces(ctx, dr.d.Config.Current(), dr.lockingVMs(host)) {
			all = append(all, p.LockPlace)
		}
	}
	return all
}

// LockPlacesFromDisks guesses the mounts that hold locks from the mounts that hold disks. It is for hosts
// that do not list their locks, because their agent is too old or is not running.
func LockPlacesFromDisks(cfg *config.Config, disks []doctor.DiskDir) (all []doctor.LockPlace) {
	for _, d := range disks {
		if step, _ := cfg.LockReleaseFor(d.Mount.Point); !d.Mount.Local() {
			all = append(all, doctor.LockPlace{Mount: d.Mount, ReleaseStepName: step.Name})
		}
	}
	return all
}

// ServeLockPlaces answers with the mounts on which the VMs of host "of" hold locks.
func (dr *Doctor) ServeLockPlaces(ctx context.Context, _, of haven.HostID) ([]doctor.LockPlace, error) {
	return dr.lockPlacesOf(ctx, of), nil
}
