package sim

import (
	"time"

	"github.com/haven-ha/haven"
)

// departures are an agent's outgoing migrations, on its machine's disk.
type departures struct{ l *life }

func (d departures) Load() (haven.Departures, error) {
	d.l.h.mu.Lock()
	defer d.l.h.mu.Unlock()
	return d.l.h.disk.departed, nil
}

func (d departures) Save(all haven.Departures) error {
	if d.l.dead() {
		return errGone
	}
	if err := d.l.h.room(); err != nil {
		return err
	}
	d.l.h.mu.Lock()
	defer d.l.h.mu.Unlock()
	d.l.h.disk.departed = all
	return nil
}

// followDeparture ends the outside copy of a VM if its source reboots before a master can have read
// of the migration, unless all other agents remember the heartbeat that the new boot overwrites: see
// docs/limits.md.
func (c *Cluster) followDeparture(n int, from *Host, boot haven.BootID, began, masterFor time.Duration) {
	const every, enough = 500 * time.Millisecond, 3 * time.Second
	switch now := from.Boot(); {
	case masterFor >= enough:
		return
	case now != "" && now != boot && !c.othersRead(from, began):
		c.outside.UserStop(VMID(n), false)
		return
	case c.Master() == nil:
		masterFor = 0
	default:
		masterFor += every
	}
	c.After(every, func() { c.followDeparture(n, from, boot, began, masterFor) })
}

// othersRead reports whether all other agents have run since a time, and can read a host's heartbeats.
func (c *Cluster) othersRead(from *Host, since time.Duration) bool {
	for _, h := range c.hosts {
		h.mu.Lock()
		ran := h.agent != nil && h.agent.life.began.Sub(c.begun) < since
		h.mu.Unlock()
		if h.Witness || !c.check.storeWorks(h.ID) || h != from && (!ran || h.frozen()) {
			return false
		}
	}
	return true
}
