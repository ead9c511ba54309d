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
func (rp *reportReporter) reportLoop(ctx context.Context) {
	r := reporter{rp: rp, line: reportLine{rp: rp}}
	defer r.line.close()
	var failing string
	refused := notReadyPause
	for {
		every := rp.d.Config.Detection.ReportInterval
		// What changes from here on is not in the report, and is told at once.
		_, _, _, inventory := rp.d.Inventory.get()
		_, orders := rp.d.Orders.reports()
		master, ok := rp.d.Consensus.master()
		if master == rp.d.Host {
			r.line.close()
		}
		if ok {
			ack, err := r.send(ctx, master)
			if err != nil && failing != err.Error() && ctx.Err() == nil && !errors.Is(err, errRedirected) {
				rp.d.Log.Warn("report was not taken", "master", master, "error", err)
				failing = err.Error()
			}
			if err == nil {
				refused = notReadyPause
				if failing != "" {
					rp.d.Log.Info("reports are taken again", "master", master)
				}
				failing = ""
				if rp.obey(ack) {
					rp.d.SelfFence.dog.heard(r.began, r.asked, ack)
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
					refused = min(2*refused, rp.d.Config.Detection.ReportInterval)
				}
			}
		} else {
			every = min(every, notReadyPause)
		}
		rp.waitToReport(ctx, every, inventory, orders)
		if ctx.Err() != nil {
			return
		}
	}
}

