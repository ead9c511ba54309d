package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

func (vw *Views) viewMembers() client.Members {
	master, _ := vw.d.Consensus.Master()
	out := client.Members{Cluster: vw.d.Config.Cluster, Self: vw.d.Host, Master: master, Term: vw.d.Consensus.Term(), HealthScore: vw.d.Consensus.Gossip.Health().Score}
	for _, m := range vw.d.Consensus.Gossip.Members() {
		conf, _ := vw.d.Config.Host(m.Host)
		v := client.Member{
			Host: m.Host, State: string(m.State), Since: client.MillisOf(m.Age), Left: m.Leave, Role: conf.Role, Zone: conf.Zone,
			Master: m.Host == master, Voter: m.Meta.Voter, Boot: m.Meta.Boot, Stranger: string(m.Stranger), Version: m.Meta.Version,
		}
		if m.Addr.IsValid() {
			v.Address = m.Addr.String()
		} else if conf.Address.IsValid() {
			v.Address = members.HostPort(conf.Address, vw.d.Config.Gossip.Port)
		}
		out.Members = append(out.Members, v)
	}
	return out
}

func (vw *Views) viewRaft() client.Raft {
	st := vw.d.Consensus.Election.Status()
	out := client.Raft{
		Self: vw.d.Host, State: st.State, Leader: st.Leader.Host, Term: st.Term, Generation: vw.d.Ledger.Generation(),
		LastIndex: st.LastIndex, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, Snapshot: st.SnapshotIndex,
		Servers: []client.RaftServer{},
	}
	for _, s := range st.Servers {
		v := client.RaftServer{ID: string(s.ID), Host: s.Host, Address: s.Address, Voter: s.Voter, Leader: s.ID == st.Leader.Server}
		if s.ContactMS >= 0 {
			ms := client.Millis(s.ContactMS)
			v.LastContact = &ms
		}
		out.Servers = append(out.Servers, v)
	}
	return out
}

func (vw *Views) viewReady() (any, error) {
	master, ok := vw.d.Consensus.Master()
	switch {
	case !ok:
		return nil, fmt.Errorf("no master is known: %w", haven.ErrUnavailable)
	case vw.d.Hypervisor != nil && !vw.d.Reporter.Registered():
		return nil, fmt.Errorf("the master has not taken this host yet: %w", haven.ErrUnavailable)
	}
	return client.Ready{Status: "ready", Master: master}, nil
}

// ViewStatus returns the cluster status as this agent sees it.
func (vw *Views) ViewStatus() client.Status {
	master, _ := vw.d.Consensus.Master()
	st := client.Status{
		Cluster: vw.d.Config.Cluster, Self: vw.d.Host, Master: master, Term: vw.d.Consensus.Term(), Version: vw.d.Version, Armed: true,
		Hosts: len(vw.d.Config.Hosts), Stale: !vw.d.Consensus.IsMaster(),
	}
	j := vw.d.Detector.Latest()
	if j != nil {
		for _, h := range j.Output.Holds {
			st.Holds = append(st.Holds, vw.d.Detector.HoldOf(h))
		}
		for _, h := range j.Output.Hosts {
			if h.Verdict == haven.VerdictHealthy {
				st.HostsUp++
			}
		}
		if len(j.Output.Hosts) < st.Hosts { // The detector may evaluate only some hosts of a large cluster.
			st.HostsUp = len(vw.d.Consensus.LiveHosts())
		}
	}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if d := s.Disarm; d != nil {
			st.Armed, st.DisarmedBy, st.DisarmedAt, st.DisarmReason = false, d.By, d.At, d.Reason
			st.DisarmPending = recovery.Finishing(s.DisarmPending())
		}
		st.Held = append(HeldViews(recovery.Holds(s, st.Holds), time.Now()), vw.HeldHosts(s, j)...)
		st.Incidents = len(s.OpenIncidents())
		st.Policies = policyProblems(s)
		st.PowerDowns = vw.PowerDowns(s)
		st.Level, st.Upgrade = s.Level, consensus.UpgradeStatus(s)
		for _, vm := range s.VMs {
			if vm.Desired != ledger.DesiredRunning || s.OptedOut(vm.ID) || vm.Passenger {
				continue
			}
			st.VMs++
			if vm.Phase == ledger.PhaseOwned && vw.InfoOf(vm).State == haven.VMRunning {
				st.VMsUp++
			}
		}
	})
	st.Certificates = vw.endingCertificates(time.Now())
	if found := vw.d.Planner.CapacityCache.Latest(vw.d.Master.CurrentTerm()); found != nil {
		st.Capacity = &client.CapacityBrief{Survives: found.View.Survives, Sentence: found.View.Sentence + vw.d.Planner.LastVote()}
	}
	if h, ok := vw.d.SelfCheck.SelfHold(); ok {
		st.Holds = append([]haven.Hold{h}, st.Holds...)
	}
	ready := vw.d.Planner.Readiness()
	st.Readiness = &ready
	st.Sentence, st.Healthy = statusSummary(st)
	st.Local = vw.d.SelfCheck.ViewSelf()
	if own := vw.d.SelfCheck.SelfSummary(st.Local); own != "" {
		st.Sentence, st.Healthy = own, false
	}
	vw.addActionsRequired(&st)
	return st
}

