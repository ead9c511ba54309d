package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/helper"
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
	device, err := takeHeldDevice(path)
	if err != nil {
		return err
	}
	return errors.Join(device.Pet(), device.Close())
}

// disarmOrphan stops a watchdog that an agent has left armed. It gives up if the data directory or the device hangs.
func disarmOrphan(backup *feeding.BackupFeeder, heartbeats *helper.Heartbeats, dataDir string, endFeeding func(), log *slog.Logger) {
	const trouble = "cannot disarm the watchdog, so this host will be RESET unless havend or haven-helper starts now"
	done := make(chan struct{})
	go func() {
		defer close(done)
		stopped, err := backup.Disarm(context.Background(), feeding.Disarmer{
			ExcludeAgents: func() (func(), error) { return excludeAgents(dataDir) }, Save: watchdog.File(handover.WatchdogFile).Save,
			Withdraw: heartbeats.WithdrawDeadline, StopDevice: stopHeldDevice, EndFeeding: endFeeding,
		})
		switch {
		case stopped:
			log.Warn("disarmed the watchdog, because no agent runs; the next agent arms it again", "error", err)
		case err != nil:
			log.Error(trouble, "error", err)
		}
	}()
	select {
	case <-done:
	case <-time.After(feeding.DisarmLimit + 2*time.Second):
		log.Error(trouble, "error", context.DeadlineExceeded)
	}
}

// excludeAgents takes the agent's lock on the data directory. That also works if the disk is full or read-only.
func excludeAgents(dataDir string) (release func(), err error) {
	f, err := os.Open(filepath.Join(dataDir, handover.LockName))
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("an agent may be starting: %w", err), f.Close())
	}
	return func() {
		// A child process that is just being started shares the descriptor, so closing it is not enough.
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
		_ = f.Close()
	}, nil
}

// stopHeldDevice stops the device that haven-watchdog.service keeps open. Only the last close does that.
func stopHeldDevice(path string) error {
	device, err := takeHeldDevice(path)
	if err != nil {
		return err
	}
	if err := fdhold.Client(fdhold.WatchdogSocket).Release(); err != nil {
		return errors.Join(err, device.Close())
	}
	return device.MagicClose()
}

func takeHeldDevice(path string) (*watchdog.Device, error) {
	fd, err := fdhold.Client(fdhold.WatchdogSocket).Take()
	if err != nil {
		return nil, err
	}
	return watchdog.Adopt(path, fd)
}
