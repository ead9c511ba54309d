package lockrelease

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Prediction says whether a dead host's storage locks would be released.
type Prediction struct {
	// Verified is set if tests show that the release works, and Failed if a test has failed.
	Verified, Failed bool
	// Shared is set if the cause is a client identity that two hosts have.
	Shared bool
	// MayWork is set if a step failed its test somewhere, but passed on every host that might run it.
	MayWork bool
	// DependsOnMaster is set if the step passed its test on only some of the hosts that might run it as the master.
	DependsOnMaster bool
	// UnsafeServer is set if the cause is an NFS server that failed the safety test.
	UnsafeServer bool
	// Why and Advice are for a release that is not verified. Advice may be empty.
	Why, Advice string
}

func untested() Prediction {
	return Prediction{Why: "it has not been tested yet", Advice: "Ask again in a few seconds."}
}

// PredictNFS says whether the built-in release would end a host's locks on one of its NFS mounts.
func (c Settings) PredictNFS(s *ledger.State, voters []haven.HostID, host haven.HostID, point string) Prediction {
	if !c.NFS {
		if len(s.UnsafeServers("")) > 0 { // Give no advice to enable the release, because it does not work with such a server.
			return Prediction{UnsafeServer: true, Why: "restart.release_nfs_locks is off"}
		}
		return Prediction{Why: "restart.release_nfs_locks is off", Advice: "Set restart.release_nfs_locks to true."}
	}
	mounts := s.Hosts[host].CurrentLockTests().Mounts
	i := slices.IndexFunc(mounts, func(m ledger.NFSMount) bool { return m.Point == point })
	if i < 0 {
		return untested()
	}
	m := mounts[i]
	unsafe := ledger.WhyUnsafe(s.UnsafeServers(""), m.Server)
	switch other := SurveyOf(s).sharedWith(host, m.Owner); {
	case other != "":
		return Prediction{
			Failed: true, Shared: true, Why: fmt.Sprintf("%s and %s have the same NFS client identity, %q, and can break each other's locks", min(host, other), max(host, other), m.Owner),
			Advice: "Give one of them another host name, and reboot it.",
		}
	case unsafe != "":
		return Prediction{
			Failed: true, UnsafeServer: true, Why: unsafe,
			Advice: "This is normal for FreeBSD and TrueNAS CORE. To accept the wait, run 'haven config set restart.release_nfs_locks=false fencing.lease=false'; docs/recipes/nfs.md has the alternatives.",
		}
	case m.Problem != "":
		return Prediction{Failed: true, Why: m.Problem}
	}
	return predictSender(s, voters, s.Hosts[host], m)
}

// predictSender says whether a voter could send the release for a mount of h that has passed its tests.
func predictSender(s *ledger.State, voters []haven.HostID, h *ledger.Host, m ledger.NFSMount) Prediction {
	otherReaches := func(id haven.HostID) bool { return id != h.ID && Reaches(s.Hosts[id], m.Server) }
	notAskedYet := func(id haven.HostID) bool {
		return otherReaches(id) && !slices.Contains(h.NFSLookup(m.Server, m.Owner).Missed, id)
	}
	switch {
	case len(Senders(s, voters, h, ledger.ReleasedClient{Server: m.Server, Owner: m.Owner})) > 0:
		return Prediction{Verified: true}
	case !slices.ContainsFunc(voters, otherReaches):
		return Prediction{
			Failed: true, Why: "no other host has passed the test with the server at " + m.Server,
			Advice: "If this lasts, mount the storage from the same server address on all hosts.",
		}
	case slices.ContainsFunc(voters, notAskedYet):
		return untested()
	}
	return Prediction{
		Failed: true, Why: notFoundAt(m.Server),
		Advice: "Mount the storage on all hosts from an address that leads to one NFS server, not from a load balancer.",
	}
}

// cannotBeElected reports whether a host is off, or its agent is known to reach no other. One of two hosts can
// still be elected then, with the store's vote.
func cannotBeElected(s *ledger.State, h *ledger.Host) bool {
	outOfReach := []haven.Verdict{haven.VerdictIsolated, haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictFailed}
	in := s.Incidents[h.Incident]
	return h.ConfirmedOff() || (len(s.Hosts) > 2 && in != nil && slices.Contains(outOfReach, in.Verdict))
}

// PredictStep says whether a lock_release step would end a host's locks. A failed test on any host in service
// counts, because that host may be the master by then.
func (c Settings) PredictStep(s *ledger.State, host, master haven.HostID, step string) Prediction {
	passedOn := func(id haven.HostID) bool {
		return slices.ContainsFunc(s.Hosts[id].CurrentLockTests().Steps, func(t ledger.StepTest) bool { return t.Name == step && t.Passed })
	}
	// The step runs on the master or, if that is the failed host, on whichever survivor is elected.
	runners := []haven.HostID{master}
	if master == host {
		runners = slices.DeleteFunc(slices.Clone(s.HostIDs()), func(id haven.HostID) bool { return id == host || cannotBeElected(s, s.Hosts[id]) })
	}
	some := slices.ContainsFunc(runners, passedOn)
	all := some && !slices.ContainsFunc(runners, func(id haven.HostID) bool { return !passedOn(id) })
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for _, t := range h.CurrentLockTests().Steps {
			if InService(h) && t.Name == step && t.Problem != "" {
				return Prediction{
					Failed: true, MayWork: all, DependsOnMaster: some && !all, Why: fmt.Sprintf("its test failed on %s: %s", id, t.Problem),
					Advice: "Repair the step (docs/recipes/nfs.md). Haven repeats the test within a minute.",
				}
			}
		}
	}
	switch {
	case slices.ContainsFunc(c.Steps, func(r config.LockRelease) bool { return r.Name == step && len(r.TestCommand) == 0 }):
		return Prediction{Why: "it has no test_command", Advice: "Add a test_command to the step (docs/recipes/nfs.md)."}
	case !passedOn(host):
		return untested()
	}
	return Prediction{Verified: true}
}
