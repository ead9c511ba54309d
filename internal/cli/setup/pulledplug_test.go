package setup

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestInitOffersWhatIsPossibleAndUndecided(t *testing.T) {
	t.Parallel()
	const patient = doctor.PatientWatchdog
	blockStore := func(s *doctor.Collected) { s.Facts[0].Stores = []doctor.Store{{Name: "san", Type: "block"}} }
	blockStoreAndNFS := func(s *doctor.Collected) {
		blockStore(s)
		s.Facts[0].Disks = []doctor.DiskDir{{Mount: doctor.Mount{Point: "/mnt/nfs1", Type: "nfs4"}}}
	}
	for name, tt := range map[string]struct {
		change func(*Plan)
		found  func(*doctor.Collected)
		offer  PlugProofs
		lease  bool
	}{
		"physical machine":    {func(*Plan) {}, nil, PlugProofs{Lease: true, Watchdog: patient}, true},
		"virtual machine":     {func(*Plan) {}, virtualHost, PlugProofs{Lease: true}, true},
		"--watchdog=false":    {func(p *Plan) { p.WatchdogDecided = true }, nil, PlugProofs{Lease: true}, true},
		"--lease":             {func(p *Plan) { p.Lease, p.LeaseDecided = true, true }, nil, PlugProofs{Watchdog: patient}, true},
		"--lease=false":       {func(p *Plan) { p.LeaseDecided = true }, nil, PlugProofs{Watchdog: patient}, false},
		"--set":               {func(p *Plan) { p.Set = []string{"fencing.lease=false"} }, nil, PlugProofs{Watchdog: patient}, false},
		"no release of locks": {func(p *Plan) { p.Set = []string{"restart.release_nfs_locks=false"} }, virtualHost, PlugProofs{}, false},
		"a block store":       {func(*Plan) {}, blockStore, PlugProofs{Watchdog: patient}, false},
		"that and VMs on NFS": {func(*Plan) {}, blockStoreAndNFS, PlugProofs{Lease: true, Watchdog: patient}, true},
		"no store":            {func(p *Plan) { p.Store = "" }, nil, PlugProofs{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, p := newMachine(t, "kvm-01"), newPlan(t)
			var offered PlugProofs
			m.found, p.AskAboutPlug = tt.found, func(offer PlugProofs) (PlugProofs, error) {
				offered = PlugProofs{Lease: offer.Lease, Watchdog: offer.Watchdog}
				return offer, nil
			}
			tt.change(&p)
			r, err := m.Init(t.Context(), p)
			must.NoError(t, err)
			if on := m.load().Fencing.Lease; offered != tt.offer || on != tt.lease || r.Lease != on {
				t.Errorf("offered %+v; the lease is %v, and reported as %v", offered, on, r.Lease)
			}
		})
	}
}

func TestScriptAndSampleFileGetWhatEnterGets(t *testing.T) {
	t.Parallel()
	protection := func(c *config.Config) string {
		f := c.Fencing
		return fmt.Sprintf("%+v", []any{f.Action, f.Lease, f.Watchdog, f.PulledPlug, c.Response, c.Restart})
	}
	initialise := func(ask func(PlugProofs) (PlugProofs, error)) *config.Config {
		m, p := newMachine(t, "kvm-01"), newPlan(t)
		p.AskAboutPlug = ask
		must.Value(m.Init(t.Context(), p))(t)
		return m.load()
	}
	enter := initialise(func(offer PlugProofs) (PlugProofs, error) { return offer.Default(), nil })
	if f := enter.Fencing; !f.Lease || f.Watchdog.Device != "auto" || f.PulledPlug != config.PlugRestart {
		t.Fatalf("Enter gives %s", protection(enter))
	}
	_, page, _ := strings.Cut(string(must.Value(os.ReadFile("../../../docs/reference/install.md"))(t)), "```yaml haven.yaml\n")
	page, _, _ = strings.Cut(page, "```")
	for name, c := range map[string]*config.Config{
		"a script":        initialise(nil),
		"the sample file": must.Value(config.Load("../../../packaging/haven.yaml"))(t),
		"install.md":      must.Value(config.Parse("haven.yaml", []byte(page)))(t),
	} {
		if got, want := protection(c), protection(enter); got != want {
			t.Errorf("%s gives\n%s, and Enter\n%s", name, got, want)
		}
	}
}

func TestOnlyDecliningEveryProofAcceptsAPulledPlug(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*Plan)
		want   config.PlugPolicy
	}{
		"no":                  {func(*Plan) {}, config.PlugOperator},
		"no after --lease":    {func(p *Plan) { p.Lease, p.LeaseDecided = true, true }, config.PlugRestart},
		"no after --set":      {func(p *Plan) { p.Set = []string{"fencing.pulled_plug=restart"} }, config.PlugRestart},
		"flags, and no offer": {func(p *Plan) { p.LeaseDecided, p.WatchdogDecided = true, true }, config.PlugRestart},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, p := newMachine(t, "kvm-01"), newPlan(t)
			p.AskAboutPlug = func(PlugProofs) (PlugProofs, error) { return PlugProofs{}, nil }
			tt.change(&p)
			must.Value(m.Init(t.Context(), p))(t)
			if f := m.load().Fencing; f.PulledPlug != tt.want || f.Watchdog.Device != "" {
				t.Errorf("got %+v, want %s", f, tt.want)
			}
		})
	}
}

func TestInitWarnsThatAVirtualHostGetsNoLease(t *testing.T) {
	t.Parallel()
	m, p := newMachine(t, "kvm-01"), newPlan(t)
	m.found, p.Lease = virtualHost, true
	r, err := m.Init(t.Context(), p)
	must.NoError(t, err)
	if !r.Lease || !strings.Contains(strings.Join(r.Warnings, " "), "gets no storage lease") {
		t.Errorf("%+v", r)
	}
}

func TestRepeatedInitDoesNotTurnTheLeaseOn(t *testing.T) {
	t.Parallel()
	m, p := newMachine(t, "kvm-01"), newPlan(t)
	p.LeaseDecided = true
	_, err := m.Init(t.Context(), p)
	must.NoError(t, err)
	p.Lease = true
	_, err = m.Init(t.Context(), p)
	wantError(t, err, "fencing.lease is unset, not true")
}

func TestFastWatchdogFitsEveryProfile(t *testing.T) {
	t.Parallel()
	for profile, want := range map[string]time.Duration{"fast": 3 * time.Second, "normal": 3 * time.Second, "calm": 10 * time.Second} {
		m, p := newMachine(t, "kvm-01"), newPlan(t)
		p.Set = []string{"detection.profile=" + profile}
		p.AskAboutPlug = func(offer PlugProofs) (PlugProofs, error) {
			if setting := doctor.FastWatchdog.Setting(offer.LeastSilence); !strings.Contains(setting, "silence: "+want.String()) {
				t.Errorf("%s: the offer is %s", profile, setting)
			}
			return PlugProofs{Watchdog: doctor.FastWatchdog}, nil
		}
		_, err := m.Init(t.Context(), p)
		must.NoError(t, err)
		if got := m.load().Fencing.Watchdog.Silence; got != want {
			t.Errorf("%s: the silence is %s, want %s", profile, got, want)
		}
		p.Watchdog, p.WatchdogDecided = true, true
		_, err = m.Init(t.Context(), p) // A repetition with --watchdog=fast finds the same settings.
		must.NoError(t, err)
	}
}
