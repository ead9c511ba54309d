package detector

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// clusterView is the part of a Step's evaluation that is common to all hosts.
type clusterView struct {
	m            *Machine
	cfg          *Config
	in           *Input
	now          time.Duration
	trusted      bool
	trustedSince time.Duration
	observerHold Hold // set if this agent fails its self-check
	outage       Hold // set if shared storage is down for all readers
	grace        Hold // set during the start-up grace period
	writers      int  // hosts that are expected to write storage heartbeats
	// stores are those on which a reliable observer sees both its own heartbeat and another host's
	// advance. See usableStores.
	stores []string
}

// viewCluster finds the reliable observers, the usable stores and the cluster-wide holds.
func (m *Machine) viewCluster(in *Input) clusterView {
	v := clusterView{m: m, cfg: &m.cfg, in: in, now: m.now}
	for i := range in.Hosts {
		h := &in.Hosts[i]
		st := m.hosts[h.ID]
		if st == nil {
			st = &hostState{firstSeen: m.now}
			m.hosts[h.ID] = st
		}
		st.seenAt = m.steps
		st.writer = h.shouldWrite() && st.left == haven.LeaveNone
		if st.writer {
			v.writers++
		}
	}
	clear(m.reliable)
	m.stores = m.stores[:0]
	for i := range in.Observers {
		o := &in.Observers[i]
		if !v.recent(o.At) || !o.passes() {
			continue
		}
		m.reliable[o.Host] = o
		for k := range o.Stores {
			s := &o.Stores[k]
			if s.usableFor(true) && !slices.Contains(m.stores, s.Store) {
				m.stores = append(m.stores, s.Store)
			}
		}
	}
	v.stores = m.stores
	v.trackStores()
	v.outage, v.observerHold = v.selfCheck()
	v.trusted = !v.observerHold.Held()
	if v.trusted && !m.trusted {
		m.trustedSince = m.now
	}
	m.trusted, v.trustedSince = v.trusted, m.trustedSince
	v.grace = v.graceHold()
	return v
}

// recent reports whether an observation made at the given time is still valid.
func (v *clusterView) recent(at time.Duration) bool {
	return at <= v.now && v.now-at <= v.cfg.StaleAfter
}

// selfCheck applies the observer rule: an agent evaluates hosts only through paths that it or another
// reliable observer has verified. If no store works and several readers report theirs down, the storage
// has failed and not this agent. At most one of the two holds is set.
func (v *clusterView) selfCheck() (outage, observerHold Hold) {
	self := v.in.Self.Host
	var own *Observer
	for i := range v.in.Observers {
		if v.in.Observers[i].Host == self {
			own = &v.in.Observers[i]
		}
	}
	switch {
	case own == nil || !v.recent(own.At):
		return Hold{}, newHold(haven.HoldObserver, "this agent has no recent self-check",
			"it must be no older than "+plain.Duration(v.cfg.StaleAfter), "the self-check runs again")
	case own.Majority != haven.Yes:
		return Hold{}, v.noMajority(own.Majority)
	case own.LoopOK != haven.Yes:
		return Hold{}, newHold(haven.HoldObserver, "this agent is overloaded or was paused, so it may have missed heartbeats",
			"its loop must run on time", "it has run on time for a while")
	case v.cfg.Stores == 0:
		return Hold{}, Hold{}
	}
	newStoreWorks := false
	var dead, readers int
	for _, o := range v.m.reliable {
		newStoreWorks = newStoreWorks || o.NewStoreWorks
		if len(o.Stores) == 0 {
			continue
		}
		readers++
		allDead := true
		for k := range o.Stores {
			if o.Stores[k].usableFor(v.severalWriters(o.Host)) {
				return Hold{}, Hold{}
			}
			allDead = allDead && o.Stores[k].down()
		}
		if allDead {
			dead++
		}
	}
	if dead >= 2 || (dead >= 1 && len(own.Stores) == 0) {
		return storeHold(haven.HoldStorageOutage, fmt.Sprintf("shared storage is down: %d of %s cannot use any store", dead, plain.Count(readers, "host"))), Hold{}
	}
	if newStoreWorks {
		// A store stays new until the open incidents are closed, which needs
		// a trusted observer. Silence on that store still proves nothing.
		return Hold{}, Hold{}
	}
	return Hold{}, storeHold(haven.HoldObserver, "neither this agent nor another can read a store reliably")
}