// HeldViews converts holds for display. VMs held for the same reason share one entry.
func HeldViews(all []recovery.Held, now time.Time) []client.Held {
	var out []client.Held
	vms := map[string]int{}
	for _, h := range all {
		age := client.Millis(0)
		if !h.Hold.Since.IsZero() {
			age = client.MillisOf(max(0, now.Sub(h.Hold.Since)))
		}
		if i, seen := vms[h.Hold.Reason]; seen && h.Of == recovery.HeldVM {
			v := &out[i]
			v.Count++
			v.Age = max(v.Age, age)
			if len(v.VMs) < 5 {
				v.VMs = append(v.VMs, h.Name)
			}
			continue
		}
		v := client.Held{Of: h.Of, Host: h.Host, Hold: h.Hold, Age: age, Release: recovery.Releases(h.Hold.Reason)}
		switch h.Of {
		case recovery.HeldVM:
			vms[h.Hold.Reason] = len(out)
			v.VMs, v.Count, v.Host = []string{h.Name}, 1, ""
		case recovery.HeldIncident:
			v.Incident = haven.IncidentID(h.ID)
		}
		out = append(out, v)
	}
	return out
}

// HeldHosts returns the hosts that get no VMs because they are in maintenance or flapping.
func (vw *Views) HeldHosts(s *ledger.State, j *detect.Result) (out []client.Held) {
	now := time.Now()
	held := func(host haven.HostID, hold haven.Hold) {
		out = append(out, client.Held{
			Of: "host", Host: host, Hold: hold, Age: client.MillisOf(max(0, now.Sub(hold.Since))), Release: recovery.Releases(hold.Reason),
		})
	}
	for _, id := range s.HostIDs() {
		if m := s.Hosts[id].Maintenance; m != nil {
			held(id, haven.Hold{Reason: haven.HoldMaintenance, Detail: "by " + m.By + " " + m.Reason, Since: m.At})
		}
		if h, ok := j.Host(id); ok && h.Flapping && h.Quarantine.Held() {
			held(id, vw.d.Detector.HoldOf(h.Quarantine))
		}
	}
	return out
}

