package views

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// Hosts returns the views of all configured hosts, sorted by name.
func (vw *Views) Hosts() []client.Host { return vw.SelectHosts("") }

// SelectHosts is like Hosts, but returns no other host than the given one, unless that is empty. It then lists
// that host's parts too.
func (vw *Views) SelectHosts(only haven.HostID) []client.Host {
	out := []client.Host{}
	vw.withBuilder(func(r *viewBuilder) {
		newest := r.newestIncidents()
		for _, id := range r.hostIDs() {
			if only == "" || id == only {
				out = append(out, r.describedHost(id, newest[id]))
			}
		}
	})
	if only != "" && len(out) == 1 && out[0].Hardware != nil {
		out[0].Hardware.Parts = vw.Parts(only)
	}
	return out
}

// BareHosts is like Hosts without the summaries and rendered texts, which take a look at every VM.
func (vw *Views) BareHosts() (out []client.Host) {
	vw.withBuilder(func(r *viewBuilder) {
		for _, id := range r.hostIDs() {
			out = append(out, r.host(id))
		}
	})
	return out
}

// hostIDs returns the configured hosts, sorted by name.
func (r *viewBuilder) hostIDs() []haven.HostID {
	return slices.SortedFunc(slices.Values(r.vw.d.Hosts.All()), func(a, b haven.HostID) int { return natural.Compare(string(a), string(b)) })
}

// describedHost returns a host's view with its summary and its texts in plain words.
func (r *viewBuilder) describedHost(id haven.HostID, newest *ledger.Incident) client.Host {
	v := r.host(id)
	var latest *client.Incident
	if newest != nil && (newest.Open() || v.Proof != nil) {
		in := r.bareIncident(newest)
		latest = &in
	}
	v.GuestNetworks, v.CutOffMarks = r.vw.guestNetworks(id), r.vw.cutOffMarks(r.s, r.s.Hosts[id])
	v.Summary, v.ExplanationText, v.HoldText = r.facts.OfHost(v, latest), v.Explanation, holdText(r.s, v.Hold)
	v.QuarantineText, v.WrongDeviceText, v.Devices = v.Quarantine, v.WrongDevice, DescribeDevices(v.Devices)
	return v
}

// DescribeDevices fills in the display fields DetailText and WhyText of each device, and returns the same
// slice.
func DescribeDevices(devices []client.DeviceStatus) []client.DeviceStatus {
	for i := range devices {
		d := &devices[i]
		d.DetailText, d.WhyText = d.Detail, d.Why
	}
	return devices
}

