package agent

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/vms"
)

// P1: a host restores its storage access once in a boot, and never under VMs that run.
func TestUnfence(t *testing.T) {
	scsi, outlet := &scripted{answers: []haven.PowerState{haven.PowerOff}}, &scripted{}
	dir := t.TempDir()
	u := vms.Unfencer{
		Devices:  []power.Device{{Name: "scsi", Driver: scsi, OnAtBoot: true}, {Name: "outlet", Driver: outlet}},
		DoneFile: filepath.Join(dir, "run", "unfenced"), DomainDir: dir, Log: slog.New(slog.DiscardHandler),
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

// The master would register the host's key for its own connection.
func TestMasterDoesNotUnfence(t *testing.T) {
	scsi := answering("scsi", haven.PowerOff)
	scsi.OnAtBoot = true
	s := sceneWith(t, []power.Device{scsi})
	if _, err := fencing.TurnOn(t.Context(), s.a.fence.Levels("a"), nil); !errors.Is(err, fencing.ErrOnAtBoot) {
		t.Errorf("on, with no other device: %v", err)
	}
	s = sceneWith(t, []power.Device{scsi}, []power.Device{answering("bmc", haven.PowerOn)})
	if detail, err := fencing.TurnOn(t.Context(), s.a.fence.Levels("a"), nil); err != nil || detail != "bmc: on" {
		t.Errorf("on, with a BMC: %s, %v", detail, err)
	}
	if d, _ := scsi.Driver.(*scripted); len(d.commands) > 0 {
		t.Errorf("the master sent %v", d.commands)
	}
}
