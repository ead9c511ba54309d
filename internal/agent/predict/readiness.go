package predict

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// readinessInterval is the shortest pause between two rounds of planning for each host's failure.
const readinessInterval = 2 * time.Second

// placements holds the planned outcome of each host's failure. It is immutable.
type placements struct {
	by        *master.Term
	outlook   recovery.Outlook
	stranded  map[haven.HostID][]failover.VM
	unchecked map[haven.HostID]int
	locks     map[haven.HostID]hostLocks
	locked    map[haven.HostID][]failover.VM
}

// RunReadiness refreshes the expensive readiness facts while this agent is the master, and sends
// notifications when readiness changes. It returns when ctx ends.
func (pl *Planner) RunReadiness(ctx context.Context) {
	var alarm failover.Alarm
	timer := time.NewTimer(readinessInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		var worked time.Duration
		if m := pl.d.Master.CurrentTerm(); m == nil {
			alarm = failover.Alarm{}
		} else {
			worked = pl.planEachFailure(ctx, m)
			if n, due := alarm.Step(time.Now(), pl.Readiness()); due {
				pl.d.Notices.Publish(n)
			}
		}
		timer.Reset(max(readinessInterval, idleFactor*worked))
	}
}

// planEachFailure plans for the failure of each host. It returns the time spent computing, without
// the wait for other hosts.
func (pl *Planner) planEachFailure(ctx context.Context, m *master.Term) time.Duration {
	begun := time.Now()
	o, assessed, ok := pl.assessedOutlook(m)
	if !ok {
		return 0
	}
	p := &placements{by: m, unchecked: map[haven.HostID]int{}}
	for _, vm := range o.VMs {
		if assessed[vm.ID].State == client.FailoverUnchecked {
			p.unchecked[vm.Last]++
		}
	}
	for i := range o.Hosts {
		o.Hosts[i].LoadPercent = 0 // It changes constantly, and affects only the order of hosts.
	}
	o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed)
	last := pl.placementsOf(m)
	if last == nil {
		last = &placements{}
	}
	if reflect.DeepEqual(last.outlook, o) {
		p.outlook, p.stranded = o, last.stranded
	} else {
		p.outlook, p.stranded = o, failover.Stranded(o)
	}
	if pl.CapacityCache.Latest(m) != nil && (!reflect.DeepEqual(last.stranded, p.stranded) || !maps.Equal(last.unchecked, p.unchecked)) {
		pl.checkCapacity(m) // The status shows both, and they must agree.
	}
	worked := time.Since(begun)
	p.locks = pl.refreshLocks(ctx, o, last.locks)
	p.locked = lockedOut(o, p.locks)
	pl.placements.Store(p)
	return worked
}

// Readiness returns the cluster's readiness. The status, metrics and notifications all use it.
func (pl *Planner) Readiness() client.Readiness {
	m, j := pl.d.Master.CurrentTerm(), pl.d.Detector.Latest()
	if m == nil || j == nil {
		return pl.readinessWithoutMaster()
	}
	f := failover.Facts{
		Now: time.Now(), Master: pl.d.Host, AtFailureLimit: j.Output.Bad >= j.Output.Allowed,
		Stores: len(pl.d.Config.Current().Heartbeat.Stores), FenceWithoutStore: pl.d.Config.Current().FenceWithoutStore,
	}
	var holds []haven.Hold
	for _, h := range j.Output.Holds {
		holds = append(holds, pl.d.Detector.HoldOf(h))
	}
	var views map[haven.HostID]recovery.HostView
	if in := m.LastInput(); in != nil {
		views = in.Hosts
	}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, held := range recovery.Holds(s, holds) {
			if held.Of == recovery.HeldCluster {
				f.Holds = append(f.Holds, held.Hold)
			}
		}
		f.Hosts = pl.ledgerFacts(s, views, f.Now)
		f.Unconfigured = slices.DeleteFunc(s.MayHave(), func(id haven.HostID) bool { _, listed := pl.d.Config.Current().Host(id); return listed })
	})
	p, voters := pl.placementsOf(m), pl.d.Consensus.KnownVoters()
	f.Planned, f.Platform = p != nil, pl.d.Platform.Problems()
	for i := range f.Hosts {
		h := &f.Hosts[i]
		pl.addReportedFacts(h, f.Now)
		if slices.Contains(voters, h.ID) {
			h.NoMajority = pl.NoMajority(h.ID)
		}
		if p != nil {
			h.Stranded, h.Unchecked = slices.Concat(p.stranded[h.ID], p.locked[h.ID]), p.unchecked[h.ID]
			h.Locks = p.locks[h.ID].Waits
		}
	}
	pl.addOtherMasters(f.Hosts)
	pl.addHealth(m, f.Hosts)
	return failover.Assess(f)
}