// addRestrictions adds the ledger's restrictions on a host to its view.
func (vw *Views) addRestrictions(v *client.Host, s *ledger.State, h *ledger.Host) {
	v.Maintenance = vw.maintenanceView(s, h)
	if f := h.Fenced; f != nil {
		v.Fenced = &client.Fenced{Incident: f.Incident, Proof: f.Proof, At: f.At}
		v.Quarantine = fmt.Sprintf("it was fenced in incident %s; it is given no VMs until 'haven fence release %s'", f.Incident, h.ID)
	}
	v.UUID, v.WrongDevice = h.UUID, h.Power.Blocked()
	if in := s.Incidents[h.Incident]; in != nil && v.Hold.Reason == "" {
		v.Hold = recovery.IncidentHold(in)
	}
}

// viewHost returns the view of one configured host.
func (vw *Views) viewHost(id haven.HostID) (any, error) {
	all := vw.viewHosts()
	i := slices.IndexFunc(all, func(h client.Host) bool { return h.Host == id })
	if i < 0 {
		return nil, fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	}
	return all[i], nil
}

// viewDecisions returns the recent changes of a host's verdict, newest first.
func (vw *Views) viewDecisions(id haven.HostID) (any, error) {
	if _, ok := vw.d.Config.Host(id); !ok {
		return nil, fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	}
	out := []client.Decision{}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, d := range slices.Backward(s.Decisions) {
			if d.Host == id {
				out = append(out, client.Decision{
					At: d.At, Term: d.Term, By: d.By, Host: d.Host, Boot: d.Boot, From: d.From, To: d.To, Why: d.Why, Evidence: d.Evidence, LeftOut: d.LeftOut,
				})
			}
		}
	})
	return out, nil
}

// statusSummary returns one sentence about the cluster's worst problem, and whether the cluster is
// healthy.
func statusSummary(st client.Status) (string, bool) {
	switch {
	case st.Stale && st.Readiness != nil && st.Readiness.State == client.ReadinessNotReady:
		return st.Readiness.Summary + " What follows may be old.", false
	case st.Stale:
		return "The master cannot be reached from here; what follows may be old.", false
	case !st.Armed && st.DisarmPending != "":
		return fmt.Sprintf("Recovery is disarmed by %s; pending: %s.", st.DisarmedBy, st.DisarmPending), false
	case !st.Armed:
		return fmt.Sprintf("Recovery is disarmed by %s: nothing will be fenced or started.", st.DisarmedBy), false
	case len(st.Holds) > 0:
		return fmt.Sprintf("Nothing will be fenced now: %s.", st.Holds[0].Detail), false
	case st.VMsUp < st.VMs:
		return fmt.Sprintf("%d of %d protected VMs run; %d of %d hosts are healthy.", st.VMsUp, st.VMs, st.HostsUp, st.Hosts), false
	case st.HostsUp < st.Hosts:
		return fmt.Sprintf("All %d protected VMs run; %d of %d hosts are healthy.", st.VMs, st.HostsUp, st.Hosts), false
	case st.Readiness != nil && st.Readiness.State != client.ReadinessReady:
		return st.Readiness.Summary, false
	}
	return fmt.Sprintf("All %d hosts are healthy and all %d protected VMs run.", st.Hosts, st.VMs), true
}

// InfoOf returns a VM's state from its owner's latest report, or unknown if that report is stale.
func (vw *Views) InfoOf(vm *ledger.VM) haven.VMInfo {
	unknown := haven.VMInfo{State: haven.VMUnknown}
	rep := vw.d.Evidence.ReportOf(vm.Owner)
	if rep == nil || rep.Boot != vm.OwnerBoot || time.Since(rep.At) > vw.d.Hosts.ConnectedFor() {
		return unknown
	}
	if info, ok := rep.LastInventory.Find(vm.ID); ok {
		return info
	}
	if rep.LastInventory.Complete {
		return haven.VMInfo{State: haven.VMShutOff}
	}
	return unknown
}

