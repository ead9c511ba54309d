package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// What follows answers other agents. The caller has proved who it is; a host
// speaks for itself only.

// Hello tells who this agent is.
func (a *Agent) Hello(context.Context, haven.HostID, peer.None) (peer.Hello, error) {
	master, _ := a.master()
	return peer.Hello{
		Identity: a.identity(), Cluster: a.cfg.Cluster, Generation: a.ledger.Generation(), Term: a.executor.Highest(), Master: master, At: time.Now(),
		Raft: a.raftRole(),
	}, nil
}

// TakeReport takes in a host's report. Only the master does.
func (a *Agent) TakeReport(ctx context.Context, from haven.HostID, report peer.Report) (peer.Ack, error) {
	r := &report
	if r.Host != from {
		return peer.Ack{}, &client.Error{Problem: client.Problem{Title: "not allowed", Status: http.StatusForbidden, Detail: fmt.Sprintf("a report about %s by %s", r.Host, from)}}
	}
	if _, ok := a.cfg.Host(r.Host); !ok {
		return peer.Ack{}, fmt.Errorf("report by %s: not a configured host: %w", r.Host, haven.ErrNotFound)
	}
	a.hearGeneration(r.Highest.Generation)
	m := a.leading()
	if m == nil {
		return peer.Ack{}, haven.ErrNotMaster
	}
	term := m.term
	ack := peer.Ack{Master: a.d.Host, Term: term, Every: client.MillisOf(a.cfg.Detection.ReportInterval), Verified: -1}
	if why := a.register(ctx, r.Identity); why != nil {
		if errors.Is(why, ledger.ErrRejected) {
			ack.Rejected, ack.WantInventory = why.Error(), !a.ev.disown(r, time.Now())
			return ack, nil
		}
		return peer.Ack{}, why
	}
	ack.Registered = true
	a.compare(r.Host, r.Ledger)
	known, news := a.ev.report(r, time.Now())
	if a.ev.outdated(r) {
		return peer.Ack{}, errOutdated
	}
	a.dogs.answered(r.Host, r.Boot, time.Now())
	ack.WantInventory = !known
	if j := a.latest(); j != nil {
		ack.Watch = j.watch[r.Host]
	}
	ack.Ready = a.readyWishes(r.Host)
	a.power.alive(r.Host, a.deviceKeys(r.Host), r.Boot, time.Now())
	rep := a.ev.reportOf(r.Host)
	if rep == nil { // This agent lost its mastery a moment ago, and forgot all reports.
		return peer.Ack{}, haven.ErrNotMaster
	}
	if err := a.declare(ctx, m, r); err != nil {
		return peer.Ack{}, err
	}
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		to := recovery.Instruct(s, r.Host, rep.inventory, a.ev.inventoryOf)
		ack.Protected, ack.SetAside = to.Protected, to.SetAside
		if h := s.Hosts[r.Host]; h != nil {
			ack.Slot = h.Slot
			if h.Boot == r.Boot {
				ack.Watchdog = h.Watchdog
			}
		}
		ack.LeaveRunning = leaveRunning(s, r.Host)
	})
	if ack.ProtectedSHA = a.ev.nameProtected(r.Host, ack.Protected); ack.ProtectedSHA == r.ProtectedSHA {
		ack.Protected = nil
	}
	if news {
		a.kick()
	}
	ack.Verified = a.verifiedAge(term)
	a.dogs.answered(r.Host, r.Boot, time.Now()) // before it leaves
	return ack, nil
}

// register makes sure that the ledger has a host as it describes itself.
func (a *Agent) register(ctx context.Context, id peer.Identity) error {
	known := false
	id.UUID, id.Version = fencing.CleanUUID(id.UUID), plainVersion(id.Version)
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[id.Host]
		known = s.Knows(id.Host, id.Boot, id.State) && h.Incarnation == id.Incarnation && h.Generation == s.Generation &&
			h.Role == id.Role && h.Address == id.Address && (id.UUID == "" || h.UUID == id.UUID) &&
			h.Version == id.Version && h.Level == max(id.Level, 1)
	})
	if known {
		return nil
	}
	if why := a.ev.lastRejection(id, time.Now()); why != nil {
		return why
	}
	errs, err := a.commit(ctx, ledger.RegisterHost{
		Host: id.Host, Role: id.Role, Address: id.Address, Boot: id.Boot, State: id.State, Incarnation: id.Incarnation,
		UUID: id.UUID, Version: id.Version, Level: id.Level, At: time.Now(),
	})
	if err != nil {
		return err
	}
	if errs[0] == nil {
		a.log.Info("host registered", "host", id.Host, "boot", id.Boot, "incarnation", id.Incarnation)
		a.kick()
	} else {
		a.ev.rejected(id, errs[0], time.Now())
	}
	return errs[0]
}

// Inventory takes an inventory now, for a master whose ledger is of the given generation.
// Of a VM that is being started nothing can be said: that ledger may have taken the place
// of the one that ordered it (P1).
func (a *Agent) Inventory(ctx context.Context, _ haven.HostID, generation uint64) (haven.Inventory, error) {
	starting := a.starting(generation) // before: what ends meanwhile is in the inventory
	inv := a.watch.fresh(ctx)
	if !inv.Complete && a.d.Dormant != nil {
		if known, err := a.d.Dormant(ctx); err == nil {
			inv.Dormant, inv.Known = true, append(known, starting...)
		}
	}
	for _, id := range starting {
		if inv.Has(id) == haven.No {
			inv.VMs = slices.DeleteFunc(slices.Clone(inv.VMs), func(i haven.VMInfo) bool { return i.ID == id })
			inv.VMs = append(inv.VMs, haven.VMInfo{ID: id, State: haven.VMUnknown, Reason: "a start of it is not known to be over; that is settled when it runs there, or the host boots anew"})
		}
	}
	return inv, nil
}