// host returns a host's view without its summary and rendered texts.
func (r *viewBuilder) host(id haven.HostID) client.Host {
	if v, ok := r.hosts[id]; ok {
		return v
	}
	vw, s, j, now := r.vw, r.s, r.detection, r.facts.Now
	conf, _ := vw.d.Config.Current().Host(id)
	distrust := ""
	v := client.Host{
		Host: id, Role: conf.Role, Zone: conf.Zone, Address: conf.Address.String(), Verdict: haven.VerdictUnknown,
		VMs: len(r.protectedOn(id)), Vote: r.votes[id],
	}
	jh, evaluated := j.Host(id)
	if evaluated {
		v.Verdict, v.VerdictAge, v.Explanation = jh.Verdict, client.MillisOf(vw.d.Clock.At(now)-jh.Since), jh.Why
		v.Missing, v.Hold, v.Evidence, v.Left = jh.Missing, withoutCountdown(vw.d.Detector.HoldOf(jh.Hold), r.facts.Stale), jh.Evidence, jh.Left
		if jh.Flapping {
			v.Quarantine = cmp.Or(jh.Quarantine.Detail, haven.HoldFlapping)
		}
	} else if s.Generation > 0 && s.Hosts[id] == nil {
		v.Explanation = "its agent has not started yet"
	} else if j != nil {
		v.Explanation = "only voters evaluate this host; ask one of them"
	}
	if h := s.Hosts[id]; h != nil {
		v.Registered, v.Boot, v.Incident, distrust = true, h.Boot, h.Incident, h.Power.WhyDoubted()
		vw.addRestrictions(&v, s, h)
		v.Devices = vw.d.Power.ViewDevices(id, h.Power, now)
		v.PowerGUID = h.Power.GUID
		v.Hardware = vw.hardware(s, h)
		v.Hold = withoutCountdown(recovery.HoldAfterProof(h, v.Hold), r.facts.Stale)
		v.Watchdog, v.Lease = vw.hostWatchdog(j, h), r.hostLease(h, v.Hold)
		if h.HasProof() {
			v.Proof = h.Proof
		}
		if rep := vw.d.Evidence.ReportOf(id); rep != nil {
			v.Connected = now.Sub(rep.At) <= vw.d.Hosts.ConnectedTimeout() && s.IsRegisteredAs(id, rep.Boot, rep.State)
			v.Load, v.Refuses, v.Networks, v.CertificateEnds = rep.Load, rep.WhyRefusesOrders, rep.Capabilities.Networks, rep.CertificateEnds
			if rep.Boot == h.Boot && !h.ConfirmedOff() {
				// A host that is silent on every path cannot have finished disarming its watchdog, so its last report of a
				// running watchdog still applies.
				silent := v.Verdict == haven.VerdictSuspect || v.Verdict == haven.VerdictFailed
				v.WatchdogMayRun, v.WatchdogStandby = rep.WatchdogRuns && (v.Connected || silent), rep.WatchdogStandby
			}
		}
	}
	v.ActionRequired = actionsAbout(r.facts.Actions, func(a client.ActionRequired) bool { return a.Host == id })
	vw.addEvidencePaths(&v, vw.d.Consensus.Gossip.Member(id), r.snaps, distrust, now)
	if v.Verdict == haven.VerdictStorageLost && !r.facts.Stale && !v.Connected && v.Helper.State == "alive" {
		// The storage works. An agent that is stuck, as on a hung system disk, may still answer gossip.
		v.Verdict, v.Explanation = haven.VerdictAgentDown, "its agent sends neither reports nor storage heartbeats, but its helper can use the store"
	}
	v.Explanation = explanation(&v, jh.SilentFor)
	if h := s.Hosts[id]; h != nil && h.ConfirmedOff() && !h.HasProof() {
		v.Explanation += "; it is confirmed off, so no restart waits for it"
	}
	v.Explanation = summary.Explanation(v)
	r.hosts[id] = v
	return v
}

// explanation returns the reason for a host's verdict, with two facts that the detector does not
// have: that the BMC no longer answers, and the kind of the proof.
func explanation(v *client.Host, silentFor time.Duration) string {
	switch {
	case silentFor > 0 && v.Power.State == string(haven.PowerUnknown):
		return detector.WhyFailed(silentFor, haven.PowerUnknown)
	case v.Verdict == haven.VerdictDead && v.Proof != nil && (v.Proof.Kind == haven.ProofPowerOff || v.Proof.Kind == haven.ProofOperator):
		return "confirmed off; has not rejoined"
	}
	return v.Explanation
}

// Host returns the view of one configured host.
func (vw *Views) Host(id haven.HostID) (any, error) {
	found := vw.SelectHosts(id)
	if len(found) == 0 || found[0].Host != id {
		return nil, fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	}
	return found[0], nil
}

// addRestrictions adds the ledger's restrictions on a host to its view.
func (vw *Views) addRestrictions(v *client.Host, s *ledger.State, h *ledger.Host) {
	v.Maintenance, v.Removing = vw.maintenanceView(s, h), h.Removal != nil
	if f := h.Fenced; f != nil {
		v.Fenced = &client.Fenced{Incident: f.Incident, Proof: f.Proof, At: f.At}
		v.Quarantine = fmt.Sprintf("it was fenced in incident %s, and gets no VMs until you run 'haven fence release %s'", f.Incident, h.ID)
	}
	if hold := recovery.CutHold(h); hold.Reason != "" {
		v.StorageCut = &hold
	}
	v.UUID, v.WrongDevice = h.UUID, h.Power.WhyBlocked()
	v.Impostor = vw.d.Master.Boots.Impostor(h)
	if in := s.Incidents[h.Incident]; in != nil && v.Hold.Reason == "" {
		v.Hold = recovery.IncidentHold(in)
	}
	if v.StorageCut != nil && v.Hold.Reason == "" {
		v.Hold = *v.StorageCut
	}
}