func (vw *Views) viewHosts() []client.Host {
	out := []client.Host{}
	now := time.Now()
	j := vw.d.Detector.Latest()
	snaps := vw.d.Heartbeats.Snapshots()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		actions := vw.ActionsRequired(s)
		owned := map[haven.HostID]int{}
		for _, vm := range s.VMs {
			if vm.Phase != ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning && !vm.Passenger {
				owned[vm.Owner]++
			}
		}
		for _, id := range vw.d.Hosts.All() {
			conf, _ := vw.d.Config.Host(id)
			distrust := ""
			v := client.Host{Host: id, Role: conf.Role, Zone: conf.Zone, Address: conf.Address.String(), Verdict: haven.VerdictUnknown, VMs: owned[id]}
			if jh, ok := j.Host(id); ok {
				v.Verdict, v.VerdictAge, v.Explanation = jh.Verdict, client.MillisOf(vw.d.Clock.At(now)-jh.Since), jh.Why
				v.Missing, v.Hold, v.Evidence, v.Left = jh.Missing, vw.d.Detector.HoldOf(jh.Hold), jh.Evidence, jh.Left
				if jh.Flapping {
					v.Quarantine = cmp.Or(jh.Quarantine.Detail, haven.HoldFlapping)
				}
			} else if j != nil {
				v.Explanation = "only hosts that vote judge it; ask one of them"
			}
			if h := s.Hosts[id]; h != nil {
				v.Registered, v.Boot, v.Incident, distrust = true, h.Boot, h.Incident, h.Power.Doubted()
				vw.addRestrictions(&v, s, h)
				v.Devices = vw.d.Power.ViewDevices(id, h.Power, now)
				v.PowerGUID = h.Power.GUID
				v.Watchdog = vw.hostWatchdog(j, h)
				if h.ProvedDead() {
					v.Proof = h.Proof
				} else if h.Over() {
					v.Explanation += "; it is proved off: no VM of another host waits for its word"
				}
				if rep := vw.d.Evidence.ReportOf(id); rep != nil {
					v.Connected = now.Sub(rep.At) <= vw.d.Hosts.ConnectedFor() && s.Knows(id, rep.Boot, rep.State)
					v.Load, v.Refuses, v.Networks, v.CertificateEnds = rep.Load, rep.Refuses, rep.Capabilities.Networks, rep.CertificateEnds
				}
			}
			v.ActionRequired = actionsAbout(actions, func(r client.ActionRequired) bool { return r.Host == id })
			vw.viewPaths(&v, vw.d.Consensus.Gossip.Member(id), snaps, distrust, now)
			out = append(out, v)
		}
	})
	return out
}

// viewPaths adds the state of each evidence path to a host's view.
func (vw *Views) viewPaths(v *client.Host, m cluster.Member, snaps []storagebeat.Snapshot, distrust string, now time.Time) {
	v.Network = client.PathView{State: string(m.State), Age: client.MillisOf(m.Age), Why: "by gossip"}
	if rep := vw.d.Evidence.ReportOf(v.Host); rep != nil {
		age := now.Sub(rep.At)
		v.Network = client.PathView{State: "alive", Age: client.MillisOf(age), Why: "it reports"}
		if age > vw.d.Config.Detection.SuspectAfter {
			v.Network.State, v.Network.Why = "silent", "its reports stopped"
		}
	}
	if v.Host == vw.d.Host {
		v.Network = client.PathView{State: "alive", Why: "it is the one that answers"}
	}
	v.Storage, v.Helper = client.PathView{State: "none"}, client.PathView{State: "none"}
	for _, snap := range snaps {
		hv := snap.Host(v.Host)
		v.Storage = betterPath(v.Storage, heartbeatPath(hv.Agent.Moving, hv.Agent.Age, hv.Agent.Why, snap.Store))
		v.Helper = betterPath(v.Helper, heartbeatPath(hv.Helper.Moving, hv.Helper.Age, hv.Helper.Why, snap.Store))
	}
	v.Power = client.PathView{State: "none", Why: "no fence device is configured"}
	if len(vw.d.Power.Levels[v.Host]) > 0 {
		var silentSince time.Time
		if jh, ok := vw.d.Detector.Latest().Host(v.Host); ok && jh.Suspected && v.Network.State != "alive" {
			silentSince = vw.d.Clock.TimeOf(jh.SuspectedSince)
		}
		v.Power = vw.d.Power.Readings.Path(v.Host, now, silentSince)
		for i := range v.Devices {
			if v.Power.State == string(haven.PowerUnknown) && v.Devices[i].Tested.Before(silentSince) {
				v.Devices[i].Power = haven.PowerUnknown
			}
		}
		vw.viewTrust(v, distrust, now)
	}
}

