package summary

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// Title names a cause of failure.
func Title(cause string) string {
	return cmp.Or(map[string]string{
		"hung":       "Hangs",
		"power-lost": "Loses power; its BMC still answers",
		"mains-lost": "Loses mains power, BMC included",
	}[cause], cause)
}

// IfClause begins a sentence about a failure of the host, as in "If h2 hung now".
func IfClause(host haven.HostID, cause string) string {
	return fmt.Sprintf(cmp.Or(map[string]string{
		"hung":       "If %s hung now",
		"power-lost": "If %s lost power now and its BMC still answered",
		"mains-lost": "If %s and its BMC lost power now",
	}[cause], "If %s failed now"), host)
}

// IfAllFail is IfClause for hosts that fail together.
func IfAllFail(hosts []haven.HostID, cause string) string {
	clause := IfClause(haven.HostID(plain.Join(hosts)), cause)
	if len(hosts) > 1 {
		clause = strings.Replace(clause, "its BMC", "their BMCs", 1)
	}
	return clause
}

// Tally counts the predicted outcomes for the VMs of a host, if it failed.
type Tally struct {
	// Restart is how many Haven restarts, and LastRestartAfter when the last of them runs.
	Restart          int
	LastRestartAfter client.Millis
	// Managed is how many Manager recovers.
	Managed int
	Manager haven.Manager
	// Stuck is how many should restart and would not; Unprotected how many are not meant to.
	Stuck, Unprotected int
	// Hold is the main reason why the stuck VMs would not restart.
	Hold string
	// Uncertain is how many may or may not restart, and Doubt the reason for the first of them.
	Uncertain int
	Doubt     string
	// UnknownLocks means that a wait for disk locks of unknown length comes on top.
	UnknownLocks bool
	// OnlyProtected means that the host may run unprotected VMs that were not counted.
	OnlyProtected bool
}

// TallyVMs tallies VMs.
func TallyVMs(vms []client.WhatIfVM, locks []client.LockWait) Tally {
	t := Tally{UnknownLocks: slices.ContainsFunc(locks, func(w client.LockWait) bool { return w.End == client.LockEndUnknown })}
	for _, vm := range vms {
		switch {
		case vm.To != "":
			t.Restart, t.LastRestartAfter = t.Restart+1, max(t.LastRestartAfter, vm.Runs)
		case vm.RecoveredBy != "":
			t.Managed, t.Manager = t.Managed+1, vm.RecoveredBy
		case vm.Unprotected:
			t.Unprotected++
		case vm.Uncertain:
			t.Uncertain, t.Doubt = t.Uncertain+1, cmp.Or(t.Doubt, vm.Why)
		default:
			t.Stuck, t.Hold = t.Stuck+1, cmp.Or(t.Hold, vm.Hold)
		}
	}
	return t
}

// Outcome returns the overall result.
func (t Tally) Outcome() client.Outcome {
	switch recovered := t.Restart + t.Managed; {
	case t.Uncertain > 0 && t.Stuck == 0:
		return client.OutcomeUnknown
	case t.Uncertain > 0:
		return client.OutcomePartial
	case recovered+t.Stuck == 0:
		return client.OutcomeNothing
	case t.Stuck == 0:
		return client.OutcomeRecovers
	case recovered == 0:
		return client.OutcomeBlocked
	}
	return client.OutcomePartial
}

// Clause describes the tally, as in "all 5 VMs would restart in about 12 s".
func (t Tally) Clause() string {
	var parts []string
	if t.Restart > 0 {
		parts = append(parts, t.restarts())
	}
	if t.Managed > 0 {
		parts = append(parts, fmt.Sprintf("%s would recover %s in its own time", t.Manager.Title(), plain.Count(t.Managed, "guest")))
	}
	if t.Stuck > 0 {
		stuck := plain.Count(t.Stuck, "VM") + " would stay down"
		if t.Hold != "" {
			stuck += " (" + StayDownReason(t.Hold) + ")"
		}
		parts = append(parts, stuck)
	}
	if t.Uncertain > 0 {
		parts = append(parts, fmt.Sprintf("it is not certain that %s would restart (%s)", plain.Count(t.Uncertain, "VM"), strings.TrimSuffix(t.Doubt, ".")))
	}
	if t.Unprotected > 0 {
		parts = append(parts, plain.Count(t.Unprotected, "unprotected VM")+" would stay down")
	}
	return cmp.Or(strings.Join(parts, "; "), "no "+t.noun()+" would be affected")
}

func (t Tally) noun() string {
	if t.OnlyProtected {
		return "protected VM"
	}
	return "VM"
}

func (t Tally) restarts() string {
	which := plain.Count(t.Restart, t.noun())
	if t.Restart > 1 && t.Managed+t.Stuck+t.Uncertain+t.Unprotected == 0 {
		which = strings.Replace("all "+which, "all 2 ", "both ", 1)
	}
	text := fmt.Sprintf("%s would restart in %s", which, FormatEstimate(t.LastRestartAfter))
	if t.UnknownLocks {
		text += ", plus an unknown wait for disk locks"
	}
	return text
}

// StayDownReason says why VMs would stay down with a hold of this reason, which may be empty.
func StayDownReason(reason string) string {
	if reason == "" || reason == haven.HoldFenceBlocked {
		return "nothing could confirm that the host is off"
	}
	if reason == haven.HoldActionNone {
		return "fencing.action forbids a power-off"
	}
	return plain.HoldTitle(reason)
}

// Fix says what to do about a hold that a failure would lead to. Unlike the advice for a real
// hold, it never reads as an instruction to confirm a running host as off.
func Fix(reason string, host haven.HostID, vm string) string {
	row := holds.Of(reason)
	switch {
	case row.Advice.DeclaresOff():
		return fmt.Sprintf("An operator would have to check that %s is off and confirm it with 'haven fence confirm'. "+
			"To see how to recover without an operator, run: haven doctor", host)
	case row.Predicted.Fix != "" && reason != haven.HoldMaybeElsewhere: // That fix is about another host.
		return holds.Advice{Text: row.Predicted.Fix}.For(host, plain.ShellQuote(vm)).Text
	}
	return "To see what would prevent a failover, run: haven status"
}

// FormatEstimate formats an estimate in whole seconds, as in "about 12 s".
func FormatEstimate(ms client.Millis) string {
	return "about " + plain.Duration(max(ms, 1000).Duration())
}

// ProofSentence says how Haven would know that the host's VMs can be restarted. An empty kind means that
// it would not.
func ProofSentence(host haven.HostID, cause string, kind haven.ProofKind) string {
	text := "Nothing would confirm that %s is off, so Haven would restart none of its VMs."
	switch kind {
	case haven.ProofPowerOff, haven.ProofDevice:
		text = "Haven would power %s off through its fence device, and confirm that it is off."
		if cause == "power-lost" {
			text = "The fence device of %s would confirm that it is off."
		}
	case haven.ProofWatchdog:
		text = "Haven would wait until the watchdog of %s must have reset it."
	case haven.ProofLease:
		text = "Haven would wait until the storage lease of %s has expired, and then end its NFS sessions."
	case haven.ProofStorageCut:
		text = "Haven would cut %s off from the storage, so that it cannot write to its VMs' disks."
	case haven.ProofKdump, haven.ProofOperator, haven.ProofReboot: // A simulation gives none of these.
		text = "Haven would confirm that %s runs no VMs any more."
	}
	return fmt.Sprintf(text, host)
}
