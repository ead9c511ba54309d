package doctor

import (
	"cmp"

	"github.com/haven-ha/haven/internal/plain"
)

// checkFailover reports what VMs need and other hosts lack, as the master found it.
func checkFailover(b *reportBuilder, s *Collected) {
	checkReadiness(b, s)
	checkGuests(b, s)
	c := s.Cluster.Capacity
	if c == nil {
		return
	}
	for _, p := range c.Problems {
		vm := "VM " + cmp.Or(p.Name, string(p.VM))
		do := cmp.Or(p.Fix, "Provide it on these hosts, or remove it from the VM's definition.")
		switch {
		case p.Optional:
			b.note(Warn, p.Hosts, vm+" would start with something missing: "+p.Problem, "After a failover the guest does not have it.", do)
		case p.Stuck:
			b.note(Fail, p.Hosts, vm+" cannot fail over: "+p.Problem, "No other host can start it. If its host fails, it stays down.", do)
		default:
			b.note(Warn, p.Hosts, vm+" cannot start there: "+p.Problem, "Fewer hosts can take it over when its host fails.", do)
		}
	}
	if c.Unchecked > 0 {
		b.warn("", "the check of "+plain.Count(c.Unchecked, "VM")+" on the other hosts is not finished",
			"Whether they can fail over is not known yet.", "Run 'haven doctor' again in a minute. If this lasts, look for a host or storage that does not answer.")
	}
	if len(c.Problems) == 0 && c.Unchecked == 0 {
		b.ok("", "the master reports nothing that a VM would lack on another host")
	}
}