// viewTrust adds whether an "off" reading from the host's devices would count as proof.
func (vw *Views) viewTrust(v *client.Host, distrust string, now time.Time) {
	v.PowerTrusted = true
	for _, key := range vw.d.Power.DeviceKeys(v.Host) {
		if ok, why := vw.d.Power.Readings.Verifies(v.Host, key, distrust, now); !ok {
			v.PowerTrusted = false
			v.Power.Why += "; an off would be no proof now: " + why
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

func (vw *Views) viewVMs() []client.VM {
	out := []client.VM{}
	assessed := vw.d.Master.CurrentTerm().Assessed()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			if vm.Passenger {
				out = append(out, vw.trackedVMView(s, vm))
				continue
			}
			info := vw.InfoOf(vm)
			v := client.VM{
				VM: id, Name: vm.Name, Protected: true, Desired: string(vm.Desired), Phase: string(vm.Phase), Owner: vm.Owner,
				Priority: s.PolicyOf(vm).Priority, Obstacles: vm.Obstacles(), FirmwareSaved: vm.Firmware.At,
				Epoch: vm.Epoch, State: info.State, Reason: info.Reason, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Hold: vm.Hold, Incident: vm.Incident,
				Migration: vw.migrationView(vm), ToMove: vm.Move != nil,
			}
			assessed.Describe(&v)
			v.Treated = remediations(vm)
			if vm.Order != nil {
				v.Order = vm.Order.Status
				if vm.Order.Adapted && vm.Order.Epoch == vm.Epoch && vm.Runs() {
					v.Adapted = vm.Order.Detail
				}
			}
			if vm.Freed != nil && vm.Phase == ledger.PhaseFreed {
				v.Why = fmt.Sprintf("waits for a host: %s (%s)", vm.Freed.By, vm.Freed.Detail)
			}
			out = append(out, v)
		}
		out = append(out, vw.unprotected(s)...)
	})
	return out
}

// remediations returns a VM's remediation attempts, newest first.
func remediations(vm *ledger.VM) (all []client.Treatment) {
	for _, r := range slices.Backward(vm.Remedies) {
		t := client.Treatment{At: r.BegunAt, Host: r.Host, Do: string(r.Do), For: r.For, Result: "done", Detail: r.Detail}
		switch {
		case r.Failed:
			t.Result = "failed"
		case r.EndedAt.IsZero():
			t.Result = "under way"
		}
		all = append(all, t)
	}
	return all
}

// unprotected returns the VMs that hosts report and that are not in the ledger.
func (vw *Views) unprotected(s *ledger.State) []client.VM {
	var out []client.VM
	for _, host := range s.HostIDs() {
		rep := vw.d.Evidence.ReportOf(host)
		if rep == nil {
			continue
		}
		for _, info := range rep.LastInventory.VMs {
			if s.VMs[info.ID] != nil {
				continue
			}
			v := client.VM{VM: info.ID, Name: info.Name, Manager: info.Manager, Owner: host, State: info.State, Reason: info.Reason, MemoryMiB: info.MemoryMiB, VCPUs: info.VCPUs}
			v.NotProtected, v.Why = vw.whyUnprotected(s, info)
			if time.Since(rep.At) > vw.d.Hosts.ConnectedFor() {
				v.State, v.Reason = haven.VMUnknown, fmt.Sprintf("%s when %s last reported", info.State, host)
			}
			out = append(out, v)
		}
	}
	return out
}

