package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
)

// diskHistories keeps the disk errors of VMs on their machine's disk.
type diskHistories struct{ l *processRun }

// savedDiskErrors has the histories of the boot that saved last.
type savedDiskErrors map[haven.BootID][]diskhealth.History

func (s diskHistories) Load(boot haven.BootID) ([]diskhealth.History, error) {
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	return s.l.h.disk.diskErrors[boot], nil
}

func (s diskHistories) Save(boot haven.BootID, all []diskhealth.History) error {
	if s.l.dead() {
		return errGone
	}
	if err := s.l.h.room(); err != nil {
		return err
	}
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	s.l.h.disk.diskErrors = savedDiskErrors{boot: all}
	return nil
}
