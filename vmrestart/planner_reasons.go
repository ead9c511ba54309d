package vmrestart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// maxReasons is the number of hosts that an explanation names.
	maxReasons = 8
	// reasonLength is how much of one reason is shown, in bytes.
	reasonLength = 200
	// fixLength is the same for an entry of PlanVM.Lacks, which ends with advice on how to fix it.
	fixLength = 600
)

// clip shortens a reason.
func clip(s string) string { return plain.Abbreviate(s, reasonLength) }

// shortReason returns the reason for one host in a list of hosts. A missing requirement that several
// hosts share is spelled out only once.
func (p *planner) shortReason(v, h, obstacle int) string {
	why, vm := p.reason(v, h, obstacle), &p.vms[v]
	if why != vm.Lacks[p.hosts[h].ID] {
		return clip(why)
	}
	for g := range h {
		if p.explains(v, g) && p.obstacle(v, g) == obstacle && p.reason(v, g, obstacle) == why {
			return "same as " + string(p.hosts[g].ID)
		}
	}
	return plain.Abbreviate(why, fixLength)
}

// explains reports whether the reasons why a VM got no host include that of host h.
func (p *planner) explains(v, h int) bool {
	return p.vms[v].Explain == nil || slices.Contains(p.vms[v].Explain, p.hosts[h].ID)
}

// unplaced returns the placement of a VM that got no host, with the reasons.
func (p *planner) unplaced(v int) Placement {
	if p.omitReasons {
		return Placement{}
	}
	worst, more := noObstacle, 0
	var why []string
	var others [startLimitReached + 1]int
	for h := range p.hosts {
		o := p.obstacle(v, h)
		worst = max(worst, o)
		switch {
		case !p.explains(v, h):
		case len(why) == maxReasons:
			others[o]++
			more++
		default:
			why = append(why, string(p.hosts[h].ID)+": "+p.shortReason(v, h, o))
		}
	}
	a := Placement{VM: p.vms[v].ID, Why: cmp.Or(strings.Join(why, "; "), "no host is available")}
	if more > 0 {
		a.Why += "; and " + plain.Count(more, "more host")
		sep := ": "
		for o, name := range [...]string{hostRefusesVMs: "refuse", requirementUnmet: "lack something", strictRuleForbids: "against a strict rule", notEnoughRoom: "without room", startLimitReached: "busy with starts"} {
			if others[o] > 0 {
				a.Why += fmt.Sprintf("%s%d %s", sep, others[o], name)
				sep = ", "
			}
		}
	}
	switch worst {
	case startLimitReached:
	case notEnoughRoom:
		a.Hold = haven.HoldCapacity
	default:
		a.Hold = haven.HoldNoHost
	}
	return a
}

// reason describes an obstacle.
func (p *planner) reason(v, h, obstacle int) string {
	host := &p.hosts[h]
	switch obstacle {
	case hostRefusesVMs:
		return host.Refuses
	case requirementUnmet:
		return unmetRequirement(&p.vms[v], host)
	case strictRuleForbids:
		group := p.groups[p.violatedStrictGroup(v, h)]
		if group.Apart {
			return "runs another VM of anti-affinity group " + group.Name
		}
		return "does not run the other VMs of affinity group " + group.Name
	case notEnoughRoom:
		if n := len(host.Returning); n > 0 && host.FreeMiB < p.memoryMiB[v] {
			return fmt.Sprintf("%d MiB free beside %s waiting to start there again, %d needed", host.FreeMiB, plain.Count(n, "VM"), p.memoryMiB[v])
		}
		if host.FreeMiB < p.memoryMiB[v] {
			return fmt.Sprintf("%d MiB free, %d needed", host.FreeMiB, p.memoryMiB[v])
		}
		if free := p.freeFor(v, h); free < p.memoryMiB[v] {
			return fmt.Sprintf("%d MiB free beside its huge pages, %d needed", free, p.memoryMiB[v])
		}
		return fmt.Sprintf("%s on %s, %d more needed, limit %g per CPU", plain.Count(host.VCPUs, "vCPU"), plain.Count(host.CPUs, "CPU"), p.vms[v].VCPUs, p.limits.VCPURatio)
	}
	return plain.Count(host.Starting, "start") + " in progress"
}
