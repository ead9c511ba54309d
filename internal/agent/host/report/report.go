package report

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
)

// Timeout bounds one report. It equals the time after which a silent host is suspected, so a lost
// report delays the next ones no longer than that.
const Timeout = time.Second

// notReadyPause is the retry interval while no master accepts reports. It doubles with each refusal.
const notReadyPause = 100 * time.Millisecond

// Run sends reports to the master until ctx ends.
func (rp *Reporter) Run(ctx context.Context) {
	r := reportLoop{rp: rp, line: masterLine{rp: rp}}
	defer r.line.Close()
	var failing string
	refused := notReadyPause
	for {
		every := rp.d.Config.Current().Detection.ReportInterval
		// A change from here on may miss this report, so it triggers the next one.
		_, _, _, inventory := rp.d.Inventory.Get()
		_, orders := rp.d.Orders.Reports()
		master, ok := rp.d.Consensus.Master()
		if master == rp.d.Host {
			r.line.Close()
		}
		if ok {
			ack, err := r.send(ctx, master)
			if err != nil && failing != err.Error() && ctx.Err() == nil && !errors.Is(err, errMasterChanged) {
				rp.d.Log.Warn("cannot report to the master", "master", master, "error", err)
				failing = err.Error()
			}
			if err == nil {
				refused = notReadyPause
				if failing != "" {
					rp.d.Log.Info("reporting to the master again", "master", master)
				}
				failing = ""
				// ApplyAck also fails if the master's term cannot be saved, as on a full disk. The answer still proves
				// contact with the master, so the watchdog must get it.
				current := rp.ApplyAck(ack) || (ack.Registered && !ack.Term.Older(rp.d.Executor.Highest()))
				if current {
					rp.d.SelfFence.Watchdog.RecordAck(r.began, r.sentWatchdog, ack)
				}
				rp.d.SelfFence.Lease.RecordAck(r.began, ack, current)
				every = max(every, ack.ReportInterval.Duration())
				if ack.WantInventory {
					r.sentTo = ""
					every = time.Millisecond
				}
			} else {
				r.sentTo = ""
				if errors.Is(err, haven.ErrNotMaster) { // It was just elected, and is about to be ready.
					every = min(every, refused)
					refused = min(2*refused, rp.d.Config.Current().Detection.ReportInterval)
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

// reportLoop holds the state of the report loop. It sends the inventory, the host's capabilities and its guests only
// when they have changed.
type reportLoop struct {
	rp   *Reporter
	line masterLine
	// sentTo is the master that has received the inventory, the capabilities and the guests with the fingerprints
	// sentSHA, sentCapabilities and sentGuests. It is empty if they must be sent again.
	sentTo                    haven.HostID
	sentSHA, sentCapabilities string
	sentGuests                string
	sentUsage                 *usage.Report
	protected                 evidence.ProtectedList // of the last answer
	recorded                  []peer.RecordedVM      // of the last answer
	recordedSHA               string
	// began is the time since boot just before the last report was built, and sentWatchdog the watchdog state in that report.
	began        time.Duration
	sentWatchdog haven.Watchdog
}

// waitToReport returns when the next report is due, or earlier if there is a change that the master
// should learn of at once. Such early reports are at least 20 ms apart.
func (rp *Reporter) waitToReport(ctx context.Context, every time.Duration, inventory, orders <-chan struct{}) {
	begun, next := time.Now(), time.NewTimer(every)
	defer next.Stop()
	select {
	case <-ctx.Done():
	case <-next.C:
		return
	case <-inventory:
	case <-orders:
	case <-rp.wakeups:
	}
	next.Reset(min(every, 20*time.Millisecond) - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-next.C:
	}
}

func (r *reportLoop) send(ctx context.Context, master haven.HostID) (peer.Ack, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	r.rp.inFlight.Store(&inFlightReport{master, giveUp})
	defer r.rp.inFlight.Store(nil)
	r.began = r.rp.d.Boottime()
	rep := r.rp.makeReport()
	r.sentWatchdog = rep.Watchdog
	if r.sentTo == master && r.sentSHA == rep.InventorySHA {
		rep.Inventory, rep.RunningFor = nil, nil
	}
	if r.sentTo == master && r.sentCapabilities == rep.CapabilitiesSHA {
		rep.SentCapabilities = nil
	}
	if r.sentTo == master && r.sentGuests == rep.GuestsSHA {
		rep.SentGuests = nil
	}
	rep.ProtectedSHA, rep.RecordedSHA = r.protected.SHA, r.recordedSHA
	used := r.rp.d.Inventory.Usage()
	if r.sentTo != master || r.sentUsage != used {
		rep.Usage = used
	}
	ack, err := r.rp.deliver(ctx, master, rep, r.line.Report)
	if err != nil {
		if context.Cause(ctx) == errMasterChanged { //nolint:errorlint // it is the very one
			err = errMasterChanged
		}
		return peer.Ack{}, err
	}
	r.sentTo = master
	r.sentSHA = rep.InventorySHA
	r.sentCapabilities = rep.CapabilitiesSHA
	r.sentGuests = rep.GuestsSHA
	r.sentUsage = used
	if ack.ProtectedSHA != "" && ack.ProtectedSHA == r.protected.SHA {
		ack.Protected = r.protected.VMs
	}
	r.protected = evidence.ProtectedList{VMs: ack.Protected, SHA: ack.ProtectedSHA}
	if ack.RecordedSHA == r.recordedSHA {
		ack.Recorded = r.recorded
	}
	r.recorded, r.recordedSHA = ack.Recorded, ack.RecordedSHA
	return ack, nil
}

// inFlightReport is a report in flight.
type inFlightReport struct {
	to     haven.HostID
	giveUp context.CancelCauseFunc
}

var errMasterChanged = errors.New("the master has changed")

// CancelReportToOldMaster cancels a report to a host that is no longer the master, and triggers the next one. The old
// master is usually dead, so the report would run into its timeout, and the new master reaches no
// verdict until it has reports from the others.
func (rp *Reporter) CancelReportToOldMaster() {
	master, known := rp.d.Consensus.Master()
	if r := rp.inFlight.Load(); r != nil && known && r.to != master {
		r.giveUp(errMasterChanged)
		rp.ReportSoon()
	}
}

// deliver sends a report and records whether the master now knows that this agent is leaving.
func (rp *Reporter) deliver(ctx context.Context, master haven.HostID, rep *peer.Report, send sendReport) (peer.Ack, error) {
	ack, err := send(ctx, master, *rep)
	if err == nil {
		rp.mu.Lock()
		rp.leaveAccepted = rp.leaveAccepted || rep.Leaving == rp.leaveReason
		rp.mu.Unlock()
	}
	return ack, err
}

// makeReport returns a report with the inventory, the capabilities and the guests, which replaces all that the master has.
func (rp *Reporter) makeReport() *peer.Report {
	orders, _ := rp.d.Orders.Reports()
	load, loadWhy := rp.d.Inventory.CurrentLoad()
	snaps, done := rp.d.Heartbeats.BorrowSnapshots()
	defer done()
	rep := &peer.Report{
		Identity: rp.Identity(), HighestTerm: rp.d.Executor.Highest(), Load: load, Orders: orders,
		Observer: rp.d.Detector.ObserverView(snaps), Heartbeats: rp.d.Heartbeats.HeartbeatViews(snaps, rp.d.Heartbeats.Watched()), CertificateEnds: rp.d.Credentials.NotAfter().UTC(),
		DiskSums: append(rp.d.Heartbeats.WatchedDiskSums(snaps), rp.ownDiskSums()...),
	}
	rep.Removable = rp.Drained() && rp.d.SelfFence.Disarmed()
	rep.Lease = rp.d.SelfFence.Lease.Report()
	rep.WatchdogStandby, rep.WatchdogRuns = rp.d.SelfFence.Watchdog.StandbyReason(), rp.d.SelfFence.Watchdog.Running()
	rep.Startup, _ = rp.d.Evidence.Startup.State(time.Now())
	rep.Pace = rp.d.Transition.Pace()
	rep.Ledger = rp.d.Consensus.LatestChecksum()
	rep.ConfigSHA = rp.d.Hosts.ConfigFingerprint()
	rep.RevokedSum = rp.d.Revoked.Sum()
	rep.Settings = rp.d.Settings.State()
	rep.Ready = rp.d.Health.Conditions.Report(time.Now(), rp.d.Inventory.RunningSince)
	rep.Trials = rp.d.Health.Trials.Report(rp.d.Inventory.RunningSince)
	rep.HungGuests = rp.d.Health.Guests.Hung(time.Now(), rp.d.Inventory.RunningSince)
	rep.SentGuests, rep.GuestsSHA = rp.d.Guests.Reports()
	rep.DiskFaults = rp.d.DiskFaults()
	rp.assignNumber(rep)
	// Read after the inventory, so that a VM which is missing there is already known as stopped.
	rep.StoppedByResponse = rp.d.Executor.Released()
	rep.RunningFor = rp.runningFor(orders)
	capabilities, capabilitiesSHA := rp.d.Capabilities.Cache.Get()
	rep.SentCapabilities, rep.CapabilitiesSHA = &capabilities, capabilitiesSHA
	rep.PoweringOff = rp.PoweringOff()
	if !rp.Registered() {
		rep.MigratedAway, _ = rp.d.Inventory.MigratedAway()
	}
	rep.LostAutostarts = rp.d.Definitions.LostAutostarts()
	mounts := rp.MountFaults()
	rep.Unmounted, rep.StaleMounts = mounts.Unmounted, mounts.Stale
	rep.LostPaths, rep.BrokenJumboPaths = rp.d.Paths.Lost(), rp.d.Paths.BrokenJumboPaths()
	rep.Setup, rep.Ceph = rp.Setup(), rp.d.Ceph.Latest()
	rep.UnlistedAddresses = rp.d.UnlistedAddresses()
	rep.PreviousBoot = rp.previousBoot()
	rep.KernelParts = rp.kernelParts.report()
	rep.DataDisk = rp.d.DataDisk.Problem()
	switch {
	case rp.d.Hypervisor == nil:
		rep.WhyRefusesOrders = "it is a witness"
	case rep.DataDisk != nil && rep.DataDisk.Full:
		rep.WhyRefusesOrders = "its data directory is not writable: " + rep.DataDisk.Detail
	case !rp.Registered():
		rep.WhyRefusesOrders = "it is not registered with the master yet"
	case rp.d.SelfFence.Lease.Closed() || rp.d.SelfFence.Lease.Revoked():
		rep.WhyRefusesOrders = "its storage lease has expired"
	case loadWhy != "":
		rep.WhyRefusesOrders = loadWhy
	}
	return rep
}

// runningFor returns how long those VMs have been running that were started by the given orders.
func (rp *Reporter) runningFor(orders []haven.OrderReport) map[haven.VMID]client.Millis {
	ages := map[haven.VMID]client.Millis{}
	for _, o := range orders {
		if since := rp.d.Inventory.RunningSince(o.VM); !since.IsZero() {
			ages[o.VM] = client.MillisOf(time.Since(since))
		}
	}
	return ages
}

// assignNumber gives a report its sequence number. The inventory, the watchdog declaration and the leave reason are
// read under the same lock, so the report with the higher number has the newer values.
func (rp *Reporter) assignNumber(rep *peer.Report) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	inv, sha, _, _ := rp.d.Inventory.Get()
	rep.Inventory, rep.InventorySHA = &inv, sha
	rp.lastReportNumber++
	rep.Number, rep.Watchdog, rep.Leaving = rp.lastReportNumber, rp.d.SelfFence.Watchdog.ReportDeclaration(), rp.leaveReason
	if !rep.Watchdog.Equal(rp.watchdog) {
		rp.watchdog, rp.watchdogSince = rep.Watchdog, rp.lastReportNumber
	}
	rep.WatchdogSince = rp.watchdogSince
}

// ReportSoon triggers the next report.
func (rp *Reporter) ReportSoon() {
	select {
	case rp.wakeups <- struct{}{}:
	default:
	}
}

// ownDiskSums returns this host's disk checksums for a while after they changed. The master then knows of
// the change even if the host dies before the definition is fetched (P10). It also returns them while the
// host has a VM that it does not own, because the master fetches a definition only from the owner.
func (rp *Reporter) ownDiskSums() []peer.DiskSums {
	sums := rp.d.Inventory.DiskSums(rp.d.Boottime())
	if !rp.d.Inventory.DisksChangedWithin(10*time.Second) && !rp.anyOwnedElsewhere(sums.VMs) {
		return nil
	}
	return []peer.DiskSums{{Host: rp.d.Host, Boot: rp.d.Boot, DiskSums: sums}}
}

// anyOwnedElsewhere reports whether the ledger has one of these VMs on another host, or in another boot.
func (rp *Reporter) anyOwnedElsewhere(active map[haven.VMID]haven.DiskSum) (found bool) {
	rp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id := range active {
			if vm := s.VMs[id]; vm != nil && vm.OwnerBoot != rp.d.Boot {
				found = true
			}
		}
	})
	return found
}
