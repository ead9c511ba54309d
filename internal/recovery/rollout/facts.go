// Package rollout decides the steps of a roll and of a cluster shutdown. A roll is a rolling update: one host
// after another is drained, runs the operator's program or reboots, and gets its VMs back.
//
// Each decision follows from the ledger and from what any master can find out, so a new master continues where the
// last one stopped (rule P7 in docs/dev/safety-rules.md). Package recovery moves, stops and starts the VMs.
package rollout

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// Facts is what the master knows besides the ledger.
type Facts struct {
	recovery.Input
	Config    recovery.Config
	MasterFor time.Duration
	// Problems are the results of the failover readiness check.
	Problems []client.ReadinessProblem
	// Quorum has the voters and their state.
	Quorum recovery.Facts
	// Ceph has the answers of the hosts that run Ceph's daemons.
	Ceph map[haven.HostID]cephhost.Answer
	// WaitedForCeph is when the current step last waited for Ceph. Its other time limits count from then.
	WaitedForCeph time.Time
	// Job is the host's latest answer about the current step's program.
	Job peer.JobAnswer
	// JobBegun is set once the host has answered about that program, since the step began or was resumed.
	JobBegun bool
	// Failure is why the current step's last action failed, or "".
	Failure string
}

// Action is something that the master does outside the ledger. Each may be repeated.
type Action int

// The actions.
const (
	Nothing  Action = iota
	HandOver        // make another voter the master
	RunJob          // start a program, or ask for its result
	Reboot
	PowerOff
)

// Decision is the next thing to do: a command, an action or neither.
type Decision struct {
	Command ledger.Command
	// Notice is published once the ledger has accepted the command.
	Notice *recovery.Notice

	Action Action
	Boots  map[haven.HostID]haven.BootID // the hosts to act on
	Unit   string
	Argv   []string

	// Waiting tells the operator what is going on.
	Waiting string
	// WaitsForCeph is set if only Ceph keeps the step from going on.
	WaitsForCeph bool
}

// waited returns the time that has passed since the given time, but at most how long this host has been the
// master. Time without a master therefore does not count. If the clock was set back to before since, it returns
// MasterFor.
func (f *Facts) waited(since time.Time) time.Duration {
	if d := f.Now.Sub(since); d >= 0 {
		return min(d, f.MasterFor)
	}
	return f.MasterFor
}

// notWorking returns why a host could not run VMs now, apart from its maintenance, or "".
func (f *Facts) notWorking(h *ledger.Host) string {
	switch v := f.Hosts[h.ID]; {
	case !v.Connected || h.ConfirmedOff():
		return "its agent does not report"
	case v.Leave != haven.LeaveNone:
		return "it is shutting down"
	case v.Verdict != haven.VerdictHealthy:
		return "it is " + plain.Verdict(v.Verdict)
	case h.Role == haven.RoleWitness:
		return ""
	case !v.CurrentInventory().Complete:
		return "libvirt does not list its VMs"
	case v.HungStore != "":
		return fmt.Sprintf("store %s does not respond there", v.HungStore)
	default:
		return v.RefusalReason
	}
}

// notReady returns the first readiness problem that a roll must wait for, or "".
func (f *Facts) notReady(accepted []string) string {
	for _, p := range f.Problems {
		if p.Cause.AboutCeph() { // See onceCephAllows.
			continue
		}
		if p.Cause.NeverStopsRoll() {
			continue
		}
		if p.Level != client.LevelWarning && !slices.Contains(accepted, problemKey(p)) {
			return "failover is not ready: " + p.Text()
		}
	}
	return ""
}

// toleratedRisks describes the problems of a host, or of the whole cluster, that fail the check and do not stop a roll.
func (f *Facts) toleratedRisks(host haven.HostID) (risks []string) {
	for _, p := range f.Problems {
		concernsHost := len(p.Hosts) == 0 || slices.Contains(p.Hosts, host)
		if concernsHost && p.Level == client.LevelBlocking && p.Cause.NeverStopsRoll() {
			risks = append(risks, p.Detail)
		}
	}
	return risks
}

// newFault returns a problem with a host's own services or devices that was not accepted when the roll began, or
// "".
func (f *Facts) newFault(s *ledger.State, host haven.HostID, accepted []string) string {
	own := []client.Cause{
		client.CauseNoStore, client.CauseStoreUnusable, client.CauseStorageUnusable, client.CauseHelperDown,
		client.CauseLibvirtDown, client.CauseDataDiskFull, client.CauseConfigDiffers, client.CauseFenceDevice, client.CauseNetworkDown,
		client.CauseConfigBroken,
	}
	// During the upgrade that enforces the guard by default, an old fault of the hook only seems to be new.
	if s.Level >= ledger.PulledPlugLevel {
		own = append(own, client.CauseStartGuard)
	}
	for _, p := range f.Problems {
		if slices.Contains(own, p.Cause) && slices.Contains(p.Hosts, host) && !slices.Contains(accepted, string(p.Cause)) {
			return p.Detail
		}
	}
	return ""
}

// problemKey identifies a problem in RollSpec.Accepted. It includes the level, so that an accepted warning does
// not excuse a blocking problem with the same cause.
func problemKey(p client.ReadinessProblem) string { return string(p.Level) + "/" + string(p.Cause) }

// Accept returns the keys of the problems that a roll starting now will tolerate, for RollSpec.Accepted: the
// current warnings or, with force, all current problems.
func (f *Facts) Accept(force bool) (keys []string) {
	for _, p := range f.Problems {
		if force || p.Level == client.LevelWarning {
			keys = append(keys, string(p.Cause), problemKey(p))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// whyNeededForQuorum returns why the cluster would lose its quorum without a host, or "".
func (f *Facts) whyNeededForQuorum(host haven.HostID) string {
	if why := f.Quorum.NoQuorum(f.Self, host); why != "" {
		return "without it, " + why
	}
	return ""
}

// someNames lists a few VMs or hosts.
func someNames[S ~string](names []S) string {
	return plain.JoinAtMost(slices.Sorted(slices.Values(names)), 5)
}
