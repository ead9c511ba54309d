package sim

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// hasMajority reports whether a master reaches enough hosts to send a power-off. Most voters are
// enough for one that an operator forces: after a quorum recovery they may be a minority of the hosts.
func (k *checker) hasMajority(master haven.HostID, forced bool, now time.Duration) bool {
	recently := func(last map[haven.HostID]time.Duration) bool {
		at, ok := last[master]
		return ok && now-at <= authorityAge
	}
	return recently(k.quorate) || k.reachesMost(k.c.Host(master)) || forced && recently(k.backed)
}

// reachesMost reports whether a host currently reaches a majority of the running hosts.
func (k *checker) reachesMost(a *Host) bool {
	n := 0
	for _, b := range k.c.hosts {
		if k.c.net.Talks(a.Addr, b.Addr) {
			n++
		}
	}
	return n > len(k.boots)/2
}

// powerDown checks a power-off command at the moment when the BMC receives it.
func (k *checker) powerDown(e Event) {
	k.checkFencing(e, k.decider(e.By, func(m authority) bool {
		if _, leads := k.c.Host(m.host).leads(); !leads { // Its attempt may have ended with its term.
			return k.fencing[e.Host] != "" || k.isAsked(m, e.Host)
		}
		return k.c.Host(m.host).fencing(e.Host) || k.isAsked(m, e.Host)
	}))
}

// checkFencing checks a power-off or a storage cut for which by is responsible.
func (k *checker) checkFencing(e Event, by authority) {
	now := k.c.Now()
	e.By = by.host
	asked := k.isAsked(by, e.Host)
	forced := asked && k.asked[e.Host].force
	if !k.hasMajority(e.By, forced, now) {
		k.broken("P3", "%s sent a power-off to %s without having reached a majority", e.By, e.Host)
	}
	k.superseded(e.Host, by)
	if forced {
		return // P4 and P6 apply only to Haven's own decisions.
	}
	k.checkNotVisiblyAlive(e, now)
	if asked {
		return // An operator's unforced request must be refused only if the host is visibly alive.
	}
	k.configured(e)
	k.checkNotInPOST(e, now)
	k.checkNotEmptied(e, by)
	k.checkSafetyLimits(e, now)
}

// configured checks that Haven does not power off a host whose fencing action is none or blink (P4).
func (k *checker) configured(e Event) {
	if h, _ := k.c.Host(e.By).Config().Host(e.Host); h.Fencing.Action == haven.ActionNone || h.Fencing.Action == haven.ActionBlink {
		k.broken("P4", "%s sent a power-off to %s, whose action is %s", e.By, e.Host, h.Fencing.Action)
	}
}

// isAsked reports whether master m has an operator's power-off pending for target, and no automatic one.
func (k *checker) isAsked(m authority, target haven.HostID) bool {
	f, out := k.asked[target]
	return out && m.term == f.term && !k.c.Host(m.host).fencing(target)
}

// askedOn is an operator's open request to one agent to switch a host on.
type askedOn struct{ agent, host haven.HostID }

func (k *checker) operatorAsks(on askedOn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.askedOn = on
}

// powerUp checks that a power-on command was first recorded in the ledger (P7). The exception is an
// operator's direct request to an agent that is not the master.
func (k *checker) powerUp(e Event) {
	if _, leads := k.c.Host(e.By).leads(); !leads && k.askedOn == (askedOn{e.By, e.Host}) {
		return
	}
	if !k.ons[e.Host] {
		k.broken("P7", "%s switched %s on, and no ledger says so", e.By, e.Host)
	}
}

// authority is the host that is responsible for a power command, with the Raft term in which it is
// the master. The term is 0 if it is not the master.
type authority struct {
	host   haven.HostID
	term   uint64
	ledger *ledger.Store // its copy, or nil if its agent was not running
}

func (h *Host) authority() authority {
	a := authority{host: h.ID, ledger: h.ledgerCopy()}
	if term, leads := h.leads(); leads {
		a.term = term.Term
	}
	return a
}

// decider returns who is responsible for a command to a fence device. An agent may send one for a master that
// wants it; then that master's paths, term and ledger count. A command that no master wants stays with its sender.
func (k *checker) decider(sender haven.HostID, wants func(authority) bool) authority {
	by := k.c.Host(sender).authority()
	if by.term != 0 {
		return by
	}
	var newest haven.Term
	for _, h := range k.c.hosts {
		term, leads := h.leads()
		if leads && wants(h.authority()) && newest.Older(term) {
			by, newest = h.authority(), term
		}
	}
	if m, ok := k.justDeposed(sender); ok && by.term == 0 && wants(m) {
		return m
	}
	return by
}

