package lockrelease

import (
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Settings selects the ways in which a dead host's locks are released.
type Settings struct {
	Steps []config.LockRelease
	NFS   bool // use Haven's built-in release for NFSv4
	RBD   bool // remove locks from RBD images
}

// SettingsOf returns the Settings of a configuration.
func SettingsOf(c *config.Config) Settings {
	return Settings{Steps: c.LockRelease, NFS: c.Restart.ReleaseNFSLocks, RBD: true}
}

// Job identifies one release for one incident.
type Job struct {
	Incident haven.IncidentID
	Host     haven.HostID
	// Step is the name of a lock_release step, the server of a built-in release, or "rbd:" and RBDPool.
	Step string
	// Owner is the client identity for a built-in release, and otherwise empty.
	Owner string
	// RBDPool is the Ceph pool for a removal of RBD locks, and otherwise empty.
	RBDPool string
}

// sameKind reports whether two jobs release locks in the same way.
func (j Job) sameKind(other Job) bool {
	return (j.Owner == "") == (other.Owner == "") && (j.RBDPool == "") == (other.RBDPool == "")
}

// Client returns the NFS client of a built-in release, and the zero value for other jobs.
func (j Job) Client() ledger.ReleasedClient {
	if j.Owner == "" {
		return ledger.ReleasedClient{}
	}
	return ledger.ReleasedClient{Server: j.Step, Owner: j.Owner}
}

// coverage is a job and one path below which it releases locks.
type coverage struct {
	Job
	path string
}

// jobs returns the jobs of an incident that DueIncidents returned. One may be listed more than once.
func (c Settings) jobs(now time.Time, s *ledger.State, in *ledger.Incident) (all []Job) {
	for _, covering := range c.coverages(now, s, in) {
		all = append(all, covering.Job)
	}
	if c.RBD && in.Proof != nil && sinceProof(now, s, in) <= RBDWindow {
		all = append(all, rbdJobs(s, in)...)
	}
	return all
}

// coverages returns those jobs of an incident for which a start may wait, once for each of their paths.
func (c Settings) coverages(now time.Time, s *ledger.State, in *ledger.Incident) (all []coverage) {
	if c.NFS && !tooLate(now, s, in) {
		for _, m := range Releasable(s, in.Host) {
			all = append(all, coverage{Job{Incident: in.ID, Host: in.Host, Step: m.Server, Owner: m.Owner}, m.Point})
		}
	}
	if in.Proof == nil { // A revoked lease needs the built-in release, and permits no other.
		return all
	}
	for _, step := range c.Steps {
		for _, path := range step.Paths {
			all = append(all, coverage{Job{Incident: in.ID, Host: in.Host, Step: step.Name}, path})
		}
	}
	return all
}

// tooLate reports whether the time for a built-in release has passed. By then the host may have been
// switched on by hand, and its lease is running out anyway.
func tooLate(now time.Time, s *ledger.State, in *ledger.Incident) bool {
	return sinceProof(now, s, in) > BootWindow
}

// sinceProof returns the age of what permits an incident's releases.
func sinceProof(now time.Time, s *ledger.State, in *ledger.Incident) time.Duration {
	h := s.Hosts[in.Host]
	proof := basisOf(h, in)
	if h != nil && h.ShutdownProof != nil && h.ShutdownProof.Boot == in.Boot {
		proof = *h.ShutdownProof // After a shutdown, the incident's proof only repeats this earlier one.
	}
	return now.Sub(proof.At)
}

// HasJobs reports whether there is anything to release for an incident that DueIncidents returned.
func (c Settings) HasJobs(now time.Time, s *ledger.State, in *ledger.Incident) bool {
	return len(c.jobs(now, s, in)) > 0
}

// Awaiting returns the VMs whose start should wait, because a lock on their disks is about to be released. tried
// is Output.Tried of the latest step.
func (c Settings) Awaiting(now time.Time, s *ledger.State, tried map[Job]bool) map[haven.VMID]bool {
	awaiting := map[haven.VMID]bool{}
	for _, in := range DueIncidents(now, s) {
		all := c.coverages(now, s, in)
		for _, id := range in.VMs {
			if vm := s.VMs[id]; vm != nil && slices.ContainsFunc(vm.Facts.Needs.Disks, func(disk string) bool { return awaits(disk, all, tried) }) {
				awaiting[id] = true
			}
		}
	}
	return awaiting
}

// Unfinished returns the incidents with a release that is running or may still run. finished is from the
// latest Output.
func (c Settings) Unfinished(now time.Time, s *ledger.State, finished map[Job]bool) map[haven.IncidentID]bool {
	unfinished := map[haven.IncidentID]bool{}
	for _, in := range DueIncidents(now, s) {
		unfinished[in.ID] = slices.ContainsFunc(c.jobs(now, s, in), func(job Job) bool { return !finished[job] })
	}
	return unfinished
}

func awaits(disk string, all []coverage, tried map[Job]bool) bool {
	covering := slices.DeleteFunc(slices.Clone(all), func(c coverage) bool { return !strings.HasPrefix(disk+"/", c.path+"/") })
	if slices.ContainsFunc(covering, func(c coverage) bool { return c.Owner != "" && tried[c.Job] }) {
		return false // The built-in release was tried. A configured step for the same mount is only its fallback.
	}
	if len(covering) == 0 && !strings.HasPrefix(disk, "/dev/") {
		covering = all // The disk's path may be a symbolic link into any of the covered paths.
	}
	return slices.ContainsFunc(covering, func(c coverage) bool { return !tried[c.Job] })
}

// Releasable returns the NFS mounts on which the built-in release may drop a host's locks. The host's NFS client
// identity must have been verified in its registered boot, and no other host may use the same identity (P11). A
// test that failed after that does not matter, because a host often loses its storage before it dies. Mounts from
// servers that failed the safety test are left out, and so are those whose client no voter has found.
func Releasable(s *ledger.State, host haven.HostID) []ledger.NFSMount {
	obstacles := SurveyOf(s).WhyNotReleasable(s.Hosts[host])
	return slices.DeleteFunc(slices.Clone(s.Hosts[host].CurrentLockTests().Mounts), func(m ledger.NFSMount) bool { return obstacles[m.Point] != "" })
}

// Clients returns the NFS clients of a host that the built-in release ends.
func Clients(s *ledger.State, host haven.HostID) (clients []ledger.ReleasedClient) {
	for _, m := range Releasable(s, host) {
		if c := (ledger.ReleasedClient{Server: m.Server, Owner: m.Owner}); !slices.Contains(clients, c) {
			clients = append(clients, c)
		}
	}
	return clients
}
