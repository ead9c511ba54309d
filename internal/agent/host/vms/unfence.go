package vms

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/notify"
)

// Unfencer restores this host's storage access, for devices such as fence_scsi whose on
// command registers the host that runs it.
//
// A host that was cut off may still run VMs that were started elsewhere (P1). So this is
// done once in each boot, and only while no VM runs here.
type Unfencer struct {
	Devices []power.Device // this host's devices; those without OnAtBoot are skipped
	Boot    haven.BootID
	// DoneFile holds the ID of the boot in which access was last restored.
	DoneFile string
	// DomainDir has a pid file for each running VM. libvirt itself need not be up yet.
	DomainDir string
	Log       *slog.Logger
	// Harmless returns an error if a device's on command would cut other hosts' VMs off.
	Harmless func(context.Context, power.Device) error
}

// Run switches the devices on, unless that was done in this boot.
func (u Unfencer) Run(ctx context.Context) error {
	devices := slices.DeleteFunc(slices.Clone(u.Devices), func(d power.Device) bool { return !d.OnAtBoot })
	if len(devices) == 0 {
		return nil
	}
	done, err := os.ReadFile(u.DoneFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("find out whether storage access was restored in this boot: %w", err)
	}
	if string(done) == string(u.Boot) {
		return nil
	}
	var errs []error
	for _, d := range devices {
		if err := u.unfence(ctx, d); err != nil {
			errs = append(errs, fmt.Errorf("restore storage access through %s: %w", d.Name, err))
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(u.DoneFile), 0o700), os.WriteFile(u.DoneFile, []byte(u.Boot), 0o600)); err != nil {
		return fmt.Errorf("record that storage access was restored: %w", err)
	}
	return nil
}

func (u Unfencer) unfence(ctx context.Context, d power.Device) error {
	if err := u.Harmless(ctx, d); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	running, err := u.running()
	if err != nil {
		return err
	}
	if len(running) == 0 {
		// Ignore the status: a key from the previous boot belongs to a dead connection.
		if err := d.Driver.Set(ctx, haven.ActionOn, nil); err != nil {
			return err
		}
		u.Log.InfoContext(ctx, "storage access restored", "device", d.Name)
		return nil
	}
	r, err := d.Driver.Power(ctx)
	if err == nil && r.State != haven.PowerOn {
		err = fmt.Errorf("this host has no access, and runs VMs that may have been started elsewhere (%s); reboot it",
			strings.Join(running, ", "))
	}
	return err
}

// running returns the names of the VMs that run on this host.
func (u Unfencer) running() (names []string, err error) {
	entries, err := os.ReadDir(u.DomainDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list running VMs: %w", err)
	}
	for _, e := range entries {
		// driver.pid is libvirt's own; a VM of that name has its XML beside it.
		name, isPID := strings.CutSuffix(e.Name(), ".pid")
		if (isPID && name != "driver") || e.Name() == "driver.xml" {
			names = append(names, strings.TrimSuffix(name, ".xml"))
		}
	}
	return names, nil
}

// AfterUnfencing wraps run so that it begins after this host's storage access is restored. If that
// fails, run begins anyway: VMs that cannot start here are tried on other hosts.
func (od *Orders) AfterUnfencing(u Unfencer, run func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		if err := u.Run(ctx); err != nil && ctx.Err() == nil {
			od.d.Log.ErrorContext(ctx, "storage access of this host was not restored", "error", err)
			od.d.Notices.Notify(notify.Event{
				Kind: notify.KindDeviceBad, Host: od.d.Host, Text: fmt.Sprintf("%s may be unable to write to its storage: %v", od.d.Host, err),
				Do: "Fix the cause, run 'systemctl enable haven-unfence' and reboot the host",
				ID: notify.NewID(notify.KindDeviceBad, string(od.d.Host), "unfence", time.Now().UTC().Format(time.RFC3339)),
			})
		}
		run(ctx)
	}
}
