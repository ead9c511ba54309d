package operator

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
)

// P1: an operator cannot give a host its disks back before it has rebooted.
func TestNoPowerOnAfterStorageFence(t *testing.T) {
	at := time.Now().Add(-time.Minute)
	fences := map[haven.HostID][][]power.Device{"a": {{{Name: "scsi", Key: "ks", Address: "ks", Storage: true}, {Name: "bmc", Key: "kb", Address: "kb"}}}}
	for _, kind := range []haven.ProofKind{haven.ProofDevice, haven.ProofPowerOff} {
		cfg, store := config.Default(config.ProfileNormal), ledger.NewStore()
		devices := power.New(power.Deps{Config: config.NewLive(cfg), Fences: fences, Host: "m", Ledger: store})
		commands := New(Deps{Config: config.NewLive(cfg), Host: "m", Ledger: store, Power: devices}).Commands
		entry := ledger.Entry{At: at, Term: haven.Term{Generation: 1, Term: 1}, By: "m"}
		data, err := ledger.Encode(ledger.Found{Cluster: "c", Generation: 1, By: "m", At: at}, ledger.RegisterHost{Host: "a", Boot: "a1", State: "s", Incarnation: 1},
			ledger.OpenIncident{ID: "i", Host: "a", Boot: "a1", Verdict: haven.VerdictFailed, Entry: entry},
			ledger.ProveDead{ID: "i", Entry: entry, Proof: haven.Proof{Kind: kind, Host: "a", Boot: "a1", By: "m", At: at}})
		if err != nil {
			t.Fatal(err)
		}
		if errs, ok := store.Apply(1, 1, data).([]error); !ok || errors.Join(errs...) != nil {
			t.Fatal(errs)
		}
		if err := commands.checkPowerCommand("a", haven.ActionOn, client.Act{By: "maria"}); (err != nil) != (kind == haven.ProofDevice) {
			t.Errorf("on after a proof of kind %s: %v", kind, err)
		}
	}
}

// A read-only fence command also sends a notice, with the severity "info".
func TestDeviceTestSendsAnInfoNotice(t *testing.T) {
	e := deviceReadEvent(client.FenceAnswer{Host: "a", Action: haven.ActionTest, Devices: []client.DeviceStatus{{Device: "bmc", Power: haven.PowerOn}, {Device: "strip", Failed: "auth"}}}, "maria")
	if e.Severity != notify.Info || e.Kind != notify.KindOperator || e.Host != "a" || e.Text != "maria tested the fence devices of a (bmc: on, strip: auth)" {
		t.Errorf("%+v", e)
	}
}
