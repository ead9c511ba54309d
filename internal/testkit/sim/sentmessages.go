package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
)

// sentStores returns the places in which an agent saves the messages that it sent without a master.
func sentStores(l *processRun) []messenger.SentStore {
	return []messenger.SentStore{sentInRunDir{l}, sentOnDisk{l}}
}

// sentInBoot is the copy under /run, which only one boot can see.
type sentInBoot struct {
	boot haven.BootID
	sent messenger.SentMessages
}

type sentInRunDir struct{ l *processRun }

func (s sentInRunDir) Load() (messenger.SentMessages, error) {
	if saved := s.l.h.sentInBoot.Load(); saved != nil && saved.boot == s.l.boot {
		return saved.sent, nil
	}
	return messenger.SentMessages{}, nil
}

func (s sentInRunDir) Save(sent messenger.SentMessages) error {
	if s.l.dead() {
		return errGone
	}
	s.l.h.sentInBoot.Store(&sentInBoot{s.l.boot, sent})
	return nil
}

type sentOnDisk struct{ l *processRun }

func (s sentOnDisk) Load() (messenger.SentMessages, error) {
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	return s.l.h.disk.sent, nil
}

func (s sentOnDisk) Save(sent messenger.SentMessages) error {
	if s.l.dead() {
		return errGone
	}
	if err := s.l.h.room(); err != nil {
		return err
	}
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	s.l.h.disk.sent = sent
	return nil
}
