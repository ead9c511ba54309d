package platform

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// buildingPlatform has one guest, which is still being built when it is first listed.
type buildingPlatform struct {
	vmrestart.Platform
	lists int
}

func (b *buildingPlatform) Guests(context.Context, string) ([]vmrestart.Guest, error) {
	if b.lists++; b.lists == 1 {
		return []vmrestart.Guest{{VM: "web", Skip: "it was still being built"}}, nil
	}
	return []vmrestart.Guest{{VM: "web"}}, nil
}

func TestNewGuestIsListedOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := &config.Config{Platform: config.Platform{Type: haven.ManagerNova, Timeout: time.Second}, Hosts: map[haven.HostID]config.Host{"h1": {}}}
		manager := &buildingPlatform{}
		p := New(Deps{Config: config.NewLive(cfg)})
		p.opened.Store(&openedClient{cfg: cfg.Platform, client: manager})
		inventory := haven.Inventory{VMs: []haven.VMInfo{{ID: "web", Manager: haven.ManagerNova, State: haven.VMRunning}}}
		views := map[haven.HostID]recovery.HostView{"h1": {Connected: true, RawInventory: inventory}}
		var all map[haven.HostID]listing
		for range 4 {
			var err error
			if all, err = p.list(t.Context(), cfg, views, all); err != nil {
				t.Fatal(err)
			}
			time.Sleep(recheckAfter)
		}
		if g := all["h1"].guests[0]; g.Skip != "" || manager.lists != 2 {
			t.Errorf("after %d listings the guest is %+v", manager.lists, g)
		}
	})
}

// downCell does not know the host h1.
type downCell struct{ vmrestart.Platform }

func (downCell) Guests(_ context.Context, host string) ([]vmrestart.Guest, error) {
	if host == "h1" {
		return nil, vmrestart.ErrUnknownHost
	}
	return []vmrestart.Guest{{VM: "web"}}, nil
}

func TestUnknownHostDoesNotHideTheOthers(t *testing.T) {
	cfg := &config.Config{Platform: config.Platform{Type: haven.ManagerNova, Timeout: time.Hour}, Hosts: map[haven.HostID]config.Host{"h1": {}, "h2": {}}}
	p := New(Deps{Config: config.NewLive(cfg)})
	p.opened.Store(&openedClient{cfg: cfg.Platform, client: downCell{}})
	if all, err := p.list(t.Context(), cfg, nil, nil); err != nil || len(all["h2"].guests) != 1 {
		t.Errorf("got %+v, %v", all, err)
	}
}
