package cluster

import (
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/haven-ha/haven"
)

// masterAnnouncement is a new master's direct message to a host. Gossip would be too slow: it
// takes seconds to reach a thousand hosts, but the master suspects a host that has not reported
// within one second.
type masterAnnouncement struct {
	master haven.HostID
	term   haven.Term
}

const (
	announcementKind = 'M'
	// announcementTTL is how long an announcement is used. By then gossip has the same or newer information.
	announcementTTL = 30 * time.Second
)

func (p masterAnnouncement) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{announcementKind, metaVersion}, p.term.Generation)
	return append(binary.BigEndian.AppendUint64(b, p.term.Term), p.master...)
}

func decodeAnnouncement(b []byte) (p masterAnnouncement, err error) {
	if len(b) < 18 || b[0] != announcementKind || b[1] != metaVersion {
		return p, errors.New("not a master announcement")
	}
	p.term = haven.Term{Generation: binary.BigEndian.Uint64(b[2:]), Term: binary.BigEndian.Uint64(b[10:])}
	p.master, err = haven.ParseHostID(string(b[18:]))
	return p, err
}

// Proclaim announces to each configured non-voter, in one packet, that this host is the master in a term.
// It is a hint for [Cluster.Master], and waits for no answer.
func (c *Cluster) Proclaim(term haven.Term) {
	msg := masterAnnouncement{c.cfg.Host, term}.encode()
	for id, addr := range c.peers() { // After a cold start gossip does not know all yet.
		if m := c.Member(id); !m.Self && !m.Meta.Voter {
			// If it is lost, gossip follows.
			_ = c.list.SendBestEffort(&memberlist.Node{Name: string(id), Addr: net.IP(addr.Addr().AsSlice()), Port: addr.Port()}, msg)
		}
	}
}

// announceMaster records a configured host's announcement, unless that is outdated or a duplicate.
func (t *table) announceMaster(now time.Time, p masterAnnouncement) []Event {
	if _, configured := t.peers[p.master]; !configured || !t.announced.term.Older(p.term) {
		return nil
	}
	t.announced, t.announcedAt = p, now
	return t.event(now, EventUpdated, p.master, "it announced that it is the master")
}
