package libvirt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestStopReasonFromTheLog(t *testing.T) {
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
		if c.recallStopReason(&vm); vm.Reason != tt.want {
			t.Errorf("%s: reason %q, want %q", name, vm.Reason, tt.want)
		}
	}
}
