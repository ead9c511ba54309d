package minicluster

import (
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
)

// poweredStamps saves an agent's last-alive stamps only while its boot lasts. The agent runs on for a moment after a
// loss of power, and would take that for its own stop.
type poweredStamps struct {
	lastalive.File
	host *Host
	boot haven.BootID
}

// Save replaces the stamp, unless the machine has lost its power.
func (s poweredStamps) Save(stamp lastalive.Stamp) error {
	if on, boot := s.host.Machine.On(); !on || boot != s.boot {
		return errors.New("the machine has no power")
	}
	return s.File.Save(stamp)
}
