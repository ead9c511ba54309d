package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate takes memberlist's callbacks. Most of them run under memberlist's node
// lock: they take c.mu for a moment, never wait, and never call memberlist.
type delegate struct{ c *Cluster }

var (
	_ memberlist.Delegate         = (*delegate)(nil)
	_ memberlist.EventDelegate    = (*delegate)(nil)
	_ memberlist.ConflictDelegate = (*delegate)(nil)
	_ memberlist.AliveDelegate    = (*delegate)(nil)
)

func nodeAddr(ip net.IP, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port)
}

// NotifyAlive refuses invalid members. They would be passed on to others or, if too long for a packet,
// stay queued forever.
func (d *delegate) NotifyAlive(n *memberlist.Node) error {
	err := d.admit(n)
	if err != nil {
		d.c.stats.drop(DropMember)
	}
	return err
}

func (d *delegate) admit(n *memberlist.Node) error {
	if len(n.Meta) > memberlist.MetaMaxSize {
		return fmt.Errorf("metadata of %d bytes is too long", len(n.Meta))
	}
	if checkAddr(nodeAddr(n.Addr, n.Port)) != nil {
		return errors.New("its address is invalid")
	}
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return d.c.table.checkNewMember(time.Now(), n.Name)
}

func (d *delegate) NotifyJoin(n *memberlist.Node) { d.announced(n) }

func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.announced(n) }

func (d *delegate) announced(n *memberlist.Node) {
	d.c.updateTable(func(t *table, now time.Time) []Event { return t.onAlive(now, n.Name, nodeAddr(n.Addr, n.Port), n.Meta) })
}

func (d *delegate) NotifyLeave(n *memberlist.Node) {
	d.c.updateTable(func(t *table, now time.Time) []Event { return t.onGone(now, n.Name) })
}

func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.c.updateTable(func(t *table, now time.Time) []Event {
		return t.onNameConflict(now, existing.Name, nodeAddr(other.Addr, other.Port), other.Meta)
	})
}

// NotifyMsg handles a direct message: a master announcement or a leave notice.
func (d *delegate) NotifyMsg(b []byte) {
	if p, err := decodeAnnouncement(b); err == nil {
		d.c.updateTable(func(t *table, now time.Time) []Event { return t.announceMaster(now, p) })
		return
	}
	n, err := decodeNotice(b)
	if err != nil {
		d.c.stats.drop(DropMessage)
		return
	}
	d.c.updateTable(func(t *table, now time.Time) []Event { return t.onLeaveNotice(now, n) })
}

func (d *delegate) NodeMeta(int) []byte {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return d.c.encodedMeta
}

func (d *delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d *delegate) LocalState(bool) []byte          { return nil }
func (d *delegate) MergeRemoteState([]byte, bool)   {}
