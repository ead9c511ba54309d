package firmwaresum

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestTrackerPublishesAChangeTwoRoundsLater(t *testing.T) {
	tpm := t.TempDir()
	nvram := filepath.Join(t.TempDir(), "db_VARS.fd")
	must.NoError(t, os.WriteFile(filepath.Join(tpm, "tpm2-00.permall"), []byte("keys"), 0o600))
	write := func(variables string) haven.FirmwareSum {
		must.NoError(t, os.WriteFile(nvram, []byte(variables), 0o600))
		return Of([]byte(variables), []byte("keys"))
	}
	inv := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "db", State: haven.VMRunning}}}
	var uptime time.Duration
	host := Host{
		Inventory: func() haven.Inventory { return inv },
		Locate:    func(context.Context, haven.VMID) (string, string, error) { return nvram, tpm, nil },
		Uptime:    func() time.Duration { return uptime },
	}
	var tracker Tracker
	expect := func(what string, rounds int, want haven.FirmwareSum) {
		t.Helper()
		for range rounds {
			uptime += interval
			tracker.round(t.Context(), host)
		}
		if got := tracker.Sums(); got.VMs["db"] != want || got.Uptime != uptime-delayRounds*interval {
			t.Errorf("%s: %+v at uptime %s, want %d", what, got, uptime, want)
		}
	}
	first := write("one")
	expect("at first", 3, first)
	second := write("two")
	expect("just after a change", 2, first)
	expect("later", 1, second)
	inv = haven.Inventory{Processes: []haven.VMID{"db"}}
	expect("while libvirt is down", 3, write("three"))
	inv = haven.Inventory{Complete: true}
	expect("after the VM has ended", 3, 0)
}

// Ledgers and heartbeats store the checksum.
func TestSumIsStable(t *testing.T) {
	if got := Of([]byte("1234"), []byte("56789")); got != 0xe3069283 {
		t.Errorf("the checksum is %#x", got)
	}
}
