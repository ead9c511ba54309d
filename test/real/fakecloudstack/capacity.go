package fakecloudstack

import (
	"slices"
	"strconv"
)

// The settings above which a cluster takes no VM.
const (
	MemoryThreshold = "cluster.memory.allocated.capacity.disablethreshold"
	CPUThreshold    = "cluster.cpu.allocated.capacity.disablethreshold"
)

// plan says how a host is chosen for a start.
type plan struct {
	ha, skipThresholds bool
	avoid              []*Host
}

// place chooses a host at random. If ha.tag is set, the HA worker uses only the hosts with that
// tag, and other starts only those without (FirstFitAllocator).
func (s *Server) place(p plan) *Host {
	tagged := p.ha && slices.ContainsFunc(s.hosts, func(h *Host) bool { return h.HATag })
	fit := slices.DeleteFunc(slices.Clone(s.hosts), func(h *Host) bool {
		return !h.usable() || h.HATag != tagged || len(s.vmsOn(h)) >= h.Slots || slices.Contains(p.avoid, h)
	})
	if len(fit) == 0 || !p.skipThresholds && s.crossesThreshold() {
		return nil
	}
	return fit[s.random.IntN(len(fit))]
}

// crossesThreshold follows FirstFitPlanner.removeClustersCrossingThreshold. The new VM counts, and
// so does every Enabled host, whatever its status (CapacityDaoImpl, ResourceManagerImpl.resourceStateTransitTo).
// The capacity that stopped VMs reserve is not modelled.
func (s *Server) crossesThreshold() bool {
	used, total := 1, 0
	for _, h := range s.hosts {
		if h.ResourceState == "Enabled" {
			used, total = used+len(s.vmsOn(h)), total+h.Slots
		}
	}
	return s.Settings["cluster.threshold.enabled"] == "true" && slices.ContainsFunc([]string{MemoryThreshold, CPUThreshold}, func(key string) bool {
		limit, _ := strconv.ParseFloat(s.Settings[key], 64)
		return float64(used)/float64(total) > limit
	})
}
