package election

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
)

// Status is the state of this server and, on the leader, what it knows of the
// others. Durations are -1 when not known.
type Status struct {
	Server        ServerID       `json:"server"`
	State         string         `json:"state"` // leader, follower, candidate, not-a-member, failed, shutdown
	Leader        Leadership     `json:"leader"`
	Term          uint64         `json:"term"`
	LastIndex     uint64         `json:"last_index"`
	CommitIndex   uint64         `json:"commit_index"`
	AppliedIndex  uint64         `json:"applied_index"`
	SnapshotIndex uint64         `json:"snapshot_index"`
	SnapshotTerm  uint64         `json:"snapshot_term"`
	Servers       []ServerStatus `json:"servers"`
	// Store is the vote of a store, which is not among the Servers.
	Store StoreStatus `json:"store,omitzero"`
	// LeaderContactMS is the time since a follower last heard from its leader.
	LeaderContactMS int64      `json:"leader_contact_ms"`
	Disk            DiskStatus `json:"disk"`
	// Promise is what this server promised about a bootstrap, if anything.
	Promise *Promise `json:"promise,omitempty"`
	Failure string   `json:"failure,omitempty"`
}

// ServerStatus is one server of the configuration. Contact, lag and LastIndex
// are known to the leader only.
type ServerStatus struct {
	Server
	Host      haven.HostID `json:"host"`
	Self      bool         `json:"self"`
	ContactMS int64        `json:"contact_ms"` // age of its last acknowledgement
	LastIndex uint64       `json:"last_index,omitempty"`
	// BehindMS is how long the server has lacked committed entries. A server that
	// answers heartbeats but stays behind has a hung disk.
	BehindMS int64 `json:"behind_ms"`
}

// DiskStatus is the state of this server's log.
type DiskStatus struct {
	Op        Op     `json:"op,omitempty"` // the operation that has been under way for longest
	RunningMS int64  `json:"running_ms"`
	Error     string `json:"error,omitempty"` // of the last write
}

// servers is the newest configuration, committed or not.
func (n *Node) servers() []Server {
	f := n.raft.GetConfiguration() // It does not block.
	if f.Error() != nil {
		return nil
	}
	return convertServers(f.Configuration())
}

// Votes reports whether this server votes in the newest configuration that it has.
func (n *Node) Votes() bool {
	return slices.ContainsFunc(n.raft.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return ServerID(s.ID) == n.id && s.Suffrage == raft.Voter
	})
}

// Voters are the hosts that vote in the newest configuration that this server has; none
// when it has no log.
func (n *Node) Voters() (hosts []haven.HostID) {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && !ServerID(s.ID).IsStore() {
			hosts = append(hosts, ServerID(s.ID).Host())
		}
	}
	return hosts
}

// LastEntry returns the term and index of the newest entry in this server's log. It does not block.
func (n *Node) LastEntry() (term, index uint64) {
	stats := n.raft.Stats()
	number := func(key string) uint64 {
		value, _ := strconv.ParseUint(stats[key], 10, 64) // Raft has formatted it.
		return value
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_term"), number("last_snapshot_index")
	}
	return number("last_log_term"), number("last_log_index")
}

func convertServers(conf raft.Configuration) []Server {
	servers := make([]Server, 0, len(conf.Servers))
	for _, s := range conf.Servers {
		out := Server{ID: ServerID(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter}
		if _, addr, ok := strings.Cut(out.Address, "@"); ok {
			out.Address = addr
		}
		servers = append(servers, out)
	}
	return servers
}

// Status describes this server. It does not block.
func (n *Node) Status() Status {
	now := time.Now()
	lead := n.Leader()
	op, age, diskErr := n.disk.oldest(now)
	s := Status{
		Server: n.id, Leader: lead, Term: n.raft.CurrentTerm(),
		LastIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(), AppliedIndex: n.raft.AppliedIndex(),
		LeaderContactMS: -1,
		Disk:            DiskStatus{Op: op, RunningMS: age.Milliseconds()},
	}
	if diskErr != nil {
		s.Disk.Error = diskErr.Error()
	}
	snapshot := n.localLog().snapshot
	s.SnapshotIndex, s.SnapshotTerm, s.Store = snapshot.Index, snapshot.Term, n.Store()
	if last := n.raft.LastContact(); !lead.Self && !last.IsZero() {
		s.LeaderContactMS = now.Sub(last).Milliseconds()
	}
	if p, ok := n.promises.Held(); ok {
		s.Promise = &p
	}
	member := false
	for _, srv := range n.servers() {
		if srv.ID.IsStore() {
			continue
		}
		member = member || srv.ID == n.id
		s.Servers = append(s.Servers, n.serverStatus(now, srv, lead))
	}
	s.State = n.stateName(member)
	if err := n.failure(); err != nil {
		s.State, s.Failure = "failed", err.Error()
	}
	return s
}

func (n *Node) serverStatus(now time.Time, srv Server, lead Leadership) ServerStatus {
	s := ServerStatus{Server: srv, Host: srv.ID.Host(), Self: srv.ID == n.id, ContactMS: -1, BehindMS: -1}
	if c, ok := n.contacts.get(srv.ID, lead.Term); ok && lead.Self {
		s.ContactMS, s.LastIndex = now.Sub(c.at).Milliseconds(), c.lastLog
		if !c.caughtUp.IsZero() {
			s.BehindMS = c.at.Sub(c.caughtUp).Milliseconds()
		}
	}
	return s
}

func (n *Node) stateName(member bool) string {
	switch n.raft.State() {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Shutdown:
		return "shutdown"
	case raft.Follower:
		if member {
			return "follower"
		}
	}
	return "not-a-member"
}

// TermBefore returns the newest term below the given one that has an entry in this server's log, or 0
// if the last few entries do not show it. It reads the log, so it blocks while the disk does.
func (n *Node) TermBefore(term uint64) uint64 {
	last := n.raft.LastIndex()
	for index := last; index > 0 && last-index < lookBack; index-- {
		var entry raft.Log
		if n.stores.log.GetLog(index, &entry) != nil {
			break
		}
		if entry.Term < term {
			return entry.Term
		}
	}
	return 0
}
