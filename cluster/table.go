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
	// maxUnknown limits the members that are not configured. Anyone with the key could invent any number.
	maxUnknown = 64
	// unknownTTL is how long an unknown member is kept after it has gone.
	unknownTTL = 10 * time.Minute
	// conflictEventInterval is the least time between two conflict events of one name.
	conflictEventInterval = time.Minute
)

// table holds the state of all members. It is a pure state machine that turns memberlist's callbacks into
// events. memberlist itself lists only live members, and forgets dead ones after 30 s.
type table struct {
	self    haven.HostID
	peers   map[haven.HostID]netip.AddrPort
	members map[haven.HostID]*entry
	// names caches the sorted keys of members; nil if outdated.
	names []haven.HostID
	// live has the trusted members, sorted, and votersOrMasterAware those of them that vote or know a master. Both
	// are updated incrementally: they are read several times a second, and at a cluster's start every host
	// hears of every other.
	live, votersOrMasterAware []haven.HostID
	// announced is the newest master announcement, received at announcedAt.
	announced   masterAnnouncement
	announcedAt time.Time
}

// entry is what is remembered of one member.
type entry struct {
	addr    netip.AddrPort
	state   State
	since   time.Time
	meta    Meta
	raw     []byte // the newest announcement, readable or not
	metaErr string
	// notice is the newest leave notice. It counts only while its session is that of meta.
	notice     leaveNotice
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
	case e.notice.session == e.meta.Session:
		return e.notice.reason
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

// forgetUnknown drops unknown members that have been gone for unknownTTL.
func (t *table) forgetUnknown(now time.Time) {
	for id, e := range t.members {
		if _, ok := t.peers[id]; !ok && e.state != StateAlive && now.Sub(e.since) > unknownTTL {
			delete(t.members, id)
			t.names = nil
		}
	}
}

// checkNewMember returns an error if a member with this name may not be added.
func (t *table) checkNewMember(now time.Time, name string) error {
	if name == "" || !isPlainText(name) {
		return fmt.Errorf("name is not 1 to %d printable ASCII bytes", maxMetaString)
	}
	if t.members[haven.HostID(name)] != nil {
		return nil
	}
	t.forgetUnknown(now)
	if len(t.members)-len(t.peers) >= maxUnknown {
		return fmt.Errorf("there are %d unknown members already", maxUnknown)
	}
	return nil
}

// onAlive handles a member that joined, came back or changed its metadata.
func (t *table) onAlive(now time.Time, name string, addr netip.AddrPort, raw []byte) []Event {
	id := haven.HostID(name)
	e := t.members[id]
	if e == nil {
		if t.checkNewMember(now, name) != nil {
			return nil
		}
		e = &entry{state: StateUnknown, since: now}
		t.members[id], t.names = e, nil
	}
	defer t.reindex(now, id)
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
			return nil // Its leave notice already caused this event.
		}
		if before.Session != e.meta.Session {
			detail = "the agent was restarted"
		}
		return t.event(now, EventUpdated, id, detail)
	}
	e.state, e.since = StateAlive, now
	// Drop any leave notice: a session that comes back has not left.
	e.notice = leaveNotice{}
	return t.event(now, EventJoined, id, "")
}

// onGone handles memberlist's report that a member has gone.
func (t *table) onGone(now time.Time, name string) []Event {
	e := t.members[haven.HostID(name)]
	if e == nil || e.state != StateAlive {
		return nil
	}
	e.state, e.since = StateDead, now
	if e.leave() != haven.LeaveNone {
		e.state = StateLeft
	}
	t.reindex(now, haven.HostID(name))
	defer t.forgetRemoved(haven.HostID(name))
	return t.goneEvent(now, haven.HostID(name))
}

// reindex updates the lists of live members after one changed.
func (t *table) reindex(now time.Time, id haven.HostID) {
	m := t.member(now, id)
	t.live = setListed(t.live, id, m.Trusted())
	t.votersOrMasterAware = setListed(t.votersOrMasterAware, id, m.Trusted() && (m.Meta.Voter || m.Meta.Master != ""))
}

// setListed adds id to a sorted list if in is true, and otherwise removes it.
func setListed(list []haven.HostID, id haven.HostID, in bool) []haven.HostID {
	switch i, was := slices.BinarySearch(list, id); {
	case in && !was:
		return slices.Insert(list, i, id)
	case was && !in:
		return slices.Delete(list, i, i+1)
	}
	return list
}

// master returns the newest master that another live member knows of, or that recently announced itself.
func (t *table) master(now time.Time) (master haven.HostID) {
	var term haven.Term
	if e := t.members[t.announced.master]; e != nil && e.state != StateDead && e.state != StateLeft && now.Sub(t.announcedAt) < announcementTTL {
		master, term = t.announced.master, t.announced.term
	}
	for _, id := range t.votersOrMasterAware {
		if m := &t.members[id].meta; id != t.self && m.Master != "" && (master == "" || term.Older(m.MasterTerm)) {
			master, term = m.Master, m.MasterTerm
		}
	}
	return master
}

// voters are the live members that say that they vote, sorted.
func (t *table) voters() []haven.HostID {
	return slices.DeleteFunc(slices.Clone(t.votersOrMasterAware), func(id haven.HostID) bool { return !t.members[id].meta.Voter })
}

func (t *table) goneEvent(now time.Time, id haven.HostID) []Event {
	kind := EventDied
	if t.members[id].state == StateLeft {
		kind = EventLeft
	}
	return t.event(now, kind, id, "")
}

// onLeaveNotice handles a member's leave notice. It may arrive before or after the leave itself, and is ignored
// if it is from an earlier session.
func (t *table) onLeaveNotice(now time.Time, n leaveNotice) []Event {
	id := haven.HostID(n.host)
	e := t.members[id]
	if e == nil || e.metaErr != "" || e.state == StateUnknown || n.session != e.meta.Session || e.leave() != haven.LeaveNone {
		return nil
	}
	e.notice = n
	if e.state == StateDead {
		e.state = StateLeft // It keeps the time at which it went.
		return t.goneEvent(now, id)
	}
	return t.event(now, EventUpdated, id, "it is about to leave")
}

// onNameConflict handles an agent that claims a member's name from another address. memberlist has
// already refused the claim.
func (t *table) onNameConflict(now time.Time, name string, addr netip.AddrPort, raw []byte) []Event {
	id := haven.HostID(name)
	e := t.members[id]
	if e == nil {
		return nil
	}
	e.conflicts++
	if e.conflicts > 1 && now.Sub(e.conflictAt) < conflictEventInterval {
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

// event returns the event about a member. For an unknown member, the kind is always EventStranger.
func (t *table) event(now time.Time, kind EventKind, id haven.HostID, detail string) []Event {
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
		Stranger: t.mismatch(id, e), Conflicts: e.conflicts,
		Meta: e.meta, MetaError: e.metaErr,
	}
}

func (t *table) mismatch(id haven.HostID, e *entry) Stranger {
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

// all returns all configured and unknown members, sorted by host.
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
		return nil, t.noPeerAlive()
	}
	for id := range t.peers {
		if id != t.self && !t.joined(id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out, t.noPeerAlive()
}

// noPeerAlive reports whether no other configured host is alive at its address.
func (t *table) noPeerAlive() bool {
	for id := range t.peers {
		if id != t.self && t.joined(id) {
			return false
		}
	}
	return true
}

// joined reports whether a configured host is alive at its address.
func (t *table) joined(id haven.HostID) bool {
	e := t.members[id]
	return e != nil && e.state == StateAlive && e.addr == t.peers[id]
}
