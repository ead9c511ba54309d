package platform

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/takeover"
	"github.com/haven-ha/haven/vmrestart"
)

// Listing is what the cloud manager has said about its guests, for one list of VMs.
type Listing struct {
	cfg    *config.Config
	listed map[haven.VMID]*vmrestart.Guest
}

// Listing returns the guests of the latest survey.
func (p *Manager) Listing() Listing {
	l := Listing{cfg: p.d.Config.Current()}
	survey := p.current()
	if l.cfg.Platform.Type == "" || survey == nil {
		return l
	}
	l.listed = map[haven.VMID]*vmrestart.Guest{}
	for _, host := range survey.hosts {
		for i := range host.guests {
			l.listed[host.guests[i].VM] = &host.guests[i]
		}
	}
	return l
}

// manages reports whether a VM of a manager, on a host, belongs to the configured cloud manager.
func (l Listing) manages(manager haven.Manager, host haven.HostID) bool {
	return manager != "" && manager == l.cfg.Platform.Type && l.cfg.PlatformName(host) != ""
}

// Names returns the Name and Domain that Describe gives the view of a host's VM.
func (l Listing) Names(host haven.HostID, info *haven.VMInfo) (name, domain string) {
	if g := l.listed[info.ID]; g != nil && l.manages(info.Manager, host) {
		return takeover.NameOf(g), info.Name
	}
	return info.Name, ""
}

// Describe completes the view of a reported VM, if that belongs to the cloud manager. It adds the VM's name in the
// manager, and whether it would be recovered.
func (l Listing) Describe(v *client.VM) {
	if !l.manages(v.Manager, v.Owner) {
		return
	}
	listed := l.listed[v.VM]
	if listed == nil {
		v.Why = v.Manager.Title() + " has not listed it"
		return
	}
	g := takeover.Plan(&l.cfg.Platform, *listed, "")
	v.Name, v.Domain = g.Name, v.Name
	v.Priority, v.Why = g.Priority, g.Detail
	if g.Result == ledger.GuestPending {
		v.RecoveredBy = v.Manager
	}
}

// TakenOver returns the guests of a dead host with the state of their recovery, and the cloud manager that recovers
// them. They replace all guests of that manager in the host's last report. Guests that were recovered or deleted are
// left out. For any other host, the manager is empty.
func (l Listing) TakenOver(s *ledger.State, h *ledger.Host) (vms []client.VM, manager haven.Manager) {
	t := h.Takeover()
	if l.cfg.Platform.Type == "" || t == nil || t.Boot != h.Boot || !h.HasProof() {
		return nil, ""
	}
	for _, g := range t.Guests {
		if g.Result == ledger.GuestRecovered || g.Result == ledger.GuestDeleted {
			continue
		}
		v := client.VM{
			VM: g.VM, Name: g.Name, Domain: g.Domain, Manager: t.Manager, NotProtected: "managed", Owner: h.ID, Priority: g.Priority,
			State: haven.VMShutOff, Reason: "host is dead", Phase: phaseOf(&g), Why: g.Detail, Incident: t.Incident,
		}
		if in := s.Incidents[t.Incident]; in != nil && g.Result == ledger.GuestPending {
			v.RecoveredBy, v.Hold = t.Manager, in.Hold
		}
		vms = append(vms, v)
	}
	return vms, t.Manager
}

func phaseOf(g *ledger.ManagedGuest) string {
	if g.Result == ledger.GuestPending && g.Call.InEffect() {
		return "recovering"
	}
	return cmp.Or(string(g.Result), "waiting")
}

// IncidentGuests returns the cloud manager's guests that an incident affected, with the result of each
// recovery. The ledger stores these only for a host's latest failure, so an older incident yields nil; its
// results are in its timeline.
func IncidentGuests(s *ledger.State, cfg *config.Config, in *ledger.Incident) (all []client.IncidentVM) {
	t := s.Hosts[in.Host].Takeover()
	if t == nil || t.Incident != in.ID {
		return nil
	}
	owners := map[string]haven.HostID{"": in.Host}
	for _, g := range t.Guests {
		if _, known := owners[g.To]; !known {
			owners[g.To] = cmp.Or(hostNamed(cfg, g.To), haven.HostID(g.To))
		}
		all = append(all, client.IncidentVM{
			VM: g.VM, Name: g.Name, Manager: t.Manager, Phase: phaseOf(&g), Owner: owners[g.To],
			OrderedAt: g.Call.At, ReportedAt: g.At, Explanation: cmp.Or(g.Detail, g.Call.Detail),
		})
	}
	return all
}

// Drill queries the cloud manager about a host and its guests, as a real recovery would. It returns the
// result of that query, and what would happen to each guest if the host failed. Both are nil for a host
// that is not one of the manager's.
func (p *Manager) Drill(ctx context.Context, host haven.HostID) (asked []client.DrillProbe, vms []client.DrillVM) {
	cfg := p.d.Config.Current()
	name, began := cfg.PlatformName(host), time.Now()
	if name == "" {
		return nil, nil
	}
	result := p.read(ctx, takeover.Read{Host: host, Name: name, OfHost: true, OfGuests: true})
	probe := client.DrillProbe{
		What: "platform", Of: cfg.Platform.Type.Title(), OK: result.Err == nil, Took: client.MillisOf(time.Since(began)),
		Answer: fmt.Sprintf("Lists %s on %s", plain.Count(len(result.Guests), "guest"), name),
	}
	if result.Err != nil {
		probe.Answer = result.Err.Error()
		if s := p.current(); s != nil {
			result.Guests = s.hosts[host].guests
		}
	}
	for _, g := range inRecoveryOrder(&cfg.Platform, result.Guests) {
		v := client.DrillVM{VM: g.VM, Name: g.Name}
		switch {
		case g.Result != ledger.GuestPending:
			v.Hold = string(g.Result) + ": " + g.Detail
		case result.Err != nil:
			v.Hold = haven.HoldPlatform + ": " + probe.Answer
		default:
			v.RecoveredBy = cfg.Platform.Type
		}
		vms = append(vms, v)
	}
	return []client.DrillProbe{probe}, vms
}

// inRecoveryOrder returns guests in the order of their recovery.
func inRecoveryOrder(cfg *config.Platform, guests []vmrestart.Guest) (all []ledger.ManagedGuest) {
	for _, g := range guests {
		all = append(all, takeover.Plan(cfg, g, haven.ProofPowerOff))
	}
	slices.SortStableFunc(all, func(a, b ledger.ManagedGuest) int { return takeover.Compare(&a, &b) })
	return all
}
