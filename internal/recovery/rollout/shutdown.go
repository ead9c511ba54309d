package rollout

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	// PowerOffDelay is how long a host stays on after it was told to power off. The quorum lasts that
	// long, so that watchdogs are disarmed and a new master can tell the remaining hosts.
	PowerOffDelay = 15 * time.Second
	// forceTakes is the time for destroying the VMs whose guests did not shut down.
	forceTakes = 15 * time.Second
	// lateAfter is how far a phase may overrun before the master suspects that power was lost and has returned.
	lateAfter = 45 * time.Second
	// registerTakes is the time that a new master gives hosts to register a new boot.
	registerTakes = 15 * time.Second
	// powerOffPatience is how long a master tries to power off hosts that stay on.
	powerOffPatience = 2 * time.Minute
	// MinStartWait is how long VM starts wait for a host that has not rebooted, because it may still be about to power
	// off.
	MinStartWait = 3 * PowerOffDelay
)

// StepShutdown decides the next step of the cluster shutdown, if there is one.
func StepShutdown(s *ledger.State, f *Facts) Decision {
	d := s.Shutdown
	switch {
	case !d.Active():
		return Decision{}
	case d.Phase == ledger.ShutdownStarting:
		return start(s, f)
	}
	old, rebooted := map[haven.HostID]haven.BootID{}, false
	for id, boot := range d.Boots {
		if h := s.Hosts[id]; h != nil && h.Boot == boot {
			old[id] = boot
		} else if h != nil {
			rebooted = true
		}
	}
	due := d.Since
	if d.Phase == ledger.ShutdownStopping {
		due = due.Add(d.GuestTimeout + forceTakes)
	}
	late := f.Now.Sub(due) > lateAfter || d.Since.Sub(f.Now) > lateAfter
	if h := hostBootedDuringShutdown(s, f); h != nil && !late {
		return Decision{Command: ledger.JoinShutdown{Begun: d.At, Host: h.ID, Boot: h.Boot}}
	}
	// A host that missed the shutdown must not be powered off when the others return.
	switch {
	case len(old) == 0, late && rebooted:
		return advance(d, f, ledger.ShutdownStarting)
	case late && f.MasterFor < registerTakes:
		return Decision{Waiting: "waiting for the hosts to report"}
	case d.Phase == ledger.ShutdownStopping:
		return stop(s, f, due)
	case f.waited(d.Since) >= powerOffPatience:
		return advance(d, f, ledger.ShutdownStarting)
	}
	return Decision{Action: PowerOff, Boots: old, Waiting: f.Failure}
}

// stop advances to the power-off once all VMs have stopped and no host is still booting. It does not wait beyond
// due, because the cluster may be running on a UPS battery, unless the operator asked to wait for the guests.
func stop(s *ledger.State, f *Facts, due time.Time) Decision {
	if waiting := WaitingForGuests(s, f.Input); waiting != "" && (f.Now.Before(due) || s.Shutdown.WaitForGuests) {
		return Decision{Waiting: waiting}
	}
	if hosts := booting(s, f); len(hosts) > 0 && f.Now.Before(due) {
		return Decision{Waiting: "waiting for " + someNames(hosts) + ", which may be booting"}
	}
	return advance(s.Shutdown, f, ledger.ShutdownPoweringOff)
}

// WaitingForGuests names the VMs that a cluster shutdown has yet to stop, or returns "".
func WaitingForGuests(s *ledger.State, in recovery.Input) string {
	var running []string
	for _, vm := range s.VMs {
		if recovery.MayStillRun(s, in, vm) {
			running = append(running, vm.Name)
		}
	}
	if len(running) == 0 {
		return ""
	}
	return "waiting for " + someNames(running) + " to stop"
}

// start ends the shutdown once all hosts are back, or the wait for them is over. Waiting lets each VM start on the
// host where it ran before.
func start(s *ledger.State, f *Facts) Decision {
	d, waited := s.Shutdown, f.waited(s.Shutdown.Since)
	var missing []haven.HostID
	for id, boot := range d.Boots {
		h := s.Hosts[id]
		if h == nil {
			continue
		}
		mayStillPowerOff := h.Boot == boot && waited < MinStartWait
		if mayStillPowerOff || f.notWorking(h) != "" {
			missing = append(missing, id)
		}
	}
	if len(missing) > 0 && startWaitLeft(s, f) > 0 {
		return Decision{Waiting: fmt.Sprintf("waiting up to %s for %s", plain.Duration(d.StartWait), someNames(missing))}
	}
	next, text := advance(d, f, ledger.ShutdownOver), "the cluster shutdown is over, and the VMs are starting"
	if len(missing) > 0 {
		text += " without " + someNames(missing) + ", which did not become ready"
	}
	next.Notice = &recovery.Notice{Kind: notify.KindClusterStarts, Alarm: len(missing) > 0, DedupKey: fmt.Sprint(d.At.Unix()), Text: text}
	return next
}

// startWaitLeft returns how much longer the VMs wait for missing hosts. The wait begins when the first
// host is back. After a short power failure, that may be before the earlier phases have ended.
func startWaitLeft(s *ledger.State, f *Facts) time.Duration {
	d, began := s.Shutdown, s.Shutdown.Since
	for id, boot := range d.Boots {
		h := s.Hosts[id]
		isBack := h != nil && h.Boot != boot && h.RebootedAt.After(d.At)
		if isBack && h.RebootedAt.Before(began) {
			began = h.RebootedAt
		}
	}
	return max(d.StartWait-f.waited(began), min(d.StartWait, MinStartWait)-f.waited(d.Since))
}

// StartsBy returns when a master stops waiting for the hosts, or zero while the cluster is going down.
func StartsBy(s *ledger.State, now time.Time, masterFor time.Duration) time.Time {
	if s.Shutdown.Phase != ledger.ShutdownStarting {
		return time.Time{}
	}
	f := Facts{Now: now, MasterFor: masterFor}
	return now.Add(startWaitLeft(s, &f))
}

// NotReady returns why each of the hosts that are back from a shutdown could not run VMs yet.
func NotReady(s *ledger.State, in recovery.Input) (reasons []string) {
	f := Facts{Input: in}
	for _, id := range s.HostIDs() {
		if why := f.notWorking(s.Hosts[id]); why != "" && in.Hosts[id].Connected && s.Shutdown.Boots[id] != "" {
			reasons = append(reasons, fmt.Sprintf("%s (%s)", id, why))
		}
	}
	return reasons
}

func advance(d *ledger.Shutdown, f *Facts, to ledger.ShutdownPhase) Decision {
	return Decision{Command: ledger.AdvanceShutdown{Begun: d.At, From: d.Phase, To: to, At: f.Now}}
}
