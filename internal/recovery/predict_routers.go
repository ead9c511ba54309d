package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// A store, fence device or voter may be reached through a router that is itself a VM. It then passes its tests,
// but is lost when that VM's host fails. This file adds such losses to predictions.

// Destination is a store, a host's fence device or, with only Host set, a voter.
type Destination struct {
	Store  string
	Host   haven.HostID
	Device string
}

func (d Destination) String() string {
	switch {
	case d.Store != "":
		return "store " + d.Store
	case d.Device != "":
		return fmt.Sprintf("fence device %s of %s", d.Device, d.Host)
	}
	return "voter " + string(d.Host)
}

// NextHops has the MAC addresses to which a voter sends its packets, one for each address of a destination.
// An entry without any means that the voter does not know that next hop.
type NextHops map[Destination][]string

// router is a VM that is a next hop. It may also be the destination itself.
type router struct {
	name    string
	host    haven.HostID
	leadsTo []Destination
}

func (p *Predictor) findRouters() {
	behind := map[string][]Destination{}
	for _, hops := range p.f.NextHops {
		for to, macs := range hops {
			for _, mac := range macs {
				behind[mac] = append(behind[mac], to)
			}
		}
	}
	if len(behind) == 0 {
		return
	}
	p.routers = map[string]router{}
	for _, id := range p.s.HostIDs() {
		if p.s.Hosts[id].ConfirmedOff() {
			continue
		}
		for _, vm := range p.m.in.Hosts[id].LastInventory().VMs {
			for mac := range strings.FieldsSeq(vm.MACs) {
				if len(behind[mac]) > 0 && vm.State.Present() {
					p.routers[mac] = router{vm.Name, id, behind[mac]}
				}
			}
		}
	}
}

// Routers names a host's VMs that are a next hop, and what lies behind them. It is empty if there are none.
func (p *Predictor) Routers(host haven.HostID) string {
	behind := map[string][]string{}
	for _, r := range p.routers {
		if r.host != host {
			continue
		}
		for _, to := range r.leadsTo {
			behind[r.name] = append(behind[r.name], to.String())
		}
	}
	var clauses []string
	for _, vm := range slices.Sorted(maps.Keys(behind)) {
		slices.SortFunc(behind[vm], natural.Compare)
		clauses = append(clauses, fmt.Sprintf("its VM %s is the next hop to %s", vm, SomeNames(slices.Compact(behind[vm]))))
	}
	return strings.Join(clauses, "; ")
}

// lostWithObstacle returns the obstacle for a destination that lostWith has found to be lost with a host.
func (f *failure) lostWithObstacle(host haven.HostID, reason string) Obstacle {
	if f.Routers(host) == "" {
		return f.serverObstacle(host, reason)
	}
	o := obstacle(host, reason, f.Routers(host))
	o.Fault = FaultRouter
	return o
}

// lostWith checks whether a failed host serves a destination, or all of a voter's next hops to it are VMs on failed
// hosts. If so, it returns one of those hosts. It returns "" if a route remains.
func (f *failure) lostWith(voter haven.HostID, to Destination) (host haven.HostID) {
	if server := f.failedServerOf(to.Store); server != "" {
		return server
	}
	for _, mac := range f.f.NextHops[voter][to] {
		host = f.routers[mac].host
		if host == "" || f.survives(host) {
			return ""
		}
	}
	return host
}

// cutOffBy is like lostWith, for all surviving voters that have a route to the destination. It returns "" if any
// of them keeps its route, because that voter can relay for the others.
func (f *failure) cutOffBy(to Destination) (host haven.HostID) {
	if server := f.failedServerOf(to.Store); server != "" {
		return server
	}
	for _, voter := range f.f.Voters {
		if !f.survives(voter) || len(f.f.NextHops[voter][to]) == 0 {
			continue
		}
		host = f.lostWith(voter, to)
		if host == "" {
			break
		}
	}
	return host
}

// nextHopUnknown reports whether no surviving voter knows its next hop to a destination, so that it may be a VM on a
// failed host.
func (f *failure) nextHopUnknown(to Destination) bool {
	missing := false
	for _, voter := range f.f.Voters {
		macs, listed := f.f.NextHops[voter][to]
		switch {
		case !f.survives(voter):
		case len(macs) > 0:
			return false
		case listed:
			missing = true
		}
	}
	return missing && slices.ContainsFunc(f.failed, func(id haven.HostID) bool { return f.ActiveVMs(id) > 0 })
}

// detectWithoutRouters adds the loss of the quorum or of all stores, if only a lost next hop or server causes it.
func (f *failure) detectWithoutRouters(left survivors) {
	if len(f.routers) == 0 && len(f.f.Served) == 0 {
		return
	}
	if host := f.quorumLostWith(); host != "" && len(f.unobserved) == 0 {
		f.unobserved = Obstacles{f.lostWithObstacle(host, haven.HoldNoQuorum)}
	}
	if host := f.storesLostWith(left); host != "" && len(f.noStore) == 0 {
		f.noStore = Obstacles{f.lostWithObstacle(host, haven.HoldStorageOutage)}
		f.unconfirmed = append(f.unconfirmed, f.noStore...)
	}
}

// quorumLostWith returns a failed host without whose VMs the surviving voters could elect no master, or "".
func (f *failure) quorumLostWith() (host haven.HostID) {
	after := Facts{Voters: f.f.Voters, VotingStore: f.f.VotingStore, Hosts: map[haven.HostID]HostFacts{}}
	for _, id := range f.f.Voters {
		if !f.survives(id) {
			continue
		}
		h := f.f.Hosts[id]
		for _, other := range f.f.Voters {
			lost := cmp.Or(f.lostWith(id, Destination{Host: other}), f.lostWith(other, Destination{Host: id}))
			if lost != "" && f.survives(other) {
				host, h.Unreachable = lost, append(slices.Clip(h.Unreachable), other)
			}
		}
		if lost := f.lostWith(id, Destination{Store: f.f.VotingStore}); lost != "" {
			host, h.StoreVoteError = lost, "its next hop is gone"
		}
		after.Hosts[id] = h
	}
	if after.NoQuorum("", f.failed...) == "" { // The present master needs a majority like any other.
		return ""
	}
	return host
}

// storesLostWith returns a failed host without whose VMs no store would work for the survivors, or "".
func (f *failure) storesLostWith(left survivors) (host haven.HostID) {
	left.working = maps.Clone(left.working)
	for store := range left.working {
		if lost := f.cutOffBy(Destination{Store: store.name}); lost != "" { // Assume that non-voters use the same routes.
			host, left.working[store] = max(host, lost), 0
			continue
		}
		for _, voter := range f.f.Voters {
			lost := f.lostWith(voter, Destination{Store: store.name})
			if lost != "" && f.survives(voter) && f.f.Hosts[voter].Stores[store.name] == haven.Yes {
				host = max(host, lost)
				left.working[store]--
			}
		}
	}
	if left.storeWorks() != haven.No {
		return ""
	}
	return host
}