// addEvidencePaths adds to a host's view what each source of evidence shows: the network, the storage heartbeats
// of its agent and its helper, and its fence devices.
func (vw *Views) addEvidencePaths(v *client.Host, m cluster.Member, snaps []storagebeat.Snapshot, distrust string, now time.Time) {
	v.Network = client.PathView{State: string(m.State), Age: client.MillisOf(m.Age), Why: "by gossip"}
	if rep := vw.d.Evidence.ReportOf(v.Host); rep != nil {
		age := now.Sub(rep.At)
		v.Network = client.PathView{State: "alive", Age: client.MillisOf(age), Why: "its agent reports"}
		if age > vw.d.Config.Current().Detection.SuspectAfter {
			v.Network.State, v.Network.Why = "silent", "its reports stopped"
		}
	}
	if v.Host == vw.d.Host {
		v.Network = client.PathView{State: "alive", Why: "this answer comes from it"}
	}
	v.Storage, v.Helper = client.PathView{State: "none"}, client.PathView{State: "none"}
	for _, snap := range snaps {
		hv := snap.Host(v.Host)
		v.Storage = betterPath(v.Storage, heartbeatPath(hv.Agent.Moving, hv.Agent.Age, hv.Agent.Why, snap.Store))
		v.Helper = betterPath(v.Helper, heartbeatPath(hv.Helper.Moving, hv.Helper.Age, hv.Helper.Why, snap.Store))
	}
	v.Power = client.PathView{State: "none", Why: "no fence device is configured"}
	if len(vw.d.Power.Levels(v.Host)) > 0 {
		var silentSince time.Time
		if jh, ok := vw.d.Detector.Latest().Host(v.Host); ok && jh.Suspected && v.Network.State != "alive" {
			silentSince = vw.d.Clock.TimeOf(jh.SuspectedSince)
		}
		v.Power = vw.d.Power.Readings.PowerView(v.Host, now, silentSince)
		for i := range v.Devices {
			if v.Power.State == string(haven.PowerUnknown) && v.Devices[i].Tested.Before(silentSince) {
				v.Devices[i].Power = haven.PowerUnknown
			}
		}
		vw.addPowerTrust(v, distrust, now)
	}
}

// addPowerTrust adds whether an "off" reading from the host's devices would count as proof.
func (vw *Views) addPowerTrust(v *client.Host, distrust string, now time.Time) {
	v.PowerTrusted = true
	for _, key := range vw.d.Power.DeviceKeys(v.Host) {
		if ok, why := vw.d.Power.Readings.WouldTrust(v.Host, key, distrust, now); !ok {
			v.PowerTrusted = false
			v.Power.Why += "; it cannot confirm a power-off now: " + why
		}
	}
}

func heartbeatPath(moving haven.Tri, age time.Duration, why, store string) client.PathView {
	p := client.PathView{State: "unknown", Age: client.MillisOf(age), Why: store + ": " + why}
	switch moving {
	case haven.Yes:
		p.State = "alive"
	case haven.No:
		p.State = "stale"
	case haven.Unknown:
	}
	return p
}

// betterPath returns the path with the stronger sign of liveness.
func betterPath(a, b client.PathView) client.PathView {
	rank := []string{"none", "unknown", "stale", "alive"}
	if slices.Index(rank, b.State) > slices.Index(rank, a.State) {
		return b
	}
	return a
}