func (vw *Views) viewIncidents() []client.Incident {
	out := []client.Incident{}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		actions := vw.ActionsRequired(s)
		for _, in := range s.Incidents {
			v := incidentView(s, in)
			addWaiting(&v, s, actions)
			v.Timeline, v.Recording = nil, vw.d.Detector.Recording(in.ID)
			out = append(out, v)
		}
	})
	slices.SortFunc(out, func(x, y client.Incident) int { return y.OpenedAt.Compare(x.OpenedAt) })
	return out
}

func (vw *Views) viewIncident(id haven.IncidentID) (v client.Incident, err error) {
	err = fmt.Errorf("incident %q: %w", id, haven.ErrNotFound)
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[id]; in != nil {
			v, err = incidentView(s, in), nil
			addWaiting(&v, s, vw.ActionsRequired(s))
			v.Recording = vw.d.Detector.Recording(id)
		}
	})
	return v, err
}

func incidentView(s *ledger.State, in *ledger.Incident) client.Incident {
	v := client.Incident{
		ID: in.ID, Host: in.Host, Boot: in.Boot, Step: in.Step, Verdict: in.Verdict, Hold: recovery.IncidentHold(in),
		SuspectedAt: in.SuspectedAt, OpenedAt: in.OpenedAt, ClosedAt: in.ClosedAt, Outcome: in.Outcome, Proof: in.Proof,
		Dropped: in.Dropped, Response: in.Response,
	}
	for _, f := range in.Attempts {
		v.Attempts = append(v.Attempts, client.FenceAttempt{
			N: f.N, Action: f.Action, By: f.By, BegunAt: f.BegunAt, EndedAt: f.EndedAt, Proved: f.Proved, Detail: f.Detail, NothingSent: f.NothingSent,
		})
	}
	for _, e := range in.Timeline {
		v.Timeline = append(v.Timeline, client.TimelineEntry{At: e.At, Term: e.Term, By: e.By, Step: e.Step, What: e.What, Evidence: e.Evidence})
	}
	for _, id := range in.VMs {
		vm := s.VMs[id]
		if vm == nil {
			continue
		}
		iv := client.IncidentVM{VM: id, Name: vm.Name, Phase: string(vm.Phase), Owner: vm.Owner, Epoch: vm.Epoch, Hold: vm.Hold}
		if o := vm.Order; o != nil && o.Incident == in.ID {
			iv.OrderedAt, iv.Status, iv.ReportedAt, iv.Explanation = o.CommittedAt, o.Status, o.ReportedAt, o.Detail
		}
		v.VMs = append(v.VMs, iv)
	}
	return v
}

func (vw *Views) viewTokens(bool) (any, error) {
	out := []client.Token{}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, name := range s.TokenNames() {
			out = append(out, viewToken(s.Tokens[name]))
		}
	})
	return out, nil
}

func viewToken(t *ledger.Token) client.Token {
	return client.Token{Name: t.Name, Role: t.Role, By: t.By, At: t.At, Until: t.Until}
}

// hostWatchdog returns the view of a host's armed watchdog, or nil. The countdown is shown only
// while the host is suspected.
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
	if known && counted && jh.Suspected && c.Boot == h.Boot {
		v.State, v.Why, v.Left = string(c.State), c.Why, client.MillisOf(c.Left)
	}
	return v
}

// EndingCertificate returns a warning if a host's certificate has expired or expires soon, and ""
// otherwise.
func EndingCertificate(host haven.HostID, end, now time.Time) string {
	left := end.Sub(now)
	day := end.UTC().Format(time.DateOnly)
	switch {
	case end.IsZero() || left > pki.EndsSoon:
		return ""
	case left <= 0:
		return fmt.Sprintf("the certificate of %s ended on %s: 'haven pki renew'", host, day)
	}
	return fmt.Sprintf("the certificate of %s ends on %s, in %d days: 'haven pki renew'", host, day, left/(24*time.Hour))
}

