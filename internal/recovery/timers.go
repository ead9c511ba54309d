package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Timer describes a wait that currently delays a restart, so that the status can show it.
// docs/reference/timings.md gives the reason for each kind.
type Timer struct {
	Kind  TimerKind
	Host  haven.HostID // empty for a VM or the whole cluster
	VM    string       // its name
	Until time.Time
}

// TimerKind says what a Timer waits for.
type TimerKind string

// The kinds of timers. They are part of the API.
const (
	TimerGrace       TimerKind = "start-up-grace"
	TimerBoot        TimerKind = "boot"
	TimerAfterOutage TimerKind = "after-outage"
	TimerMassFailure TimerKind = "mass-failure"
	TimerDiskIdle    TimerKind = "disk-idle"
	TimerWatchdog    TimerKind = "watchdog"
	TimerLease       TimerKind = "lease"
	TimerDump        TimerKind = "crash-dump"
	TimerCap         TimerKind = "power-down-cap"
	TimerFenceRetry  TimerKind = "fence-retry"
	TimerShutdown    TimerKind = "shutdown"
	TimerAgentStart  TimerKind = "agent-start"
	TimerHelperList  TimerKind = "helper-list"
	TimerResponse    TimerKind = "storage-lost"
	TimerStartRetry  TimerKind = "start-retry"
	TimerStartAfter  TimerKind = "start-after"
)

// ExpiryText returns a clause that says what happens when the timer ends.
func (t Timer) ExpiryText() string {
	switch t.Kind {
	case TimerGrace:
		return "the start-up grace period ends, or sooner if all hosts are up"
	case TimerBoot:
		return fmt.Sprintf("%s counts as failed if it does not answer; until then it may still be booting", t.Host)
	case TimerAfterOutage:
		return fmt.Sprintf("Haven stops waiting for %s to return from the outage", t.Host)
	case TimerMassFailure:
		return "fencing resumes, unless more hosts fail"
	case TimerDiskIdle:
		return fmt.Sprintf("%s counts as failed, if its VMs' disks are seen to stay idle", t.Host)
	case TimerWatchdog:
		return fmt.Sprintf("the watchdog of %s must have reset it", t.Host)
	case TimerLease:
		return fmt.Sprintf("the storage lease of %s has expired", t.Host)
	case TimerDump:
		return fmt.Sprintf("Haven stops waiting for a crash dump, and fences %s", t.Host)
	case TimerCap:
		return fmt.Sprintf("fencing.limit allows Haven to fence %s", t.Host)
	case TimerFenceRetry:
		return fmt.Sprintf("Haven tries again to fence %s", t.Host)
	case TimerShutdown:
		return fmt.Sprintf("Haven stops waiting for %s to return, and restarts its VMs once they are known to have stopped", t.Host)
	case TimerAgentStart:
		return fmt.Sprintf("Haven restarts the VMs of %s on other hosts: it has rebooted, but its agent does not report", t.Host)
	case TimerHelperList:
		return fmt.Sprintf("starts stop waiting for the helper on %s to list its VMs", t.Host)
	case TimerResponse:
		return fmt.Sprintf("Haven restarts the VMs of %s on other hosts, unless its storage is back", t.Host)
	case TimerStartRetry:
		return "Haven tries again to start " + t.VM
	case TimerStartAfter:
		return t.VM + " stops waiting for the VMs that start before it"
	}
	return string(t.Kind) + " ends"
}

// addTimer adds a timer that ends after left to the step's output, unless it is there already. It also requests a
// step for when the timer ends.
func (sc *stepContext) addTimer(t Timer, left time.Duration) {
	sc.wake(left)
	if !sc.awaited[t] {
		sc.awaited[t] = true
		t.Until = sc.now.Add(left)
		sc.out.Timers = append(sc.out.Timers, t)
	}
}
