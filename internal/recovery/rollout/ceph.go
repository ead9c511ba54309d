package rollout

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// onceCephAllows returns next if the current host has no Ceph daemons, or if Ceph was asked after since and lets
// them stop. Otherwise the roll waits. A recovery can take long, so the limit is that of a program.
func (r roll) onceCephAllows(since time.Time, next Decision) Decision {
	a, waited := r.f.Ceph[r.Host], r.f.waited(since)
	why := a.Obstacle()
	if a.State == cephhost.MayStop && a.Age > waited {
		why = "asking Ceph whether the host may stop"
	}
	switch {
	case why == "":
		return next
	case waited >= max(r.RunTimeout, stallTimeout):
		return r.pause(fmt.Sprintf("timed out after %s: %s", plain.Duration(max(r.RunTimeout, stallTimeout)), why))
	}
	return Decision{Waiting: why, WaitsForCeph: true}
}

// runOnceCephAllows asks Ceph before it starts the operator's program, which may restart Ceph's daemons. The answer
// at the end of the drain is not enough, because the roll may have been paused since.
func (r roll) runOnceCephAllows() Decision {
	d := r.job(r.Run)
	if d.Action != RunJob || r.f.JobBegun {
		return d
	}
	return r.onceCephAllows(r.Since, d)
}

// longestCephStall is how long an incident may last that Ceph's default timers explain.
const longestCephStall = 90 * time.Second

// isCephStall reports whether an incident is only a short loss of storage at a site with Ceph on its hosts. Every
// host has one when another stops an OSD together with a monitor, because the monitors must first hold an election.
func (r roll) isCephStall(in *ledger.Incident) bool {
	onlyStorage := in.Verdict == haven.VerdictStorageLost && in.Proof == nil && len(in.Stopped) == 0
	short := cmp.Or(in.ClosedAt, r.f.Now).Sub(in.OpenedAt) < longestCephStall
	return onlyStorage && short && r.f.cephOnHosts()
}

func (f *Facts) cephOnHosts() bool {
	for _, a := range f.Ceph {
		if a.State != cephhost.NoDaemons {
			return true
		}
	}
	return false
}

// lastingCephObstacle returns why Ceph would not let a host stop however long a roll waited, or "".
func (f *Facts) lastingCephObstacle(host haven.HostID) string {
	if a := f.Ceph[host]; a.State == cephhost.Needed || a.State == cephhost.NoAccess {
		return a.Obstacle() + "; for the fix, run 'haven status'"
	}
	return ""
}