// Definition reads a VM's definition and describes the VM.
func (a *Agent) Definition(ctx context.Context, _ haven.HostID, id haven.VMID) (peer.DefinitionAnswer, error) {
	if a.d.Hypervisor == nil {
		return peer.DefinitionAnswer{}, haven.ErrNotFound
	}
	inv, _, _, _ := a.watch.get()
	info, ok := inv.Find(id)
	if !ok {
		return peer.DefinitionAnswer{}, fmt.Errorf("VM %s: %w", id, haven.ErrNotFound)
	}
	xml, err := a.d.Hypervisor.Definition(ctx, id)
	if err != nil {
		return peer.DefinitionAnswer{}, fmt.Errorf("read definition of VM %s: %w", id, err)
	}
	facts, err := a.d.Hypervisor.Facts(ctx, xml)
	if err != nil {
		// It can be started all the same: the definition goes to the VM manager as it is.
		facts = haven.VMFacts{Version: haven.FactsVersion, PolicyError: "the definition cannot be read: " + err.Error()}
	}
	if info.Manager == "" {
		a.listNeeds(ctx, info, xml, &facts.Needs)
	}
	return peer.DefinitionAnswer{Boot: a.d.Boot, Info: info, XML: xml, Facts: facts}, nil
}

// starting lists the VMs whose start may take effect at any time, though the ledger may
// know nothing of it. This agent's own copy of the ledger may be behind, or none.
func (a *Agent) starting(generation uint64) []haven.VMID {
	return a.executor.Starting(max(generation, a.ledger.Generation(), a.executor.Highest().Generation))
}

// findEvery is how often VMs are looked for whose start was not answered, though nothing
// seems to have changed: the journal could not be written before, for example.
const findEvery = 10 * time.Second

// findStarted has the executor hear of VMs that run, until the context ends.
func (a *Agent) findStarted(ctx context.Context) {
	tick := time.NewTicker(findEvery)
	defer tick.Stop()
	for {
		inv, _, _, changed := a.watch.get()
		_, orders := a.reports()
		a.executor.Found(inv)
		select {
		case <-changed:
		case <-orders:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// TakeOrder takes an order from the master.
func (a *Agent) TakeOrder(_ context.Context, from haven.HostID, q peer.OrderRequest) (haven.OrderReport, error) {
	if a.d.Hypervisor == nil {
		return haven.OrderReport{}, fmt.Errorf("this is a witness: %w", haven.ErrNotFound)
	}
	if from != a.d.Host && !a.told() { // A master knows from its own ledger that it is registered.
		return haven.OrderReport{}, fmt.Errorf("order from %s: this agent was not told yet that it is registered: %w", from, haven.ErrUnavailable)
	}
	return a.acceptOrder(q)
}

// Probe looks for a suspect from here.
func (a *Agent) Probe(ctx context.Context, _ haven.HostID, q peer.ProbeRequest) (peer.ProbeAnswer, error) {
	if q.Host == a.d.Host {
		return peer.ProbeAnswer{}, fmt.Errorf("probe of %s: that is this host: %w", q.Host, haven.ErrNotFound)
	}
	answer := peer.ProbeAnswer{Results: a.look(ctx, q.Host, q.Kinds, min(q.Limit.Duration(), a.cfg.Detection.ProbeTimeout))}
	answer.Beats = a.beatViews(a.snapshots(), []haven.HostID{q.Host})
	return answer, nil
}

// Confirm says whether an order stands, after this agent verified that it leads.
func (a *Agent) Confirm(ctx context.Context, from haven.HostID, q peer.ConfirmRequest) (peer.ConfirmAnswer, error) {
	m := a.leading()
	if m == nil {
		return peer.ConfirmAnswer{}, haven.ErrNotMaster
	}
	if err := a.verified(ctx, m); err != nil {
		return peer.ConfirmAnswer{}, err
	}
	var ans peer.ConfirmAnswer
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		elsewhere := a.seenRunning(s, q.VM, from)
		ans.Term = haven.Term{Generation: s.Generation, Term: m.term.Term}
		vm, h := s.VMs[q.VM], s.Hosts[from]
		switch {
		case vm == nil || vm.Phase != ledger.PhaseOrdered || vm.Order.ID != q.Order || vm.Epoch != q.Epoch:
			ans.Why = "the ledger has no such order out"
		case vm.Owner != from || vm.OwnerBoot != q.Boot || vm.Order.TargetState != q.State:
			ans.Why = "the order is for another host, boot or agent state"
		case h == nil || h.ProvedDead():
			ans.Why = "this boot is proved dead"
		case s.Disarm != nil && s.Disarm.Now:
			// Without "now" an order that is out is carried out; a new one is not
			// committed.
			ans.Why = "recovery is disarmed by " + s.Disarm.By
		case elsewhere != "":
			ans.Why = fmt.Sprintf("it runs on %s: somebody started it there", elsewhere)
		default:
			ans.Stands = true
		}
	})
	return ans, nil
}

// seenRunning names a host, other than one, that reports now that it runs a VM. When
// the order for it was committed, nobody did; a person may have started it since.
func (a *Agent) seenRunning(s *ledger.State, id haven.VMID, but haven.HostID) haven.HostID {
	for _, host := range a.ev.connected(time.Now().Add(-a.connectedFor())) {
		rep := a.ev.reportOf(host)
		if host == but || rep == nil || !s.Knows(host, rep.Boot, rep.State) || s.Hosts[host].ProvedDead() {
			continue
		}
		if info, _ := rep.inventory.Find(id); info.State == haven.VMRunning {
			return host
		}
	}
	return ""
}
