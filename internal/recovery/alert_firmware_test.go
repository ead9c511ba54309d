package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestOnlyAStartByHandRaisesTheFirmwareAlarm(t *testing.T) {
	for _, tt := range []struct {
		left, arrived string
		alarms        int
	}{{"shutdown", "booted", 1}, {"destroyed", "unpaused", 1}, {"migrated", "migrated", 0}} {
		w, vm := needsWorld(t, haven.VMNeeds{FirmwareState: true})
		save := func(host haven.HostID, state string) {
			w.mustApply(t, ledger.SaveFirmware{VM: vm.ID, Host: host, Replaces: vm.Firmware.Digest, Copy: ledger.FirmwareCopy{Digest: state, Data: []byte(state)}})
		}
		save("a", "first")
		w.hosts["b"].vms[vm.ID] = w.hosts["a"].vms[vm.ID]
		w.set(w.hosts["a"], vm.ID, haven.VMShutOff, tt.left)
		w.set(w.hosts["b"], vm.ID, haven.VMRunning, tt.arrived)
		w.run(5 * time.Second)
		save("b", "second")
		w.m.out = Output{}
		for range 2 {
			w.m.alerts.watchFirmware(w.state)
		}
		if got := w.m.out.Notices; len(got) != tt.alarms {
			t.Errorf("%+v: notices %+v", tt, got)
		}
	}
}
