package agent

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// reportTimeout bounds one report. It is as long as a suspicion takes, so that
// a report that is lost does not keep the next ones back for longer.
const reportTimeout = time.Second

// notReadyPause lies between two tries to report while nobody takes reports. It doubles
// each time that a master refuses.
const notReadyPause = 100 * time.Millisecond

// reportLoop tells the master about this host, again and again.
func (a *Agent) reportLoop(ctx context.Context) {
	r := reporter{a: a, line: reportLine{a: a}}
	defer r.line.close()
	var failing string
	refused := notReadyPause
	for {
		every := a.cfg.Detection.ReportInterval
		// What changes from here on is not in the report, and is told at once.
		_, _, _, inventory := a.watch.get()
		_, orders := a.reports()
		master, ok := a.master()
		if master == a.d.Host {
			r.line.close()
		}
		if ok {
			ack, err := r.send(ctx, master)
			if err != nil && failing != err.Error() && ctx.Err() == nil && !errors.Is(err, errRedirected) {
				a.log.Warn("report was not taken", "master", master, "error", err)
				failing = err.Error()
			}
			if err == nil {
				refused = notReadyPause
				if failing != "" {
					a.log.Info("reports are taken again", "master", master)
				}
				failing = ""
				if a.obey(ack) {
					a.dog.heard(r.began, r.asked, ack)
				}
				every = max(every, ack.Every.Duration())
				if ack.WantInventory {
					r.sentTo = ""
					every = time.Millisecond
				}
			} else {
				r.sentTo = ""
				if errors.Is(err, haven.ErrNotMaster) { // It was just elected, and is about to be ready.
					every = min(every, refused)
					refused = min(2*refused, a.cfg.Detection.ReportInterval)
				}
			}
		} else {
			every = min(every, notReadyPause)
		}
		a.waitToReport(ctx, every, inventory, orders)
		if ctx.Err() != nil {
			return
		}
	}
}

// reporter makes reports. It sends the inventory, and what the host has for VMs, only
// when they changed.
type reporter struct {
	a    *Agent
	line reportLine
	// sentTo has what sentSHA and sentOffers name; empty when that is not certain.
	sentTo              haven.HostID
	sentSHA, sentOffers string
	protected           protectedList // of the last answer
	// began is a time before the last report was made; asked is what it said of the
	// watchdog.
	began time.Duration
	asked haven.Watchdog
}

// waitToReport ends when it is time for the next report, or when something
// happened that the master should hear at once. Two reports are at least 20 ms
// apart.
func (a *Agent) waitToReport(ctx context.Context, every time.Duration, inventory, orders <-chan struct{}) {
	begun, next := time.Now(), time.NewTimer(every)
	defer next.Stop()
	select {
	case <-ctx.Done():
	case <-next.C:
		return
	case <-inventory:
	case <-orders:
	case <-a.newMaster:
	}
	next.Reset(min(every, 20*time.Millisecond) - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-next.C:
	}
}

func (r *reporter) send(ctx context.Context, master haven.HostID) (peer.Ack, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	r.a.reporting.Store(&underway{master, giveUp})
	defer r.a.reporting.Store(nil)
	r.began = r.a.d.Boottime()
	rep := r.a.makeReport()
	r.asked = rep.Watchdog
	inv, sha, _, _ := r.a.watch.get()
	rep.InventorySHA = sha
	// After the inventory: what it does not show any more is then known as stopped.
	rep.Released = r.a.executor.Released()
	if r.sentTo != master || r.sentSHA != sha {
		rep.Inventory = &inv
	}
	offers, name := r.a.offering.get()
	rep.OffersSHA = name
	if r.sentTo != master || r.sentOffers != name {
		rep.Offers = &offers
	}
	rep.ProtectedSHA = r.protected.sha
	ack, err := r.a.tell(ctx, master, rep, r.line.report)
	if err != nil {
		if context.Cause(ctx) == errRedirected { //nolint:errorlint // it is the very one
			err = errRedirected
		}
		return peer.Ack{}, err
	}
	r.sentTo, r.sentSHA, r.sentOffers = master, sha, name
	if ack.ProtectedSHA != "" && ack.ProtectedSHA == r.protected.sha {
		ack.Protected = r.protected.vms
	}
	r.protected = protectedList{ack.Protected, ack.ProtectedSHA}
	return ack, nil
}

// underway is a report that is being made.
type underway struct {
	to     haven.HostID
	giveUp context.CancelCauseFunc
}

var errRedirected = errors.New("there is another master")