// reporter makes reports. It sends the inventory, and what the host has for VMs, only
// when they changed.
type reporter struct {
	rp   *reportReporter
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
func (rp *reportReporter) waitToReport(ctx context.Context, every time.Duration, inventory, orders <-chan struct{}) {
	begun, next := time.Now(), time.NewTimer(every)
	defer next.Stop()
	select {
	case <-ctx.Done():
	case <-next.C:
		return
	case <-inventory:
	case <-orders:
	case <-rp.newMaster:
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
	r.rp.reporting.Store(&underway{master, giveUp})
	defer r.rp.reporting.Store(nil)
	r.began = r.rp.d.Boottime()
	rep := r.rp.makeReport()
	r.asked = rep.Watchdog
	inv, sha, _, _ := r.rp.d.Inventory.get()
	rep.InventorySHA = sha
	// After the inventory: what it does not show any more is then known as stopped.
	rep.Released = r.rp.d.Executor.Released()
	if r.sentTo != master || r.sentSHA != sha {
		rep.Inventory = &inv
	}
	offers, name := r.rp.d.Capabilities.offering.get()
	rep.OffersSHA = name
	if r.sentTo != master || r.sentOffers != name {
		rep.Offers = &offers
	}
	rep.ProtectedSHA = r.protected.sha
	ack, err := r.rp.tell(ctx, master, rep, r.line.report)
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
func (rp *reportReporter) redirect() {
	master, known := rp.d.Consensus.master()
	if r := rp.reporting.Load(); r != nil && known && r.to != master {
		r.giveUp(errRedirected)
		rp.reportSoon()
	}
}

// tell sends a report to the master, and notes whether the master now knows that this agent leaves.
func (rp *reportReporter) tell(ctx context.Context, master haven.HostID, rep *peer.Report, send sendReport) (peer.Ack, error) {
	ack, err := send(ctx, master, *rep)
	if err == nil {
		rp.mu.Lock()
		rp.leaveTold = rp.leaveTold || rep.Leaving == rp.leave
		rp.mu.Unlock()
	}
	return ack, err
}

func (rp *reportReporter) makeReport() *peer.Report {
	orders, _ := rp.d.Orders.reports()
	load, loadWhy := rp.d.Inventory.getLoad()
	snaps, done := rp.d.Heartbeats.glance()
	defer done()
	rep := &peer.Report{
		Identity: rp.identity(), Highest: rp.d.Executor.Highest(), Load: load, Orders: orders,
		Observer: rp.d.Detector.observerView(snaps), Beats: rp.d.Heartbeats.beatViews(snaps, rp.d.Heartbeats.watched()), CertificateEnds: rp.d.Credentials.NotAfter().UTC(),
	}
	rep.Ledger = rp.d.Consensus.latestMark()
	rep.ConfigSHA = rp.d.Hosts.configFingerprint()
	rep.Ready = rp.d.Health.conditions.report(time.Now(), rp.d.Inventory.runningSince)
	rep.HungGuests = rp.d.Health.pulses.hung(time.Now(), rp.d.Inventory.runningSince)
	rp.number(rep)
	rep.DataDisk = rp.d.DataDisk.ownDataDisk()
	switch {
	case rp.d.Hypervisor == nil:
		rep.Refuses = "it is a witness"
	case rep.DataDisk != nil && rep.DataDisk.Full:
		rep.Refuses = "its data directory takes no writes: " + rep.DataDisk.Detail
	case !rp.told():
		rep.Refuses = "it was not told yet that it is registered"
	case loadWhy != "":
		rep.Refuses = loadWhy
	}
	return rep
}

// number counts the reports that are made. What a report wants of the ledger, and
// whether the agent leaves, is read under the same lock: of two reports the later one
// says what is so.
func (rp *reportReporter) number(rep *peer.Report) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	rp.made++
	rep.Number, rep.Watchdog, rep.Leaving = rp.made, rp.d.SelfFence.dog.declared(), rp.leave
	if !rep.Watchdog.Equal(rp.asks) {
		rp.asks, rp.asksSince = rep.Watchdog, rp.made
	}
	rep.WatchdogSince = rp.asksSince
}

func (rp *reportReporter) identity() peer.Identity {
	host, _ := rp.d.Config.Host(rp.d.Host)
	return peer.Identity{
		Host: rp.d.Host, Boot: rp.d.Boot, State: rp.d.State, Incarnation: rp.d.Incarnation,
		Role: host.Role, Address: host.Address.String(), ServerID: string(rp.d.Consensus.election.ServerID()),
		UUID: rp.d.UUID, Version: rp.d.Version, Level: ledger.Newest,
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
func (rp *reportReporter) obey(ack peer.Ack) bool {
	if err := rp.d.Executor.See(ack.Term); err != nil {
		rp.d.Log.Warn("answer to a report is not obeyed", "master", ack.Master, "error", err)
		return false
	}
	if ack.Rejected != "" && rp.setRejected(ack.Rejected) {
		rp.d.Log.Error("the ledger does not take this host", "reason", ack.Rejected)
	}
	if !ack.Registered {
		return false
	}
	rp.d.Evidence.ack(ackHeard{ack.Master, rp.d.Consensus.bootOf(ack.Master), time.Now(), ack.LeaveRunning})
	rp.d.Heartbeats.useSlot(ack.Slot)
	rp.setTold()
	rp.d.Heartbeats.setWatched(ack.Watch)
	rp.d.Health.conditions.want(ack.Ready)
	if ack.WantInventory {
		return true // it does not know what is here
	}
	rp.d.Definitions.follow(ack.Protected, ack.SetAside)
	return true
}

// reportSoon has the next report made at once.
func (rp *reportReporter) reportSoon() {
	select {
	case rp.newMaster <- struct{}{}:
	default:
	}
}

func (rp *reportReporter) leaving() haven.LeaveReason {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.leave
}

func (rp *reportReporter) told() bool {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.isTold
}

func (rp *reportReporter) setTold() {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	rp.isTold, rp.rejected = true, ""
}

// setRejected says whether the reason is news.
func (rp *reportReporter) setRejected(why string) bool {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	news := rp.rejected != why
	rp.rejected, rp.isTold = why, false
	return news
}

// What follows answers other agents. The caller has proved who it is; a host
// speaks for itself only.

// Hello tells who this agent is.
func (rp *reportReporter) Hello(context.Context, haven.HostID, peer.None) (peer.Hello, error) {
	master, _ := rp.d.Consensus.master()
	return peer.Hello{
		Identity: rp.identity(), Cluster: rp.d.Config.Cluster, Generation: rp.d.Ledger.Generation(), Term: rp.d.Executor.Highest(), Master: master, At: time.Now(),
		Raft: rp.d.Consensus.raftRole(),
	}, nil
}
