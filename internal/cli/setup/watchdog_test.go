package setup

import (
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func virtualHost(s *doctor.Collected) { s.Facts[0].Watchdog.Virtual = true }

func TestInitArmsAVirtualHostOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for _, requested := range []bool{false, true} {
		m, p := newMachine(t, "kvm-01"), newPlan(t)
		m.found, p.Watchdog = virtualHost, requested
		p.AskAboutPlug = func(offer PlugProofs) (PlugProofs, error) {
			if offer.Watchdog != "" {
				t.Error("the watchdog was proposed")
			}
			return PlugProofs{Watchdog: offer.Watchdog}, nil
		}
		r, err := m.Init(t.Context(), p)
		must.NoError(t, err)
		said := r.Watchdog.WhyOff + strings.Join(r.Warnings, " ")
		if r.Watchdog.Enabled != requested || m.load().Fencing.Watchdog.CheckOnJoin || !strings.Contains(said, "virtual machine") {
			t.Errorf("requested %v: %+v", requested, r)
		}
	}
}

func TestJoinLeavesOutUnsuitableHosts(t *testing.T) {
	t.Parallel()
	proposed := [2]string{"fencing.watchdog", "{device: auto, check_on_join: true}"}
	for name, tt := range map[string]struct {
		settings [][2]string
		found    func(*doctor.Collected)
		leftOut  bool
	}{
		"physical":              {[][2]string{proposed}, nil, false},
		"virtual":               {[][2]string{proposed}, virtualHost, true},
		"no device":             {[][2]string{proposed}, func(s *doctor.Collected) { s.Facts[0].Watchdog.Unusable = "none" }, true},
		"invited with a device": {[][2]string{proposed, {"hosts.kvm-02.fencing.watchdog.device", "auto"}}, virtualHost, false},
		"existing cluster":      {[][2]string{{"fencing.watchdog", "{device: auto, check_on_join: false}"}}, virtualHost, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, m, dir := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02"), t.TempDir()
			must.NoError(t, os.WriteFile(config.CachePath(dir), c.preview.Cache, 0o600))
			cache, err := config.ReadCache(dir)
			must.NoError(t, err)
			cache.Settings, err = set(cache.Settings, tt.settings)
			must.NoError(t, err)
			c.preview.Cache, m.found = config.EncodeCache(cache), tt.found
			r, err := m.Join(t.Context(), c.invitation())
			if err != nil || c.noWatchdog != tt.leftOut || (r.Watchdog.WhyOff != "") != tt.leftOut {
				t.Errorf("left out %v: %+v, %v", c.noWatchdog, r.Watchdog, err)
			}
		})
	}
}
