package detect

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// Isolated reports whether this agent considers its host isolated.
func (sc *SelfCheck) Isolated() bool {
	v := sc.Self.Load()
	return v != nil && v.State == isolation.Isolated
}

// ViewSelf returns this agent's view of itself for the API.
func (sc *SelfCheck) ViewSelf() client.SelfView {
	v := sc.Self.Load()
	if v == nil {
		return client.SelfView{Watchdog: sc.d.ViewWatchdog(), Lease: sc.d.ViewLease()}
	}
	return client.SelfView{
		State: string(v.State), Since: v.Since.UTC().Round(time.Second), Why: v.Why,
		Reached: v.Reached, Hosts: v.Hosts, Majority: haven.TriOf(2*v.Reached > v.Hosts),
		Watchdog: sc.d.ViewWatchdog(), Lease: sc.d.ViewLease(),
	}
}

// NoQuorumHold returns the no-quorum hold, if it applies. It needs no master, because most hosts may be on
// a side that cannot act.
func (sc *SelfCheck) NoQuorumHold() (haven.Hold, bool) {
	v := sc.Self.Load()
	if v == nil || v.NoQuorumSince.IsZero() {
		return haven.Hold{}, false
	}
	return haven.Hold{
		Reason: haven.HoldNoQuorum, Since: v.NoQuorumSince.UTC().Round(time.Second),
		Detail: fmt.Sprintf("no quorum: %s sees %d of %d hosts and %s, and no master", sc.d.Host, v.Reached, v.Hosts, v.votes),
	}, true
}

// WhyAlone returns what this agent knows if it reaches no other host, and "" otherwise.
func (sc *SelfCheck) WhyAlone() string {
	if v := sc.Self.Load(); v != nil && (v.State == isolation.Isolated || v.State == isolation.Partitioned) {
		return v.Why
	}
	return ""
}

// WatchdogProblem describes a problem with a host's watchdog, or returns "".
func WatchdogProblem(host haven.HostID, v *client.WatchdogView) string {
	switch {
	case v == nil:
		return ""
	case v.ResetsIn > 0:
		return fmt.Sprintf("%s cannot send heartbeats: its watchdog RESETS it in %s.", host, plain.Duration(v.ResetsIn.Duration()))
	case v.Why != "":
		return fmt.Sprintf("The watchdog of %s is %s: %s.", host, v.State, v.Why)
	}
	return ""
}

// isolationEffect returns what becomes of the VMs of an isolated host, with a leading space.
func isolationEffect(v *client.LeaseView) string {
	if v.GateClosed() {
		return leaseEffect(v)
	}
	return " Haven stops none of its VMs, unless their isolation policy says so." + leaseEffect(v)
}

// leaseEffect returns a sentence about what the storage lease does to the VMs of a host without a master, or "". The
// sentence has a leading space, so that it can be appended.
func leaseEffect(v *client.LeaseView) string {
	switch {
	case v == nil || !v.InForce:
		return ""
	case v.Revoked:
		return " Its storage lease is revoked, so it resets itself."
	case v.ClosedFor > 0:
		return " Its storage lease has expired, so its VMs on NFS are stalled until a master is back, and may be restarted on other hosts."
	}
	return " If it cannot write to a store either, its storage lease expires, and its VMs on NFS stall until a master is back."
}

// isolationNoticeDelay is how long an agent must see no other host before it notifies: at a cold start the
// others come up a moment later.
const isolationNoticeDelay = 10 * time.Second

// notifySelf sends notifications about this host's isolation and quorum. It cannot leave that to a
// master, since this side may have none.
func (sc *SelfCheck) notifySelf(now time.Time, v, was *SelfView) {
	send := func(kind, text string, since time.Time) {
		sc.d.Notices.Notify(notify.Event{
			Kind: kind, Host: sc.d.Host, Text: text, ID: notify.NewID(kind, string(sc.d.Host), since.UTC().Format(time.RFC3339)), Audience: notify.OnlyDetailed,
		})
	}
	// A master reports what became of the other hosts in their incidents.
	lost := (v.State == isolation.Isolated || v.State == isolation.Partitioned) && !v.master
	switch {
	case lost && v.State != sc.notified && now.Sub(v.Since) >= isolationNoticeDelay:
		sc.notified = v.State
		if v.State == isolation.Isolated {
			send(notify.KindIsolated, fmt.Sprintf("%s is isolated: %s.%s", sc.d.Host, v.Why, isolationEffect(sc.d.ViewLease())), v.Since)
		} else {
			send(notify.KindCutOff, fmt.Sprintf("%s is cut off from the other hosts, or they are down: %s.%s", sc.d.Host, v.Why, leaseEffect(sc.d.ViewLease())), v.Since)
		}
	case v.State == isolation.Connected && sc.notified != "":
		sc.notified = ""
		send(notify.KindRejoined, fmt.Sprintf("%s is no longer isolated: %s.", sc.d.Host, v.Why), now)
	}
	switch {
	case !v.NoQuorumSince.IsZero() && was.NoQuorumSince.IsZero():
		send(notify.KindNoQuorum, fmt.Sprintf("%s has no quorum: it sees %d of %d hosts, %s and no master. It cannot fence or restart anything.%s",
			sc.d.Host, v.Reached, v.Hosts, v.votes, leaseEffect(sc.d.ViewLease())), v.NoQuorumSince)
	case v.NoQuorumSince.IsZero() && !was.NoQuorumSince.IsZero():
		send(notify.KindQuorum, fmt.Sprintf("There is a master again, or %s now reaches fewer than half of the hosts.", sc.d.Host), now)
	}
}
