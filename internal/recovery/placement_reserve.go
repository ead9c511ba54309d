package recovery

import (
	"cmp"

	"github.com/haven-ha/haven"
)

// A host's own programs, such as Ceph's OSDs, can use far more memory than restart.memory_reserve_mib. The planner
// then prefers other hosts, and the status warns. The measurement never keeps a VM down (P12).

// An excess is reported only above both limits, because most hosts use somewhat more than the default reserve.
const (
	toleratedExcessMiB     = 2048
	toleratedExcessPercent = 5
)

// withheldMiB returns the memory of a host that the settings keep from its VMs.
func withheldMiB(load haven.HostLoad, cfg *Config) uint64 {
	percent := min(100, cmp.Or(cfg.MemoryPercent, 100))
	return cfg.ReserveMiB + load.MemoryMiB*(100-percent)/100
}

// hostExcessMiB returns the value of vmrestart.PlanHost.HostExcessMiB. It is 0 without a measurement.
func hostExcessMiB(view HostView, cfg *Config) uint64 {
	if view.Usage == nil {
		return 0
	}
	excess := view.Usage.HostMiB - min(view.Usage.HostMiB, withheldMiB(view.Load, cfg))
	return excess * max(100, cfg.MemoryPercent) / 100 // Overcommitting stretches only the memory that VMs can get.
}

// SmallReserve describes a host that needs much more memory for itself than is reserved for it.
type SmallReserve struct {
	UsedMiB, ReserveMiB uint64
}

// SmallReserve reports whether a host has needed much more than its reserve for the whole of usage.Span.
func (p *Predictor) SmallReserve(host haven.HostID) (_ SmallReserve, found bool) {
	view := p.m.in.Hosts[host]
	if !view.Connected || view.Usage == nil {
		return SmallReserve{}, false
	}
	used := view.Usage.LastingHostMiB
	tolerated := max(toleratedExcessMiB, view.Load.MemoryMiB*toleratedExcessPercent/100)
	return SmallReserve{UsedMiB: used, ReserveMiB: p.m.cfg.ReserveMiB}, used > withheldMiB(view.Load, &p.m.cfg)+tolerated
}
