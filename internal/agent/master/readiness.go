package master

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/readiness"
)

// readinessInterval is the shortest pause between two rounds of planning for each host's failure.
const readinessInterval = 2 * time.Second

// placements holds the planned outcome of each host's failure. It is immutable.
type placements struct {
	outlook   recovery.Outlook
	stranded  map[haven.HostID][]readiness.VM
	unchecked map[haven.HostID]int
	locks     map[haven.HostID]hostLocks
	locked    map[haven.HostID][]readiness.VM
}

// RunReadiness refreshes the expensive readiness facts while this agent is the master, and sends
// notifications when readiness changes. It returns when ctx ends.
func (pl *Planner) RunReadiness(ctx context.Context) {
	var alarm readiness.Alarm
	timer := time.NewTimer(readinessInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		var worked time.Duration
		if m := pl.reconciler.CurrentTerm(); m == nil {
			alarm = readiness.Alarm{}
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
func (pl *Planner) planEachFailure(ctx context.Context, m *Term) time.Duration {
	begun := time.Now()
	o, assessed, ok := pl.assessedOutlook(m)
	if !ok {
		return 0
	}
	p := &placements{unchecked: map[haven.HostID]int{}}
	for _, vm := range o.VMs {
		if assessed[vm.ID].State == client.FailoverUnchecked {
			p.unchecked[vm.Last]++
		}
	}
	for i := range o.Hosts {
		o.Hosts[i].LoadPercent = 0 // It changes constantly, and affects only the order of hosts.
	}
	o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed)
	last := m.placements.Load()
	if last == nil {
		last = &placements{}
	}
	if reflect.DeepEqual(last.outlook, o) {
		p.outlook, p.stranded = o, last.stranded
	} else {
		p.outlook, p.stranded = o, readiness.Stranded(o)
	}
	if pl.CapacityCache.Latest(m) != nil && !reflect.DeepEqual(last.stranded, p.stranded) {
		pl.checkCapacity(m) // The status shows both, and they must agree.
	}
	worked := time.Since(begun)
	p.locks = pl.refreshLocks(ctx, o, last.locks)
	p.locked = lockedOut(o, p.locks)
	m.placements.Store(p)
	return worked
}

// Readiness returns the cluster's readiness. The status, metrics and notifications all use it.
func (pl *Planner) Readiness() client.Readiness {
	m, j := pl.reconciler.CurrentTerm(), pl.d.Detector.Latest()
	if m == nil || j == nil {
		return pl.readinessWithoutMaster()
	}
	f := readiness.Facts{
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
	p, voters := m.placements.Load(), pl.d.Consensus.KnownVoters()
	f.Planned, f.Platform = p != nil, pl.d.PlatformProblems()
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
	return readiness.Assess(f)
}

// ledgerFacts describes each configured host from the ledger and the recovery machine's latest
// view.
func (pl *Planner) ledgerFacts(s *ledger.State, views map[haven.HostID]recovery.HostView, now time.Time) (all []readiness.Host) {
	cfg := pl.reconciler.RecoveryConfig()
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
		h := readiness.Host{ID: id, Witness: conf.Role == haven.RoleWitness, VMs: owned[id], FenceHold: holds[id]}
		if known := s.Hosts[id]; known != nil {
			view, seen := views[id]
			h.InService = slices.Contains(awaited, id) && (view.Verdict != haven.VerdictShutdown || !recovery.ListsVMs(view, known.Boot))
			h.Silent = seen && !recovery.ListsVMs(view, known.Boot)
			h.Dark = h.Silent && recovery.IsDark(s, cfg, known, view)
			h.Down = seen && !view.Connected
			h.Impostor = pl.reconciler.Boots.Impostor(known)
			h.Watchdog, h.Levels = known.Watchdog.Armed(), pl.fenceLevels(id, known.Power, now)
			if h.Storage = pl.storageCut(s, id, cuts[id], now); h.Storage != nil && view.Managed && len(known.Guests) > 0 {
				h.Storage.Uncovered = append(h.Storage.Uncovered, readiness.VM{Name: "the cloud manager's guests"})
			}
			if inv := view.Inventory; view.Connected && !inv.Complete {
				h.Libvirt, h.LibvirtDormant = inv.Why, inv.Dormant
			}
		}
		all = append(all, h)
	}
	return all
}

func (pl *Planner) fenceLevels(id haven.HostID, trust ledger.PowerTrust, now time.Time) (levels [][]readiness.Device) {
	tests := pl.d.Power.ViewDevices(id, trust, now)
	for _, level := range pl.d.Power.Levels(id) {
		var devices []readiness.Device
		for _, dev := range level {
			t := tests[0]
			tests = tests[1:]
			devices = append(devices, readiness.Device{
				Name: dev.Name, BMC: dev.Chassis, Tested: !t.Tested.IsZero(), Failure: fencing.Failure(t.Failed), Trusted: t.Trusted, Why: t.Why,
			})
		}
		levels = append(levels, devices)
	}
	return levels
}

// addReportedFacts adds the facts from a host's latest report.
func (pl *Planner) addReportedFacts(h *readiness.Host, now time.Time) {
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
	h.StoreWorks, h.StoreWhy = readiness.StoreWorks(rep.Observer.Stores)
}
