package lockrelease

import (
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// An RBD lock delays only a guest's first write, and Ceph ends it by itself. So no start waits for its removal, a
// failed removal is repeated only once, and none raises an alarm.

// RBDWindow is how long after a proof RBD locks are removed. A Ceph that runs on the hosts accepts no write for up
// to a minute after one of them fails. The window also bounds how long the removal delays a power-on, which Ceph
// may need in order to answer at all.
const RBDWindow = 90 * time.Second

// rbdJobs returns one job for each pool with images of an incident's VMs.
func rbdJobs(s *ledger.State, in *ledger.Incident) (jobs []Job) {
	for _, image := range rbdImages(s, in) {
		pool := poolOf(image)
		job := Job{Incident: in.ID, Host: in.Host, Step: "rbd:" + pool, RBDPool: pool}
		if !slices.Contains(jobs, job) {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// Images returns the RBD images whose locks a job removes.
func (j Job) Images(s *ledger.State) []string {
	in := s.Incidents[j.Incident]
	if in == nil {
		return nil
	}
	return slices.DeleteFunc(rbdImages(s, in), func(image string) bool { return poolOf(image) != j.RBDPool })
}

// rbdImages returns the images to which an incident's VMs write, as POOL/IMAGE or POOL/NAMESPACE/IMAGE.
func rbdImages(s *ledger.State, in *ledger.Incident) (images []string) {
	for _, id := range in.VMs {
		vm := s.VMs[id]
		if vm == nil {
			continue
		}
		for _, disk := range vm.Facts.Needs.Writes {
			if image := rbdImage(disk.Name); poolOf(image) != "" {
				images = append(images, image)
			}
		}
	}
	slices.Sort(images)
	return slices.Compact(images)
}

// rbdImage returns the image behind a disk that QEMU opens itself, or that has udev's name for a mapped image. For
// other disks it returns "".
func rbdImage(disk string) string {
	for _, prefix := range []string{"rbd:", "/dev/rbd/"} {
		if image, ok := strings.CutPrefix(disk, prefix); ok {
			return image
		}
	}
	return ""
}

// poolOf returns the pool in an image's name, or "".
func poolOf(image string) string {
	pool, _, ok := strings.Cut(image, "/")
	if !ok {
		return ""
	}
	return pool
}
