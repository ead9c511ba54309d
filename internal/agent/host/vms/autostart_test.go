package vms

import (
	"log/slog"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// P1: autostart is never restored for another host's VM, because the next boot would start a second copy. Nor is
// it restored for a VM that this host had in an earlier boot: that VM may have been restarted, and then
// unprotected, elsewhere.
func TestAutostartIsRestoredOnlyForOwnVMs(t *testing.T) {
	for _, tt := range []struct{ here, earlierBoot, want bool }{{here: true, want: true}, {}, {here: true, earlierBoot: true}} {
		var d Deps
		machine := world.New(func(string) {}).Add("kvm-01", 4096)
		d.Boot = machine.PowerOn()
		if _, err := machine.UserStart(world.XML(vm1, "vm1", 512)); err != nil {
			t.Fatal(err)
		}
		recordedBoot := d.Boot
		if tt.earlierBoot {
			recordedBoot = "an earlier one"
		}
		m := &memoryAutostartStore{all: map[haven.VMID]AutostartRecord{vm1: {Name: "vm1", Autostart: true, Here: tt.here, Boot: recordedBoot}}}
		d.Hypervisor, d.AutostartStore = machine.Hypervisor(), m
		d.Inventory = inventory.NewWatcher(d.Hypervisor, "kvm-01", d.Boot)
		d.Notices = notices.New(notices.Deps{Log: slog.New(slog.DiscardHandler), Consensus: consensus.New(consensus.Deps{})})
		df := newParts(d).Definitions

		df.Load()

		d.Inventory.Refresh(t.Context())
		for _, ago := range []time.Duration{unprotectedFor + time.Second, unprotectedFor / 2, 0} {
			df.restoreAutostarts(t.Context(), instructions{At: time.Now().Add(-ago)})
		}
		inv := d.Inventory.Refresh(t.Context())
		if info, _ := inv.Find(vm1); info.Autostart != tt.want || (len(m.all) != 0) != tt.earlierBoot || m.all[vm1].Lost != tt.earlierBoot {
			t.Errorf("%+v: autostart is %t, remembered %v", tt, info.Autostart, m.all)
		}
	}
}

// A host that rebooted before it restored autostart leaves it off (P1), and reports that once.
func TestLostAutostartIsReported(t *testing.T) {
	notifier := &recorder{}
	df := newParts(Deps{ // It has no hypervisor, so enabling autostart would panic.

		Host: "kvm-01", Boot: "boot-2", Inventory: inventory.NewWatcher(nil, "kvm-01", "boot-2"),
		AutostartStore: &memoryAutostartStore{all: map[haven.VMID]AutostartRecord{vm1: {Name: "vm1", Autostart: true, Here: true, Boot: "boot-1"}}},
		Notices:        notices.New(notices.Deps{Log: slog.New(slog.DiscardHandler), Notifier: notifier, Consensus: consensus.New(consensus.Deps{})}),
	}).Definitions

	df.d.Inventory.Set(haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: vm1, State: haven.VMShutOff}}}, time.Now())

	df.Load()

	now := time.Now()
	for i := range 4 {
		df.restoreAutostarts(t.Context(), instructions{At: now.Add(time.Duration(i) * unprotectedFor)})
	}
	if len(notifier.events) != 1 || notifier.events[0].Kind != "vm-autostart-lost" || notifier.events[0].VM != vm1 {
		t.Errorf("notices: %+v", notifier.events)
	}
}

// recorder is a notifier that keeps its events.
type recorder struct {
	notices.Notifier
	events []notify.Event
}

func (r *recorder) Notify(e notify.Event) { r.events = append(r.events, e) }
