package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// maxStrangers bounds the members that are not configured. Whoever has the
	// key can invent any number of them.
	maxStrangers = 64
	// strangerMemory is how long a stranger that is gone is remembered.
	strangerMemory = 10 * time.Minute
	// conflictQuiet is the least time between two conflict events of one name.
	conflictQuiet = time.Minute
)

// table is what is known of all members: a pure machine that takes what
// memberlist tells and answers with what changed. memberlist itself shows only
// live members, and forgets dead ones after half a minute.
type table struct {
	self    haven.HostID
	peers   map[haven.HostID]netip.AddrPort
	members map[haven.HostID]*entry
	// names are those of members, sorted; nil when they have to be sorted anew.
	names []haven.HostID
	// live are the members that can be trusted, sorted, and council those of them that
	// vote or know a master. Both are kept up change by change: they are asked for several
	// times a second, and in a cluster that starts each host hears of every other one.
	live, council []haven.HostID
	// proclaimed is the newest that came, at proclaimedAt.
	proclaimed   proclamation
	proclaimedAt time.Time
}

// entry is what is remembered of one member.
type entry struct {
	addr    netip.AddrPort
	state   State
	since   time.Time
	meta    Meta
	raw     []byte // the newest announcement, readable or not
	metaErr string
	// said is the newest leave notice. It counts only while its session is
	// that of meta.
	said       notice
	conflicts  uint64
	conflictAt time.Time
	removed    bool // it was configured, and is no more
}

// leave is the reason that the present session gave for leaving.
func (e *entry) leave() haven.LeaveReason {
	switch {
	case e.metaErr != "":
		return haven.LeaveNone // The meta that can be read is an older one.
	case e.meta.Leave != haven.LeaveNone:
		return e.meta.Leave
	case e.said.session == e.meta.Session:
		return e.said.reason
	}
	return haven.LeaveNone
}

func newTable(now time.Time, self haven.HostID, peers map[haven.HostID]netip.AddrPort) *table {
	t := &table{self: self, peers: peers, members: make(map[haven.HostID]*entry)}
	for id := range peers {
		t.members[id] = &entry{state: StateUnknown, since: now}
	}
	return t
}

// forgetStrangers drops strangers that have been gone for long.
func (t *table) forgetStrangers(now time.Time) {
	for id, e := range t.members {
		if _, ok := t.peers[id]; !ok && e.state != StateAlive && now.Sub(e.since) > strangerMemory {
			delete(t.members, id)
			t.names = nil
		}
	}
}

// admits says whether an announcement of a member with this name is let in.
func (t *table) admits(now time.Time, name string) error {
	if name == "" || !plain(name) {
		return fmt.Errorf("name is not 1 to %d printable ASCII bytes", maxMetaString)
	}
	if t.members[haven.HostID(name)] != nil {
		return nil
	}
	t.forgetStrangers(now)
	if len(t.members)-len(t.peers) >= maxStrangers {
		return fmt.Errorf("there are %d unknown members already", maxStrangers)
	}
	return nil
}

// alive takes a member's announcement: it joined, came back, or told new meta.
func (t *table) alive(now time.Time, name string, addr netip.AddrPort, raw []byte) []Event {
	id := haven.HostID(name)
	e := t.members[id]
	if e == nil {
		if t.admits(now, name) != nil {
			return nil
		}
		e = &entry{state: StateUnknown, since: now}
		t.members[id], t.names = e, nil
	}
	defer t.file(now, id)
	before, was, left, unreadable := e.meta, e.state, e.leave(), e.metaErr
	e.addr = addr
	if !bytes.Equal(raw, e.raw) || e.raw == nil {
		e.raw = bytes.Clone(raw)
		m, err := decodeMeta(raw)
		e.metaErr = ""
		if err != nil {
			e.metaErr = err.Error()
		} else {
			e.meta = m
		}
	}
	if was == StateAlive {
		detail := ""
		if before.Leave = e.meta.Leave; before == e.meta && e.metaErr == unreadable && e.leave() == left {
			return nil // The notice told it before.
		}
		if before.Session != e.meta.Session {
			detail = "the agent was restarted"
		}
		return t.tell(now, EventUpdated, id, detail)
	}
	e.state, e.since = StateAlive, now
	// A notice of the session that ended says nothing about one that goes on:
	// the same session coming back did not leave, it was cut off or thought so.
	e.said = notice{}
	return t.tell(now, EventJoined, id, "")
}

// gone takes memberlist's word that a member is no longer there.
func (t *table) gone(now time.Time, name string) []Event {
	e := t.members[haven.HostID(name)]
	if e == nil || e.state != StateAlive {
		return nil
	}
	e.state, e.since = StateDead, now
	if e.leave() != haven.LeaveNone {
		e.state = StateLeft
	}
	t.file(now, haven.HostID(name))
	defer t.forgetRemoved(haven.HostID(name))
	return t.tellGone(now, haven.HostID(name))
}

// file brings the lists of live members up to date for one that changed.
func (t *table) file(now time.Time, id haven.HostID) {
	m := t.member(now, id)
	t.live = listed(t.live, id, m.Trusted())
	t.council = listed(t.council, id, m.Trusted() && (m.Meta.Voter || m.Meta.Master != ""))
}

