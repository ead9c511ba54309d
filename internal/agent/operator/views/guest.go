package views

import (
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// guestInput returns what the master knows about the guests, or nil on any other agent.
func (vw *Views) guestInput() *recovery.Input {
	term := vw.d.Master.CurrentTerm()
	if term == nil {
		return nil
	}
	return term.LastInput()
}

// EachGuest calls visit for the guest of every VM that runs, with the ledger locked. Only the master knows any.
func (vw *Views) EachGuest(visit func(recovery.Guest)) {
	in, cfg := vw.guestInput(), vw.d.Master.RecoveryConfig()
	if in == nil {
		return
	}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for g := range recovery.Guests(s, in, &cfg) {
			visit(g)
		}
	})
}

// FailingGuests returns short views of the VMs whose guests do not work. Only the master knows any.
func (vw *Views) FailingGuests() (all []client.VM) {
	in, cfg := vw.guestInput(), vw.d.Master.RecoveryConfig()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { all = failingGuestViews(s, in, &cfg, time.Now()) })
	return all
}

// addGuests adds the status of their guests to the views of VMs. in is nil without a master.
func addGuests(all []client.VM, s *ledger.State, in *recovery.Input, cfg *recovery.Config) {
	for i := range all {
		v := &all[i]
		g := recovery.Guest{Detail: "only the master knows"}
		if in != nil {
			g = recovery.GuestOf(s, v.VM, v.Name, v.Owner, in, cfg)
		}
		if recovery.HasGuestStatus(v.State, g.Status) {
			v.Guest = guestView(&g)
		}
	}
}

func guestView(g *recovery.Guest) *client.GuestStatus {
	return &client.GuestStatus{
		State: g.State.Label(), Reason: string(g.Reason), Label: summary.GuestLabel(g.Reason), Detail: g.Detail, Fix: g.Fix,
		Response: g.Response, NeedsOperator: g.NeedsOperator,
	}
}

// failingGuestViews returns short views of the VMs whose guests do not work, by name. in is nil without a master.
func failingGuestViews(s *ledger.State, in *recovery.Input, cfg *recovery.Config, now time.Time) (all []client.VM) {
	if in == nil {
		return nil
	}
	for _, g := range recovery.FailingGuests(s, in, cfg) {
		v := client.VM{VM: g.VM, Name: g.Name, Owner: g.Host, Guest: guestView(&g)}
		if g.Reason == gueststatus.Crashes {
			v.Crashes = crashesSince(s, s.VMs[g.VM], now.Add(-summary.RecentWindow))
		}
		all = append(all, v)
	}
	return all
}

// addFailingGuests adds the guests that do not work to the headline, and fails the check for them. During an upgrade it
// only names them, because the operator waits for the check after each host.
func addFailingGuests(st *client.Status, f summary.Facts) {
	st.VMsNotWorking = len(f.FailingGuests)
	sentence := f.GuestSentence(st.Healthy)
	if sentence != "" && st.Level < ledger.GuestStatusLevel {
		st.Sentence += " " + sentence
		return
	}
	addProblem(st, sentence)
}
