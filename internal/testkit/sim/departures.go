package sim

import "github.com/haven-ha/haven"

// departures are an agent's outgoing migrations, on its machine's disk.
type departures struct{ l *processRun }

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