// ledgerFacts describes each configured host from the ledger and the recovery machine's latest
// view.
func (pl *Planner) ledgerFacts(s *ledger.State, views map[haven.HostID]recovery.HostView, now time.Time) (all []failover.Host) {
	cfg := pl.d.Master.RecoveryConfig()
	holds, awaited := recovery.FenceHolds(s, cfg, now), s.MayHave()
	cuts := recovery.CutOutlooks(s, cfg, now)
	owned := map[haven.HostID]int{}
	for _, vm := range s.VMs {
		if vm.Phase != ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning && !vm.Passenger {
			owned[vm.Owner]++
		}
	}
	for _, id := range pl.d.Hosts.All() {
		conf, _ := pl.d.Config.Current().Host(id)
		h := failover.Host{ID: id, Witness: conf.Role == haven.RoleWitness, VMs: owned[id], FenceHold: holds[id]}
		if known := s.Hosts[id]; known != nil {
			view, seen := views[id]
			h.InService = slices.Contains(awaited, id) && (view.Verdict != haven.VerdictShutdown || !recovery.ListsVMs(view, known.Boot))
			h.Silent = seen && !recovery.ListsVMs(view, known.Boot)
			h.Dark = h.Silent && recovery.IsDark(s, cfg, known, view)
			h.Down = seen && !view.Connected
			h.Impostor = pl.d.Master.Boots.Impostor(known)
			h.Watchdog, h.Levels = known.Watchdog.Armed(), pl.fenceLevels(id, known.Power, now)
			if h.Storage = pl.storageCut(s, id, cuts[id], now); h.Storage != nil && view.Managed && len(known.Guests) > 0 {
				h.Storage.Uncovered = append(h.Storage.Uncovered, failover.VM{Name: "the cloud manager's guests"})
			}
			if inv := view.Inventory; view.Connected && !inv.Complete {
				h.Libvirt, h.LibvirtDormant = inv.Why, inv.Dormant
			}
		}
		all = append(all, h)
	}
	return all
}

func (pl *Planner) fenceLevels(id haven.HostID, trust ledger.PowerTrust, now time.Time) (levels [][]failover.Device) {
	tests := pl.d.Power.ViewDevices(id, trust, now)
	for _, level := range pl.d.Power.Levels(id) {
		var devices []failover.Device
		for _, dev := range level {
			t := tests[0]
			tests = tests[1:]
			devices = append(devices, failover.Device{
				Name: dev.Name, BMC: dev.Chassis, Tested: !t.Tested.IsZero(), Failure: fencing.Failure(t.Failed), Trusted: t.Trusted, Why: t.Why,
			})
		}
		levels = append(levels, devices)
	}
	return levels
}

// addReportedFacts adds the facts from a host's latest report.
func (pl *Planner) addReportedFacts(h *failover.Host, now time.Time) {
	pl.addDataDisk(h, now)
	rep := pl.d.Evidence.ReportOf(h.ID)
	if rep == nil {
		return
	}
	if h.InService || h.Witness {
		h.CertificateEnds = rep.CertificateEnds
	}
	if now.Sub(rep.At) > pl.d.Hosts.ConnectedFor() {
		return
	}
	var managed bool
	h.SettingsProblem, managed = pl.d.Settings.Lag(h.ID, rep.Settings, now)
	// Another version has other keys and defaults, so its fingerprint says nothing.
	h.ConfigDiffers = !managed && rep.ConfigSHA != "" && rep.ConfigSHA != pl.d.Hosts.ConfigFingerprint() &&
		pl.d.Consensus.Gossip.Member(h.ID).Meta.Version == pl.d.Version
	h.StoreWorks, h.StoreWhy = failover.StoreWorks(rep.Observer.Stores)
}

// storageCut returns the readiness facts about a host's fencing.storage; nil if it has none.
func (pl *Planner) storageCut(s *ledger.State, id haven.HostID, o *recovery.CutOutlook, now time.Time) *failover.StorageCut {
	if o == nil {
		return nil
	}
	cut := &failover.StorageCut{AwaitsUpgrade: s.Level < ledger.CutLevel, Hold: o.Hold}
	for _, name := range o.Uncovered {
		cut.Uncovered = append(cut.Uncovered, failover.VM{Name: name})
	}
	for _, t := range pl.d.Power.ViewDevices(id, s.Hosts[id].Power, now) {
		if t.Storage && (len(o.Needed) == 0 || slices.Contains(o.Needed, t.Device)) {
			cut.Devices = append(cut.Devices, failover.Device{
				Name: t.Device, Tested: !t.Tested.IsZero(), Failure: fencing.Failure(t.Failed), Trusted: t.Trusted, Why: t.Why,
			})
		}
	}
	return cut
}

func (pl *Planner) placementsOf(m *master.Term) *placements {
	if p := pl.placements.Load(); p != nil && p.by == m {
		return p
	}
	return nil
}