// storeHold returns a hold that lasts until a store works.
func storeHold(reason, cause string) Hold {
	const release = "a store works again"
	return newHold(reason, cause, "one host must see its own heartbeat and another host's advance", release).
		withDetail(". Failover resumes when " + release)
}

// noMajority returns the hold for an agent that is not known to reach a majority.
func (v *clusterView) noMajority(majority haven.Tri) Hold {
	cause := "this agent does not reach a majority of the hosts"
	if majority == haven.Unknown {
		cause = "this agent may not reach a majority of the hosts"
	}
	hold := newHold(haven.HoldObserver, cause, "it needs more than half of the hosts that have no proof, or half with most of the voters", "it reaches them")
	if len(v.in.Hosts) <= 1 { // An agent that evaluates only itself cannot count the others.
		return hold
	}
	n := 0
	for i := range v.in.Hosts {
		if h := &v.in.Hosts[i]; h.Configured && !h.Proved {
			n++
		}
	}
	return hold.withDetail(fmt.Sprintf(" (it needs %d of %d, or half of them with most of the voters)", n/2+1, n))
}

// severalWriters reports whether at least two hosts besides reader should write heartbeats. If only one
// does, its silence does not suggest that the store has failed.
func (v *clusterView) severalWriters(reader haven.HostID) bool {
	n := v.writers
	if st := v.m.hosts[reader]; st != nil && st.writer {
		n--
	}
	return n > 1
}

// trackStores records since when each store has been continuously usable. After an outage, the writers
// need time to resume.
func (v *clusterView) trackStores() {
	usable := func(name string) bool {
		for _, o := range v.m.reliable {
			for k := range o.Stores {
				if s := &o.Stores[k]; s.Store == name && s.usableFor(v.severalWriters(o.Host)) {
					return true
				}
			}
		}
		return false
	}
	for name := range v.m.storeSince {
		if !usable(name) {
			delete(v.m.storeSince, name)
		}
	}
	for _, o := range v.m.reliable {
		for k := range o.Stores {
			s := &o.Stores[k]
			if _, dated := v.m.storeSince[s.Store]; !dated && s.usableFor(v.severalWriters(o.Host)) {
				v.m.storeSince[s.Store] = v.now
			}
		}
	}
}

// graceHold returns the hold of the start-up grace period while that lasts. A change of master does not
// start one, because the new master has been observing all along.
func (v *clusterView) graceHold() Hold {
	from := v.in.Self.Started
	if v.in.Self.ColdStart {
		from = max(from, v.in.Self.ColdStarted)
	}
	if left := from + v.cfg.StartupGrace - v.now; left > 0 && !v.in.Self.Running {
		return newHold(haven.HoldGrace, "the cluster started "+plain.Duration(v.now-from)+" ago",
			"no fencing for the first "+plain.Duration(v.cfg.StartupGrace), "that time is over").withDetail("; fencing begins in " + plain.Duration(left))
	}
	return Hold{}
}

// usableStores returns the stores on which a stopped heartbeat of subject is evidence, because another
// host has verified that the store works.
func (v *clusterView) usableStores(subject *Host, buf []string) []string {
	if v.writers > 2 {
		return v.stores // There is always a third writer.
	}
	for _, o := range v.m.reliable {
		for k := range o.Stores {
			if s := &o.Stores[k]; o.Host != subject.ID && s.usableFor(v.otherWriters(o.Host, subject)) && !slices.Contains(buf, s.Store) {
				buf = append(buf, s.Store)
			}
		}
	}
	slices.Sort(buf)
	return buf
}

// otherWriters reports whether any host besides reader and subject should write heartbeats.
func (v *clusterView) otherWriters(reader haven.HostID, subject *Host) bool {
	n := v.writers
	if st := v.m.hosts[subject.ID]; st.writer {
		n--
	}
	if st := v.m.hosts[reader]; st != nil && st.writer && reader != subject.ID {
		n--
	}
	return n > 0
}

// readsReliably reports whether reader is believed if it finds subject's heartbeat stopped on store.
func (v *clusterView) readsReliably(reader haven.HostID, store string, subject *Host) bool {
	o := v.m.reliable[reader]
	if o == nil || reader == subject.ID {
		return false
	}
	for k := range o.Stores {
		if o.Stores[k].Store == store {
			return o.Stores[k].usableFor(v.otherWriters(reader, subject))
		}
	}
	return false
}
