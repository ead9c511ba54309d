package setup

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestInitOffersRedfish(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		scheme, password, laterHosts, problem string
		declined, gone                        bool
	}{
		"IPMI is silent":    {laterHosts: "ipmi"},
		"a URL":             {scheme: "https://", laterHosts: "ipmi"},
		"too long for IPMI": {password: strings.Repeat("x", 30), laterHosts: "redfish"},
		"declined":          {declined: true, problem: "declined"},
		"wrong address":     {gone: true, problem: "no answer, and nothing answers Redfish"},
	} {
		t.Run(name, func(t *testing.T) {
			bmc, err := redfishtest.Start("127.0.0.1:0", redfishtest.Config{})
			must.NoError(t, err)
			defer bmc.Close()
			if tt.gone {
				must.NoError(t, bmc.Close())
			}
			m, p, accepted := newMachine(t, "kvm-01"), newPlan(t), false
			m.DialBMC, p.Store, p.BMC, p.BMCPassword = netx.Real{}.DialContext, "", tt.scheme+bmc.Addr(), config.NewSecret("pw"+tt.password)
			m.Examine = func(ctx context.Context, path string) (doctor.Collected, error) {
				cfg, err := config.Load(path)
				must.NoError(t, err)
				seen, err := m.havend(ctx, path)
				if cfg.Hosts["kvm-01"].Fencing.Devices[bmcDevice].Driver == "ipmi" {
					seen.Devices = []doctor.Devices{{Devices: []client.DeviceStatus{{Device: bmcDevice, Failed: failureUnreachable, Detail: "no answer"}}}}
				} else if !accepted {
					t.Error("havend logs in before the key is accepted")
				}
				return seen, err
			}
			p.AcceptKey = func(key client.BMCKey) error {
				if accepted = !tt.declined && key.Pin == bmc.Pin(); !accepted {
					return errors.New("declined")
				}
				return nil
			}
			_, err = m.Init(t.Context(), p)
			if tt.problem != "" {
				if wantError(t, err, tt.problem); len(m.names()) > 0 {
					t.Errorf("it left %v", m.names())
				}
				return
			}
			must.NoError(t, err)
			cfg := m.load()
			if own := cfg.Hosts["kvm-01"].Fencing.Devices[bmcDevice]; own.Driver != "redfish" || own.Redfish.Pin != bmc.Pin() || cfg.Fencing.Devices[bmcDevice].Driver != tt.laterHosts {
				t.Errorf("settings %v", cfg.Settings())
			}
			for _, p.BMCPin = range []string{"", bmc.Pin()} {
				if r, err := m.Init(t.Context(), p); err != nil || r.Changed {
					t.Errorf("repeated with pin %q: %+v, %v", p.BMCPin, r, err)
				}
			}
		})
	}
}
