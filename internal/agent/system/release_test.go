package system

import (
	"context"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/daemon/handover"
)

// P1: after a reset, libvirt starts only the VMs that no other host can have.
func TestReleaseRestoresAutostartWithinItsScope(t *testing.T) {
	all := map[haven.VMID]vms.AutostartRecord{
		"own":       {Name: "own", Autostart: true, Here: true, Boot: "now"},
		"manual":    {Name: "manual", Here: true, Boot: "now"},
		"earlier":   {Name: "earlier", Autostart: true, Here: true, Boot: "before"},
		"elsewhere": {Name: "elsewhere", Autostart: true, Boot: "now"},
	}
	for which, want := range map[handover.AutostartScope]map[haven.VMID]bool{
		handover.AutostartCheckOnly:   {},
		handover.AutostartNone:        {"own": false, "manual": false, "earlier": false, "elsewhere": false},
		handover.AutostartCurrentBoot: {"own": true, "earlier": false, "elsewhere": false},
		handover.AutostartAll:         {"own": true, "earlier": true, "elsewhere": false},
	} {
		got := map[haven.VMID]bool{}
		err := releaseVMs(t.Context(), which, all, "now", func(_ context.Context, id haven.VMID, on bool) error {
			got[id] = on
			return nil
		}, io.Discard)
		if !maps.Equal(got, want) || (err != nil) != (which == handover.AutostartCheckOnly) || err != nil && strings.Contains(err.Error(), "earlier") {
			t.Errorf("%s: got %v, %v; want %v", which, got, err, want)
		}
	}
	for cause, fails := range map[error]bool{haven.ErrNotFound: false, haven.ErrUnavailable: true} {
		err := releaseVMs(t.Context(), handover.AutostartAll, all, "now", func(context.Context, haven.VMID, bool) error { return cause }, io.Discard)
		if (err != nil) != fails {
			t.Errorf("libvirt answers %v: got %v", cause, err)
		}
	}
}

func TestReleaseNamesRunningVMsWithoutAutostart(t *testing.T) {
	all := map[haven.VMID]vms.AutostartRecord{"db": {Here: true}, "foreign": {}}
	inv := haven.Inventory{VMs: []haven.VMInfo{
		{ID: "db", Name: "db", State: haven.VMRunning, Persistent: true},
		{ID: "scratch", Name: "scratch", State: haven.VMRunning, Persistent: true},
		{ID: "foreign", Name: "foreign", State: haven.VMRunning, Persistent: true},
		{ID: "web", Name: "web", State: haven.VMRunning, Persistent: true, Autostart: true},
		{ID: "template", Name: "template", State: haven.VMShutOff, Persistent: true},
	}}
	var out strings.Builder
	nameVMsWithoutAutostart(inv, handover.AutostartAll, all, "now", &out)
	if !strings.Contains(out.String(), "stay off after a reboot: db, scratch.") {
		t.Errorf("got %q", out.String())
	}
}
