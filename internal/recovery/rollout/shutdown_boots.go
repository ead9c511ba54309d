package rollout

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// hostBootedDuringShutdown returns a hypervisor that has booted during a cluster shutdown and is to be powered off too, or nil. At
// least one host must still report from the boot in which it was shutting down. Otherwise the new boot may mean
// that power has returned, and the host must stay on.
func hostBootedDuringShutdown(s *ledger.State, f *Facts) (found *ledger.Host) {
	stillUp := false
	for _, id := range s.HostsThatMayHaveVMs() {
		switch h := s.Hosts[id]; {
		case !f.Hosts[id].Connected:
		case s.Shutdown.Boots[id] == h.Boot:
			stillUp = true
		default:
			found = h
		}
	}
	if !stillUp {
		return nil
	}
	return found
}

// booting returns the hypervisors that have power, but whose agent is not running or is about to stop. The
// shutdown waits for them: once the other hosts are off, no master could tell them to power off too.
func booting(s *ledger.State, f *Facts) (hosts []haven.HostID) {
	booted := []haven.Verdict{haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictStopped, haven.VerdictUnreachable}
	for id, h := range s.Hosts {
		switch v := f.Hosts[id]; {
		case h.Role == haven.RoleWitness:
		case v.Connected && v.Leave != haven.LeaveShutdown: // Its agent runs, and can be told to power off.
		case slices.Contains(booted, v.Verdict): // It is not booting, so waiting would not help.
		case v.Connected || kernelAnswers(&v, f.Now) || readsOn(v.Evidence):
			hosts = append(hosts, id)
		}
	}
	return hosts
}

// kernelAnswers reports whether a host has answered a TCP probe lately.
func kernelAnswers(v *recovery.HostView, now time.Time) bool {
	_, found := v.Known(nil, now, registerTakes).RecentSignOfLife(haven.EvidenceProbeTCP)
	return found
}

// readsOn reports whether the latest reading of a host's BMC is "on".
func readsOn(evidence []haven.Evidence) bool {
	var reading *haven.Evidence
	for i, e := range evidence {
		if e.Kind == haven.EvidencePower && (reading == nil || e.Age <= reading.Age) {
			reading = &evidence[i]
		}
	}
	return reading != nil && reading.Value == haven.Yes
}
