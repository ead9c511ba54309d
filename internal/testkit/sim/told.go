package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
)

// toldStores returns the places in which an agent saves what it told people without a master.
func toldStores(l *processRun) []messenger.ToldStore {
	return []messenger.ToldStore{toldInRunDir{l}, toldOnDisk{l}}
}

// toldInBoot is the copy under /run, which only one boot can see.
type toldInBoot struct {
	boot haven.BootID
	told messenger.Told
}

type toldInRunDir struct{ l *processRun }

func (s toldInRunDir) Load() (messenger.Told, error) {
	if saved := s.l.h.toldInBoot.Load(); saved != nil && saved.boot == s.l.boot {
		return saved.told, nil
	}
	return messenger.Told{}, nil
}

func (s toldInRunDir) Save(told messenger.Told) error {
	if s.l.dead() {
		return errGone
	}
	s.l.h.toldInBoot.Store(&toldInBoot{s.l.boot, told})
	return nil
}

type toldOnDisk struct{ l *processRun }

func (s toldOnDisk) Load() (messenger.Told, error) {
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	return s.l.h.disk.told, nil
}

func (s toldOnDisk) Save(told messenger.Told) error {
	if s.l.dead() {
		return errGone
	}
	if err := s.l.h.room(); err != nil {
		return err
	}
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	s.l.h.disk.told = told
	return nil
}
