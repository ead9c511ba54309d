package main

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/fdhold"
)

// newWatchdogBackup returns the task that feeds an armed watchdog while the agent does not.
func newWatchdogBackup(boot haven.BootID, log *slog.Logger) (*feeding.BackupFeeder, error) {
	pid, started, err := watchdog.Process()
	if err != nil {
		return nil, fmt.Errorf("find out when this process started: %w", err)
	}
	lockProgram := sync.OnceFunc(func() { go service.LockProgram(log) }) // It reads the disk, which may hang.
	return &feeding.BackupFeeder{
		Feeder: feeding.Feeder{Now: service.Boottime, PID: pid, Started: started, HasExited: watchdog.Gone, Kill: feeding.Killer(log)},
		Record: func() watchdog.Record {
			r, _ := watchdog.File(handover.WatchdogFile).Load(boot) // The agent reports an unreadable record.
			if r.Armed {
				lockProgram()
			}
			return r
		},
		State: feeding.Follow(handover.FeedsFile), FeedDevice: petHeldDevice, Reset: service.ResetMachine, Log: log,
	}, nil
}

// petHeldDevice feeds the device that haven-watchdog.service keeps open. It keeps no descriptor,
// because only the last close can stop the device.
func petHeldDevice(path string) error {
	fd, err := fdhold.Client(fdhold.WatchdogSocket).Take()
	if err != nil {
		return err
	}
	device, err := watchdog.Adopt(path, fd)
	if err != nil {
		return err
	}
	return errors.Join(device.Pet(), device.Close())
}
