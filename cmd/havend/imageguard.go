package main

import (
	"context"
	"io"
	"log/syslog"
	"os/signal"
	"slices"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/daemon/imageguard"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// imageKeeper is the hidden argument of the process that protects a VM's shared files while libvirt cleans up. The
// configuration file follows.
const imageKeeper = "image-keeper"

func newImageGuard(path string) imageguard.Guard {
	return imageguard.Guard{
		Dir:               imageguard.RunDir,
		Locks:             imagelock.NewChildren("/proc/self/exe", imageChild),
		Keeper:            []string{"/proc/self/exe", imageKeeper, path},
		AnnouncedByScript: hook.System(path, "").HasMigrationPass,
		Protected: func(id haven.VMID) bool {
			saved, _ := hook.System(path, hook.FindDataDir(path)).Load() // Without it, no VM is known to be protected.
			return slices.Contains(saved.Protected, id)
		},
	}
}

// withImageGuard handles an operation of libvirt's hook. It runs the start guard, and protects shared files before
// and after that. An error refuses a start.
func withImageGuard(operation, path string, xml []byte, startGuard func() error) error {
	guard := newImageGuard(path)
	switch operation {
	case "stopped":
		logToSystem(guard.Stopped(context.Background(), xml))
		return nil
	case "migrate":
		guard.Announce(xml)
	case "prepare":
		checkLocks := guard.Prepare(xml)
		if err := startGuard(); err != nil {
			return err
		}
		if saved, err := hook.System(path, hook.FindDataDir(path)).Load(); err != nil || saved.Mode == config.GuardOff {
			return nil
		}
		return checkLocks(context.Background())
	}
	return startGuard()
}

func runImageKeeper(path string, stdin io.Reader, stdout io.Writer) int {
	signal.Ignore(syscall.SIGPIPE) // The hook may have ended.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	guard := imageguard.Guard{Dir: imageguard.RunDir, Locks: imagelock.Files{}}
	err := guard.KeeperMain(ctx, stdin, stdout, func(ctx context.Context, id haven.VMID) {
		cfg, err := config.LoadLocal(path)
		if err != nil {
			cfg = config.Default(config.ProfileNormal)
		}
		virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket})
		defer virt.Close()
		virt.AwaitCleanUp(ctx, id)
	})
	logToSystem(err)
	return exitCode(err, io.Discard)
}

// logToSystem logs an error, if there is one. Nobody reads what the hook prints after a VM has stopped.
func logToSystem(failure error) {
	if failure == nil {
		return
	}
	if log, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_ERR, "havend"); err == nil {
		_ = log.Err(failure.Error())
		_ = log.Close()
	}
}
