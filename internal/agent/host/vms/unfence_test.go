package vms_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/power"
)

// tooBusy stands for an answer without a power state.
const tooBusy haven.PowerState = "busy"

// scriptedDevice is a device that gives its answers in turn and then repeats the last one.
// Unknown stands for no answer. Its off command needs no permit.
type scriptedDevice struct {
	mu          sync.Mutex
	answers     []haven.PowerState
	offDuration time.Duration
	offErr      error
	commands    []haven.FenceAction
}

func (d *scriptedDevice) Power(context.Context) (fencing.Reading, error) {
	start := time.Now()
	time.Sleep(50 * time.Millisecond)
	d.mu.Lock()
	defer d.mu.Unlock()
	r := fencing.Reading{State: d.answers[0], GUID: testGUID, Start: start, Finish: time.Now()}
	if len(d.answers) > 1 {
		d.answers = d.answers[1:]
	}
	switch r.State {
	case haven.PowerUnknown:
		return r, fencing.ErrUnreachable
	case tooBusy:
		return r, fencing.ErrBusy
	default:
	}
	return r, nil
}

func (d *scriptedDevice) Set(ctx context.Context, action haven.FenceAction, _ fencing.Permit) error {
	d.mu.Lock()
	d.commands = append(d.commands, action)
	d.mu.Unlock()
	select {
	case <-time.After(d.offDuration):
		return d.offErr
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *scriptedDevice) Identity(context.Context) (fencing.GUID, error) { return "", nil }

const testGUID = "a123456789abcdefa123456789abcd01"

// P1: a host restores its storage access once per boot, and never while VMs run on it.
func TestUnfenceRunsOncePerBootAndNeverWithRunningVMs(t *testing.T) {
	scsi, outlet := &scriptedDevice{answers: []haven.PowerState{haven.PowerOff}}, &scriptedDevice{}
	dir := t.TempDir()
	u := vms.Unfencer{
		Devices:  []power.Device{{Name: "scsi", Driver: scsi, OnAtBoot: true}, {Name: "outlet", Driver: outlet}},
		DoneFile: filepath.Join(dir, "run", "unfenced"), DomainDir: dir, Log: slog.New(slog.DiscardHandler),
		Harmless: func(context.Context, power.Device) error { return nil },
	}
	run := func(boot haven.BootID, commands int, fails string) {
		t.Helper()
		u.Boot = boot
		err := u.Run(t.Context())
		if len(scsi.commands) != commands || len(outlet.commands) != 0 || (err == nil) != (fails == "") || err != nil && !strings.Contains(err.Error(), fails) {
			t.Fatalf("boot %s: commands %v and %v, error %v", boot, scsi.commands, outlet.commands, err)
		}
	}
	touch := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	touch("driver.pid")
	run("1", 1, "")
	run("1", 1, "") // The agent restarts, perhaps after the host was cut off.
	scsi.offErr = errors.New("no such LUN")
	run("2", 2, "no such LUN")
	scsi.offErr = nil
	run("2", 3, "")
	touch("db.pid")
	run("3", 3, "started elsewhere (db); reboot it")
	scsi.answers = []haven.PowerState{haven.PowerOn}
	run("3", 3, "")
}