// hostWatchdog returns the view of a host's armed watchdog, or nil. The countdown is shown only
// while the host is suspected, and only by the master, which alone acts on it. It is left out for a host that is
// still being checked, because a heartbeat that has not been read yet would move the deadline back.
func (vw *Views) hostWatchdog(j *detect.Result, h *ledger.Host) *client.HostWatchdog {
	if !h.Watchdog.Armed() {
		return nil
	}
	v := &client.HostWatchdog{Bound: client.MillisOf(h.Watchdog.Bound), State: "armed", Stores: vw.d.Heartbeats.StoreNames(h.Watchdog.Stores)}
	jh, known := j.Host(h.ID)
	c, counted := fencing.TimeCount{}, false
	if j != nil {
		c, counted = j.Watchdogs[h.ID]
	}
	counting := known && counted && c.Boot == h.Boot
	checked := jh.Suspected && jh.Verdict != haven.VerdictSuspect
	if counting && checked && vw.d.Consensus.IsMaster() {
		v.State, v.Why, v.WhyText, v.Left = string(c.State), c.Why, c.Why, client.MillisOf(c.Left)
	}
	v.Stopped = (h.ConfirmedOff() && !h.HasProof()) || (c.Withdrawn && jh.Verdict != haven.VerdictHealthy)
	if v.Stopped {
		v.State = string(fencing.TimeUnarmed)
	}
	return v
}

// maintenanceView returns the progress of a host's maintenance, or nil.
func (vw *Views) maintenanceView(s *ledger.State, h *ledger.Host) *client.Maintenance {
	m := h.Maintenance
	if m == nil {
		return nil
	}
	v := &client.Maintenance{By: m.By, At: m.At, Reason: m.Reason, Keeps: m.HeldBoot != "", VMs: string(m.VMs), Protected: s.Draining(h)}
	for id, vm := range s.VMs {
		here := vm.Owner == h.ID && vm.Phase == ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && vm.OwnerBoot == h.Boot &&
			!h.HasProof()
		if here {
			v.Left = append(v.Left, client.LeftVM{VM: id, Name: vm.Name, Migration: vw.migrationView(vm)})
		}
	}
	slices.SortFunc(v.Left, func(a, b client.LeftVM) int { return cmp.Compare(a.VM, b.VM) })
	rep := vw.d.Evidence.ReportOf(h.ID)
	if rep == nil {
		return v
	}
	if time.Since(rep.At) > vw.d.Hosts.ConnectedTimeout() {
		// The last report is too old to show that the host runs no VMs. The host counts as empty only if it is
		// confirmed off or has announced its shutdown.
		v.Empty = len(v.Left) == 0 && (h.ConfirmedOff() || rep.Leaving == haven.LeaveShutdown)
		return v
	}
	inv := rep.CurrentInventory(vw.d.Hosts.ConnectedTimeout())
	for _, info := range inv.VMs {
		if s.VMs[info.ID] == nil && info.State.Present() {
			v.Left = append(v.Left, vw.untrackedVM(m, info))
		}
	}
	v.Ceph = rep.Ceph.After(time.Since(rep.At)).Obstacle()
	v.Serves = recovery.Serves(vw.d.Planner.ServedStorage()[h.ID])
	v.Awaited = vw.awaitedGuests(s, h)
	// The host's inventory must be empty too: it may run a VM that the ledger places elsewhere.
	v.Empty = len(v.Left) == 0 && len(v.Awaited) == 0 && inv.Complete &&
		!slices.ContainsFunc(inv.VMs, func(i haven.VMInfo) bool { return i.State.Present() })
	return v
}

// Decisions returns the recent changes of a host's verdict, newest first.
func (vw *Views) Decisions(id haven.HostID) (any, error) {
	if _, ok := vw.d.Config.Current().Host(id); !ok {
		return nil, fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	}
	out := []client.Decision{}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, d := range slices.Backward(s.Decisions) {
			if d.Host == id {
				out = append(out, client.Decision{
					At: d.At, Term: d.Term, By: d.By, Host: d.Host, Boot: d.Boot, From: d.From, To: d.To, Why: d.Why, Evidence: d.Evidence,
					LeftOut: d.LeftOut, WhyText: d.Why,
				})
			}
		}
	})
	return out, nil
}
