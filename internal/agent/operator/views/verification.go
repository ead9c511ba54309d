package views

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// verificationView returns the verification of a VM's present run, or nil.
func verificationView(vm *ledger.VM) *client.Verification {
	v := vm.CurrentVerification()
	if v == nil || !vm.Runs() {
		return nil
	}
	view := &client.Verification{
		GuestResult: guestResultView(v.Outcome()), Move: string(gueststatus.Restarted), From: v.From, BegunAt: v.BegunAt,
		InUse: vm.Baseline.InUse(), Text: v.Outcome().Text(),
	}
	if v.FollowsMigration() {
		view.Move = string(gueststatus.Migrated)
	}
	if v.Earlier != nil {
		view.Text += fmt.Sprintf("; before that, it was cut off from %s on %s", v.Earlier.Path.Network, v.Earlier.Host)
	}
	return view
}

func guestResultView(r ledger.VerificationResult) client.GuestResult {
	return client.GuestResult{Host: r.Host, Result: string(r.Result)}
}

// recoveryFacts returns the master's latest input and its settings. On any other agent, the input knows no host.
func (vw *Views) recoveryFacts() (*recovery.Input, *recovery.Config) {
	cfg := vw.d.Master.RecoveryConfig()
	if term := vw.d.Master.CurrentTerm(); term != nil && term.LastInput() != nil {
		return term.LastInput(), &cfg
	}
	return &recovery.Input{}, &cfg
}

// awaitedGuests returns the guests for which a host in maintenance must stay up.
func (vw *Views) awaitedGuests(s *ledger.State, h *ledger.Host) (all []client.AwaitedGuest) {
	guests := s.AwaitedGuests(h)
	if len(guests) == 0 {
		return nil
	}
	in, cfg := vw.recoveryFacts()
	for _, vm := range guests {
		why, final := recovery.AwaitedGuest(s, vm, in, cfg)
		all = append(all, client.AwaitedGuest{VM: vm.ID, Name: vm.Name, Why: why, NeedsOperator: final})
	}
	return all
}

// cutOffMarks returns the marks of a host, which may be nil.
func (vw *Views) cutOffMarks(s *ledger.State, h *ledger.Host) (all []client.CutOffMark) {
	if h == nil || len(h.CutOffMarks) == 0 {
		return nil
	}
	in, _ := vw.recoveryFacts()
	for _, mark := range recovery.MarksOf(s, in, h) {
		all = append(all, client.CutOffMark{Network: mark.Network.String(), Problem: mark.Problem, Test: mark.Test})
	}
	return all
}

// addRestartedGuest adds to an incident's VM whether its guest worked after the restart, and what Haven then did.
func (vw *Views) addRestartedGuest(v *client.IncidentVM, s *ledger.State, incident *ledger.Incident, vm *ledger.VM) {
	guest := incident.RestartedGuest(vm.ID)
	if guest == nil {
		return
	}
	v.Guest, v.GuestText = guestResultView(guest.Restarted), guest.Restarted.Text()
	if later := guest.Migrated; later.Host != "" {
		v.GuestThen = guestResultView(later)
		v.GuestText += fmt.Sprintf(". The VM then migrated to %s, and %s", later.Host, later.Text())
	}
	current := vm.CurrentVerification()
	isStillCutOff := vm.CurrentCutOff() != nil && current != nil && current.Result == gueststatus.ResultCutOff
	if isStillCutOff && current.Incident == incident.ID {
		in, cfg := vw.recoveryFacts()
		response, _ := recovery.CutOffResponse(s, vm, in, cfg)
		v.GuestText += ". " + response
	}
}

// withGuestAfter adds to a VM of a cluster outage whether its guest worked after the restart that ended the outage.
// That is known only until the VM moves again.
func withGuestAfter(v client.IncidentVM, vm *ledger.VM, o ledger.Outage) client.IncidentVM {
	if last := vm.Verification; last != nil && !last.FollowsMigration() && last.BegunAt.Equal(o.Until) {
		v.Guest, v.GuestText = guestResultView(last.Outcome()), last.Outcome().Text()
	}
	return v
}