// endingCertificates returns the expiry warnings for all hosts, based on their reports.
func (vw *Views) endingCertificates(now time.Time) (all []string) {
	for _, id := range vw.d.Hosts.All() {
		end := time.Time{}
		if rep := vw.d.Evidence.ReportOf(id); rep != nil {
			end = rep.CertificateEnds
		} else if id == vw.d.Host {
			end = vw.d.Credentials.NotAfter()
		}
		if text := EndingCertificate(id, end, now); text != "" {
			all = append(all, text)
		}
	}
	return all
}

// PowerDowns returns how much of fencing.limit is used.
func (vw *Views) PowerDowns(s *ledger.State) client.PowerDowns {
	limit := fencing.Limit{Count: vw.d.Config.Fencing.Limit.Count, Window: vw.d.Config.Fencing.Limit.Window}
	var history []fencing.FenceRecord
	for _, f := range s.Fences {
		history = append(history, fencing.FenceRecord{Host: f.Host, Incident: f.Incident, At: f.At})
	}
	return client.PowerDowns{Used: limit.Allow(time.Now(), history, "", "").Used, Limit: limit.Count, Window: client.MillisOf(limit.Window)}
}

// trackedVMView returns the view of a tracked unprotected VM, including its migration.
func (vw *Views) trackedVMView(s *ledger.State, vm *ledger.VM) client.VM {
	info := vw.InfoOf(vm)
	v := client.VM{
		VM: vm.ID, Name: vm.Name, Owner: vm.Owner, State: info.State, Reason: info.Reason, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs,
		Obstacles: vm.Facts.Obstacles, Hold: vm.Hold, Migration: vw.migrationView(vm), ToMove: vm.Move != nil,
	}
	v.NotProtected, v.Why = vw.whyUnprotected(s, haven.VMInfo{ID: vm.ID, Name: vm.Name, State: info.State, Persistent: true, HasPolicy: vm.Facts.HasPolicy})
	return v
}

// migrationView returns the view of a VM's latest migration, or nil.
func (vw *Views) migrationView(vm *ledger.VM) *client.Migration {
	m := vm.Migration
	if m == nil {
		return nil
	}
	v := &client.Migration{
		From: m.From, To: m.To, Cause: string(m.Errand.Cause), By: m.Errand.By, BegunAt: m.BegunAt, EndedAt: m.EndedAt,
		Result: string(m.Result), Detail: m.Detail, Tries: m.Tries,
	}
	if m.Result == "" {
		v.Percent = vw.d.Actions.MigrationPercent(vm.ID, m.N)
	}
	return v
}

// maintenanceView returns the progress of a host's maintenance, or nil.
func (vw *Views) maintenanceView(s *ledger.State, h *ledger.Host) *client.Maintenance {
	m := h.Maintenance
	if m == nil {
		return nil
	}
	v := &client.Maintenance{By: m.By, At: m.At, Reason: m.Reason, Keeps: m.Keeps != "", VMs: string(m.VMs)}
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		here := vm.Owner == h.ID && vm.Phase == ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && vm.OwnerBoot == h.Boot && !h.ProvedDead()
		if here {
			v.Left = append(v.Left, client.LeftVM{VM: id, Name: vm.Name, Migration: vw.migrationView(vm)})
		}
	}
	rep := vw.d.Evidence.ReportOf(h.ID)
	if rep == nil {
		return v
	}
	if time.Since(rep.At) > vw.d.Hosts.ConnectedFor() {
		// Its last report is no longer current, unless the host went off.
		v.Empty = len(v.Left) == 0 && (h.Over() || rep.Leaving == haven.LeaveShutdown)
		return v
	}
	for _, info := range rep.LastInventory.VMs {
		if s.VMs[info.ID] == nil && info.State.Present() {
			v.Left = append(v.Left, vw.UntrackedVM(s, m, info))
		}
	}
	// The host's inventory must be empty too: it may run a VM that the ledger places elsewhere.
	v.Empty = len(v.Left) == 0 && rep.LastInventory.Complete && !slices.ContainsFunc(rep.LastInventory.VMs, func(i haven.VMInfo) bool { return i.State.Present() })
	return v
}

