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

// DescribeVMs completes the entries of vms that belong to the cloud manager. Each gets its name in the
// manager, and either whether it would be recovered or, if its host is dead, how its recovery went.
func (p *Manager) DescribeVMs(s *ledger.State, vms []client.VM) []client.VM {
	cfg := p.d.Config.Current()
	if cfg.Platform.Type == "" {
		return vms
	}
	listed := map[haven.VMID]ledger.ManagedGuest{}
	if survey := p.current(); survey != nil {
		for _, l := range survey.hosts {
			for _, g := range l.guests {
				listed[g.VM] = takeover.Plan(&cfg.Platform, g, "")
			}
		}
	}
	for i := range vms {
		if v := &vms[i]; v.Manager == cfg.Platform.Type && cfg.PlatformName(v.Owner) != "" {
			describe(v, listed)
		}
	}
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; h.Takeover() != nil && h.Takeover().Boot == h.Boot && h.HasProof() {
			vms = withTakeover(s, h, vms)
		}
	}
	return vms
}

func describe(v *client.VM, listed map[haven.VMID]ledger.ManagedGuest) {
	g, known := listed[v.VM]
	if !known {
		v.Why = v.Manager.Title() + " has not listed it"
		return
	}
	v.Name, v.Domain, v.Priority = g.Name, v.Name, g.Priority
	if v.Why = g.Detail; g.Result == ledger.GuestPending {
		v.RecoveredBy = v.Manager
	}
}

// withTakeover replaces the guests that dead host h last reported with the state of their recovery through
// the cloud manager. Guests that were recovered or deleted are left out.
func withTakeover(s *ledger.State, h *ledger.Host, vms []client.VM) []client.VM {
	t := h.Takeover()
	vms = slices.DeleteFunc(vms, func(v client.VM) bool { return v.Owner == h.ID && v.Manager == t.Manager })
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
	return vms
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