// redirect gives up a report to a host that is not the master any more, and has the next
// one made at once. The old master is dead, as a rule: its report would take all its time,
// and the new one judges nobody before it was told how the others are.
func (a *Agent) redirect() {
	master, known := a.master()
	if r := a.reporting.Load(); r != nil && known && r.to != master {
		r.giveUp(errRedirected)
		a.reportSoon()
	}
}

// tell sends a report to the master, and notes whether the master now knows that this agent leaves.
func (a *Agent) tell(ctx context.Context, master haven.HostID, rep *peer.Report, send sendReport) (peer.Ack, error) {
	ack, err := send(ctx, master, *rep)
	if err == nil {
		a.mu.Lock()
		a.leaveTold = a.leaveTold || rep.Leaving == a.leave
		a.mu.Unlock()
	}
	return ack, err
}

func (a *Agent) makeReport() *peer.Report {
	orders, _ := a.reports()
	load, loadWhy := a.watch.getLoad()
	snaps, done := a.glance()
	defer done()
	rep := &peer.Report{
		Identity: a.identity(), Highest: a.executor.Highest(), Load: load, Orders: orders,
		Observer: a.observerView(snaps), Beats: a.beatViews(snaps, a.watched()), CertificateEnds: a.d.Credentials.NotAfter().UTC(),
	}
	rep.Ledger = a.latestMark()
	rep.ConfigSHA = a.configFingerprint()
	rep.Ready = a.conditions.report(time.Now(), a.watch.runningSince)
	rep.HungGuests = a.pulses.hung(time.Now(), a.watch.runningSince)
	a.number(rep)
	rep.DataDisk = a.ownDataDisk()
	switch {
	case a.d.Hypervisor == nil:
		rep.Refuses = "it is a witness"
	case rep.DataDisk != nil && rep.DataDisk.Full:
		rep.Refuses = "its data directory takes no writes: " + rep.DataDisk.Detail
	case !a.told():
		rep.Refuses = "it was not told yet that it is registered"
	case loadWhy != "":
		rep.Refuses = loadWhy
	}
	return rep
}

// number counts the reports that are made. What a report wants of the ledger, and
// whether the agent leaves, is read under the same lock: of two reports the later one
// says what is so.
func (a *Agent) number(rep *peer.Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.made++
	rep.Number, rep.Watchdog, rep.Leaving = a.made, a.dog.declared(), a.leave
	if !rep.Watchdog.Equal(a.asks) {
		a.asks, a.asksSince = rep.Watchdog, a.made
	}
	rep.WatchdogSince = a.asksSince
}

func (a *Agent) identity() peer.Identity {
	host, _ := a.cfg.Host(a.d.Host)
	return peer.Identity{
		Host: a.d.Host, Boot: a.d.Boot, State: a.d.State, Incarnation: a.d.Incarnation,
		Role: host.Role, Address: host.Address.String(), ServerID: string(a.election.ServerID()),
		UUID: a.d.UUID, Version: a.d.Version, Level: ledger.Newest,
	}
}

// plainVersion is an agent's version as gossip and the ledger take it: at most 64
// printable octets without spaces.
func plainVersion(v string) string {
	v = strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '-'
		}
		return r
	}, v)
	return v[:min(len(v), 64)]
}

// obey does what the master's answer to a report asks for. An answer from a
// master that was superseded is worth nothing; obey says whether it counts.
func (a *Agent) obey(ack peer.Ack) bool {
	if err := a.executor.See(ack.Term); err != nil {
		a.log.Warn("answer to a report is not obeyed", "master", ack.Master, "error", err)
		return false
	}
	if ack.Rejected != "" && a.setRejected(ack.Rejected) {
		a.log.Error("the ledger does not take this host", "reason", ack.Rejected)
	}
	if !ack.Registered {
		return false
	}
	a.ev.ack(ackHeard{ack.Master, a.bootOf(ack.Master), time.Now(), ack.LeaveRunning})
	a.useSlot(ack.Slot)
	a.setTold()
	a.setWatched(ack.Watch)
	a.conditions.want(ack.Ready)
	if ack.WantInventory {
		return true // it does not know what is here
	}
	a.follow(ack.Protected, ack.SetAside)
	return true
}

// reportSoon has the next report made at once.
func (a *Agent) reportSoon() {
	select {
	case a.newMaster <- struct{}{}:
	default:
	}
}

func (a *Agent) leaving() haven.LeaveReason {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.leave
}

func (a *Agent) told() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.isTold
}

func (a *Agent) setTold() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isTold, a.rejected = true, ""
}

// setRejected says whether the reason is news.
func (a *Agent) setRejected(why string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	news := a.rejected != why
	a.rejected, a.isTold = why, false
	return news
}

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