// findVM finds a VM by its UUID or its name, protected or not.
func (vw *Views) findVM(name string) (client.VM, error) {
	var found []client.VM
	id, notID := haven.ParseVMID(name)
	for _, v := range vw.viewVMs() {
		if v.VM != id && v.Name != name {
			continue
		}
		// A VM may be defined on several hosts. Prefer the one where it runs.
		if i := slices.IndexFunc(found, func(o client.VM) bool { return o.VM == v.VM }); i < 0 {
			found = append(found, v)
		} else if !found[i].Protected && v.State.Present() {
			found[i] = v
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var ids []string
		for _, v := range found {
			ids = append(ids, string(v.VM))
		}
		return client.VM{}, api.Refused("%d VMs have the name %s; say which by its UUID: %s", len(found), name, strings.Join(ids, ", "))
	}
	said := false
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { said = notID == nil && s.Wishes[id] != nil })
	if !said {
		return client.VM{}, fmt.Errorf("VM %q: %w: no host that reports has it", name, haven.ErrNotFound)
	}
	return client.VM{VM: id, State: haven.VMUnknown, Why: "no host that reports has it"}, nil
}

func (vw *Views) viewVM(name string) (any, error) {
	vm, err := vw.findVM(name)
	if err != nil {
		return nil, err
	}
	out := client.VMDetail{VM: vm}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		known := s.VMs[vm.VM]
		if known == nil || known.Passenger {
			known = &ledger.VM{ID: vm.VM}
		}
		out.Policy, out.Needs = s.ExplainPolicy(known), known.Facts.Needs
		if w := s.Wishes[vm.VM]; w != nil {
			out.Wish = &client.VMWish{Protect: w.Protect, Policy: w.Policy, By: w.By, At: w.At}
		}
		for _, p := range recovery.PolicyProblems(s) {
			if p.VM == vm.VM {
				out.Problems = append(out.Problems, p.Why)
			}
		}
	})
	return out, nil
}

// policyProblems returns as many policy problems as fit in a status.
func policyProblems(s *ledger.State) (all []string) {
	const room = 20
	for i, p := range recovery.PolicyProblems(s) {
		if i == room {
			break
		}
		all = append(all, p.Name+": "+p.Why)
	}
	return all
}

// whyUnprotected returns the reason code and explanation for a reported VM that is not protected.
func (vw *Views) whyUnprotected(s *ledger.State, info haven.VMInfo) (reason, why string) {
	r := recovery.WhyUnprotected(s, vw.d.Config.Restart.Protect == "all", info)
	switch r {
	case recovery.UnprotectedManaged:
		why = "it belongs to " + info.Manager.Title() + ", and Haven leaves it alone"
	case recovery.UnprotectedTransient:
		why = fmt.Sprintf("it is transient; to protect it all the same, run 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedOperator:
		w := s.Wishes[info.ID]
		why = fmt.Sprintf("%s said so; 'haven vm protect %s' protects it again", w.By, info.Name)
	case recovery.UnprotectedNobody:
		why = fmt.Sprintf("restart.protect is opt-in, and nobody chose it: 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedStopped:
		why = "it does not run"
	case recovery.UnprotectedUnread:
		why = "its definition is not in the ledger yet"
		if trouble := vw.d.Actions.ProtectErrors.Of(info.ID); trouble != "" {
			why += ": " + trouble
		}
	}
	return string(r), why
}