// listed returns a sorted list with a host in it, or without.
func listed(list []haven.HostID, id haven.HostID, in bool) []haven.HostID {
	switch i, was := slices.BinarySearch(list, id); {
	case in && !was:
		return slices.Insert(list, i, id)
	case was && !in:
		return slices.Delete(list, i, i+1)
	}
	return list
}

// master is the newest one that another live member knows of, or that proclaimed itself lately.
func (t *table) master(now time.Time) (master haven.HostID) {
	var term haven.Term
	if e := t.members[t.proclaimed.master]; e != nil && e.state != StateDead && e.state != StateLeft && now.Sub(t.proclaimedAt) < proclaimedFor {
		master, term = t.proclaimed.master, t.proclaimed.term
	}
	for _, id := range t.council {
		if m := &t.members[id].meta; id != t.self && m.Master != "" && (master == "" || term.Older(m.MasterTerm)) {
			master, term = m.Master, m.MasterTerm
		}
	}
	return master
}

// voters are the live members that say that they vote, sorted.
func (t *table) voters() []haven.HostID {
	return slices.DeleteFunc(slices.Clone(t.council), func(id haven.HostID) bool { return !t.members[id].meta.Voter })
}

func (t *table) tellGone(now time.Time, id haven.HostID) []Event {
	kind := EventDied
	if t.members[id].state == StateLeft {
		kind = EventLeft
	}
	return t.tell(now, kind, id, "")
}

// notice takes a member's direct word that it is about to leave. It may come
// before or after the leave itself, or long after, when it says nothing.
func (t *table) notice(now time.Time, n notice) []Event {
	id := haven.HostID(n.host)
	e := t.members[id]
	if e == nil || e.metaErr != "" || e.state == StateUnknown || n.session != e.meta.Session || e.leave() != haven.LeaveNone {
		return nil
	}
	e.said = n
	if e.state == StateDead {
		e.state = StateLeft // Since it went is unchanged.
		return t.tellGone(now, id)
	}
	return t.tell(now, EventUpdated, id, "it is about to leave")
}

// conflict takes a refused claim to a member's name from another address.
func (t *table) conflict(now time.Time, name string, addr netip.AddrPort, raw []byte) []Event {
	id := haven.HostID(name)
	e := t.members[id]
	if e == nil {
		return nil
	}
	e.conflicts++
	if e.conflicts > 1 && now.Sub(e.conflictAt) < conflictQuiet {
		return nil
	}
	e.conflictAt = now
	who := "an agent with unreadable metadata"
	if m, err := decodeMeta(raw); err == nil {
		who = fmt.Sprintf("an agent with boot %s, session %x", m.Boot, m.Session)
	}
	detail := fmt.Sprintf("%s at %v claims the name of boot %s, session %x at %v", who, addr, e.meta.Boot, e.meta.Session, e.addr)
	return []Event{{Kind: EventConflict, Member: t.member(now, id), Detail: detail}}
}

// tell makes the event about a member; those about strangers are of one kind.
func (t *table) tell(now time.Time, kind EventKind, id haven.HostID, detail string) []Event {
	m := t.member(now, id)
	if m.Stranger != StrangerNone {
		if detail == "" {
			detail = string(kind)
		}
		kind = EventStranger
	}
	return []Event{{Kind: kind, Member: m, Detail: detail}}
}

func (t *table) member(now time.Time, id haven.HostID) Member {
	e := t.members[id]
	return Member{
		Host: id, Addr: e.addr, Self: id == t.self,
		State: e.state, Age: now.Sub(e.since), Leave: e.leave(),
		Stranger: t.stranger(id, e), Conflicts: e.conflicts,
		Meta: e.meta, MetaError: e.metaErr,
	}
}

func (t *table) stranger(id haven.HostID, e *entry) Stranger {
	want, ok := t.peers[id]
	switch {
	case !ok:
		return StrangerName
	case e.addr.IsValid() && e.addr != want:
		return StrangerAddress
	}
	return StrangerNone
}

// sorted returns the names of all members, for reading only.
func (t *table) sorted() []haven.HostID {
	if t.names == nil {
		t.names = slices.Sorted(maps.Keys(t.members))
	}
	return t.names
}

// all returns every member, by host: all configured ones, and strangers.
func (t *table) all(now time.Time) []Member {
	out := make([]Member, len(t.members))
	for i, id := range t.sorted() {
		out[i] = t.member(now, id)
	}
	return out
}

// missing returns the configured hosts, by host, that are not alive at their
// address, and whether no other configured host is alive at all.
func (t *table) missing() (out []haven.HostID, alone bool) {
	if len(t.live) == len(t.peers) {
		return nil, t.alone()
	}
	for id := range t.peers {
		if id != t.self && !t.atHome(id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out, t.alone()
}

// alone says whether no other configured host is alive at its address.
func (t *table) alone() bool {
	for id := range t.peers {
		if id != t.self && t.atHome(id) {
			return false
		}
	}
	return true
}

// atHome says whether a configured host is alive at its address.
func (t *table) atHome(id haven.HostID) bool {
	e := t.members[id]
	return e != nil && e.state == StateAlive && e.addr == t.peers[id]
}
