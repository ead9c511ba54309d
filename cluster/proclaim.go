package cluster

import (
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/haven-ha/haven"
)

// proclamation is a new master's direct word that it leads. Gossip takes seconds to tell a
// thousand hosts, and the master suspects each one that has not reported after one.
type proclamation struct {
	master haven.HostID
	term   haven.Term
}

const (
	proclamationKind = 'M'
	// proclaimedFor is how long one counts; by then gossip tells the same, or better.
	proclaimedFor = 30 * time.Second
)

func (p proclamation) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{proclamationKind, metaVersion}, p.term.Generation)
	return append(binary.BigEndian.AppendUint64(b, p.term.Term), p.master...)
}

func decodeProclamation(b []byte) (p proclamation, err error) {
	if len(b) < 18 || b[0] != proclamationKind || b[1] != metaVersion {
		return p, errors.New("not a master announcement")
	}
	p.term = haven.Term{Generation: binary.BigEndian.Uint64(b[2:]), Term: binary.BigEndian.Uint64(b[10:])}
	p.master, err = haven.ParseHostID(string(b[18:]))
	return p, err
}

// Proclaim tells the configured hosts without a vote, with one packet each, that this host leads
// in a term. It is a hint for [Cluster.Master], and waits for no answer.
func (c *Cluster) Proclaim(term haven.Term) {
	msg := proclamation{c.cfg.Host, term}.encode()
	for id, addr := range c.peers() { // After a cold start gossip does not know all yet.
		if m := c.Member(id); !m.Self && !m.Meta.Voter {
			// Who does not get it hears by gossip.
			_ = c.list.SendBestEffort(&memberlist.Node{Name: string(id), Addr: net.IP(addr.Addr().AsSlice()), Port: addr.Port()}, msg)
		}
	}
}

// proclaim takes a configured host's word that it leads. One that comes late or twice says nothing.
func (t *table) proclaim(now time.Time, p proclamation) []Event {
	if _, configured := t.peers[p.master]; !configured || !t.proclaimed.term.Older(p.term) {
		return nil
	}
	t.proclaimed, t.proclaimedAt = p, now
	return t.tell(now, EventUpdated, p.master, "it announced that it is the master")
}