// justDeposed returns another host that was the master a moment ago. A delegate cannot know that the
// master has died or stepped down while its permission was on the network.
func (k *checker) justDeposed(delegate haven.HostID) (authority, bool) {
	for _, h := range k.c.hosts {
		if r, led := k.led[h.ID]; led && h.ID != delegate && k.c.Now()-r.at <= permitAge && h.authority().term == 0 {
			return authority{h.ID, r.term, r.ledger}, true
		}
	}
	return authority{}, false
}

// superseded checks that a power-off comes from a master, and that no newer term has begun (P3).
func (k *checker) superseded(target haven.HostID, by authority) {
	if by.term == 0 {
		k.broken("P3", "%s sent a power-off to %s and is no master", by.host, target)
	} else if t := k.newer(by.term, k.c.Now()); t != 0 {
		k.broken("P3", "%s sent a power-off to %s in term %d; term %d has begun", by.host, target, by.term, t)
	}
}

// checkNotVisiblyAlive checks that the master could not have seen the target alive, either over the
// network or by its storage heartbeats (P4, P5).
func (k *checker) checkNotVisiblyAlive(e Event, now time.Duration) {
	if k.boots[e.Host] == "" {
		return // The host is not running, so the command is harmless.
	}
	if h := k.c.Host(e.Host); k.c.config.Response.Shutdown.Fence && k.shutDown[h.ID] == k.boots[h.ID] && !h.Up() && !h.helperUp() {
		return // The configured response to a shutdown that hangs, although the kernel may answer.
	}
	for _, o := range k.c.hosts {
		l, by := k.link(o.ID, e.Host), k.link(e.By, o.ID)
		if l.sees && now-l.alive >= seenFor && (o.ID == e.By || by.met && now-by.near <= sampleEvery) {
			k.broken("P4", "%s sent a power-off to %s, which %s could have seen live for %s by network", e.By, e.Host, o.ID, now-l.alive)
			return
		}
	}
	if since, ok := k.writingSince[e.Host]; ok && now-since >= seenFor && k.storeWorks(e.By) {
		k.broken("P4", "%s sent a power-off to %s, whose beats have landed for %s", e.By, e.Host, now-since)
	}
}

func (k *checker) storeWorks(id haven.HostID) bool {
	for _, s := range k.c.heartbeatStores() {
		if s.works(id) {
			return true
		}
	}
	return false
}

// checkSafetyLimits checks that no power-off is sent during an outage of all stores, beyond the power-off
// limit, or while most hosts are failing (P6).
func (k *checker) checkSafetyLimits(e Event, now time.Duration) {
	if k.storesDownSince >= 0 && now-k.storesDownSince > troubleFor {
		k.broken("P6", "%s sent a power-off to %s while no store has worked for anybody for %s", e.By, e.Host, now-k.storesDownSince)
	}
	// A cut and a power-off of one incident count once, also if the host has booted between them.
	in := k.fencing[e.Host]
	if !slices.ContainsFunc(k.downs, func(d powerDown) bool { return d.host == e.Host && (d.boot == e.Boot || in != "" && d.incident == in) }) {
		k.downs = append(k.downs, powerDown{host: e.Host, boot: e.Boot, at: now, incident: in})
	}
	recent := 0
	for _, d := range k.downs {
		if now-d.at < capWindow {
			recent++
		}
	}
	if recent > capCount {
		k.broken("P6", "%d power-downs in %s", recent, capWindow)
	}
	bad, all := 0, 0
	for _, h := range k.c.hosts {
		if h.Witness || h.spare.Load() {
			continue
		}
		all++
		if l := k.link(e.By, h.ID); l.met && now-l.near < time.Second {
			continue // A host that reaches the master counts as healthy, even if it reaches no other host.
		}
		if boot, ok := k.shutDown[h.ID]; ok && boot == k.joined[h.ID] {
			continue // It is off on purpose, and no later boot has registered.
		}
		if since, ok := k.failingSince[h.ID]; ok && now-since > troubleFor {
			bad++
		}
	}
	if bad > max(1, all/2) {
		k.broken("P6", "%s sent a power-off to %s while %d of %d hosts are in trouble", e.By, e.Host, bad, all)
	}
}
