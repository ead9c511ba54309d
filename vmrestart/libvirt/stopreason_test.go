package libvirt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestStopReasonIsReadFromTheLog(t *testing.T) {
	const start, stop = "2026-01-02 03:04:05.678+0000: starting up libvirt version: 9.0.0\n", "2026-01-02 03:04:06.789+0000: shutting down, reason="
	for name, tt := range map[string]struct{ log, rotated, want string }{
		"shut down":           {start + stop + "shutdown\n", "", "shutdown"},
		"destroyed":           {strings.Repeat(start, 100) + stop + "destroyed\nqemu: terminating on signal 15\n", "", "destroyed"},
		"migrated":            {start + stop + "migrated\n", "", "migrated"},
		"crashed":             {stop + "shutdown\n" + start + stop + "crashed\n", "", ""},
		"ended without trace": {stop + "shutdown\n" + start, "", ""},
		"rotated since":       {"", start + stop + "shutdown\n", "shutdown"},
		"rotated before":      {start + strings.Repeat("-device x\n", 500), stop + "shutdown\n", ""},
		"no log":              {},
	} {
		c := &Client{opts: Options{LogDir: t.TempDir()}}
		for file, text := range map[string]string{"db.log": tt.log, "db.log.1": tt.rotated} {
			if err := os.WriteFile(filepath.Join(c.opts.LogDir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		vm := haven.VMInfo{Name: "db", State: haven.VMShutOff}
		if c.stopReasonFromLog(&vm); vm.Reason != tt.want {
			t.Errorf("%s: reason %q, want %q", name, vm.Reason, tt.want)
		}
	}
}

func TestOnlyAForeignSignalIsACrash(t *testing.T) {
	run := func(sender string) string {
		return "2026-01-02 03:04:05.678+0000: starting up libvirt version: 9.0.0\n" +
			"2026-01-02T03:04:06.123456Z qemu-system-x86_64: terminating on signal 15" + sender + "\n" +
			"2026-01-02 03:04:06.789+0000: shutting down, reason=shutdown\n"
	}
	proc := t.TempDir()
	for pid, name := range map[string]string{"7": "earlyoom\n", "8": "virtqemud\n"} {
		if err := errors.Join(os.Mkdir(filepath.Join(proc, pid), 0o700), os.WriteFile(filepath.Join(proc, pid, "comm"), []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	earlyoom, guest := run(" from pid 7 (/usr/bin/earlyoom)"), run(" from pid 8 (/usr/sbin/libvirtd)")
	for name, tt := range map[string]struct{ log, reason, want, sender string }{
		"earlyoom":                    {earlyoom, "shutdown", "crashed", `"earlyoom", pid 7`},
		"earlyoom, libvirt restarted": {earlyoom, "", "", "earlyoom"},
		"earlyoom in an earlier run":  {earlyoom + guest, "shutdown", "shutdown", ""},
		"destroyed meanwhile":         {earlyoom, "destroyed", "destroyed", ""},
		"guest's shutdown":            {guest, "shutdown", "shutdown", ""},
		"host's shutdown":             {run(" from pid 1 (/sbin/init)"), "shutdown", "shutdown", ""},
		"hidden earlyoom":             {run(" from pid 7 (<unknown process>)"), "shutdown", "crashed", "earlyoom"},
		"hidden libvirt":              {run(" from pid 8 (<unknown process>)"), "shutdown", "shutdown", ""},
		"hidden, libvirt restarted":   {run(" from pid 9 (<unknown process>)"), "", "shutdown", ""},
		"pkill has exited":            {run(" from pid 9 (<unknown process>)"), "shutdown", "crashed", "pid 9"},
		"pkill is a zombie":           {run(" from pid 9 ()"), "shutdown", "crashed", "pid 9"},
		"no sender":                   {run(""), "shutdown", "crashed", "kernel"},
		"no log":                      {"", "shutdown", "shutdown", ""},
	} {
		c := &Client{opts: Options{LogDir: t.TempDir(), ProcRoot: proc}}
		if err := os.WriteFile(filepath.Join(c.opts.LogDir, "db.log"), []byte(tt.log), 0o600); err != nil {
			t.Fatal(err)
		}
		vm := haven.VMInfo{Name: "db", State: haven.VMShutOff, Reason: tt.reason}
		if c.stopReasonFromLog(&vm); vm.Reason != tt.want || !strings.Contains(vm.Signal, tt.sender) || tt.sender == "" && vm.Signal != "" {
			t.Errorf("%s: reason %q and signal %q, want %q and %q", name, vm.Reason, vm.Signal, tt.want, tt.sender)
		}
	}
}

func TestRefusedStartDoesNotHideASave(t *testing.T) {
	const at = "2027-01-09 02:00:00.000+0000: "
	const started, saved, failed = at + "starting up libvirt\n", at + "shutting down, reason=saved\n", at + "shutting down, reason=failed\n"
	const resuming = started + "-no-shutdown \\\n-incoming defer \\\n-msg timestamp=on\n"
	for log, want := range map[string]bool{
		saved + resuming + failed + resuming + failed: true,
		saved + resuming:                     false,
		saved + resuming + resuming + failed: false,
		started + resuming + failed:          false,
		started + saved:                      true,
		started + saved + failed + failed:    true,
		saved + started + failed:             false,
		failed:                               false,
	} {
		if got := lastRunWasSaved([]byte(log)); got != want {
			t.Errorf("got %t for %q", got, log)
		}
	}
}
