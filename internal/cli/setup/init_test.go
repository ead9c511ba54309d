package setup

import (
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestInit(t *testing.T) {
	t.Parallel()
	m, p := newMachine(t, "kvm-01.example.com"), newPlan(t)
	p.WatchdogDecided = true
	r, err := m.Init(t.Context(), p)
	must.NoError(t, err)
	if !r.Changed || r.Host != "kvm-01" || r.Action != haven.ActionReboot || r.BMC != p.BMC || r.Status == nil || len(m.units()) != 2 {
		t.Errorf("result %+v, units %v", r, m.units())
	}
	if !strings.Contains(r.PowerLoss, "haven config set 'fencing={watchdog:") || !strings.Contains(r.PowerLoss, "Cost:") {
		t.Errorf("proposal: %s", r.PowerLoss)
	}
	cfg := m.load()
	if _, err := pki.LoadCredentials("prod", pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, nil); err != nil {
		t.Error(err)
	}
	if s := cfg.Heartbeat.Stores; len(s) != 1 || s[0].Path != p.Store+"/.haven" || !exists(s[0].Path) || len(cfg.Warnings) != 1 { // that it is alone
		t.Errorf("stores %+v, warnings %v", s, cfg.Warnings)
	}
	if s := cfg.Response.Shutdown; s.RestartAfter.Minutes() != 10 || !s.Fence {
		t.Errorf("a host that does not return from a shutdown is not recovered: %+v", s)
	}
	before := m.files()
	for name, text := range before {
		info, err := os.Stat(filepath.Join(m.root, name))
		must.NoError(t, err)
		public := slices.Contains([]string{"etc/haven.yaml", "etc/ca.pem", "etc/host.pem"}, name)
		if strings.Contains(text, "bmc-secret") || !public && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, or the password in clear", name, info.Mode())
		}
	}

	for _, again := range []Plan{p, {}} {
		if r, err = m.Init(t.Context(), again); err != nil || r.Changed || !maps.Equal(before, m.files()) {
			t.Errorf("repeated: %+v, %v", r, err)
		}
	}
	delete(m.running, agentUnit)
	if r, err = m.Init(t.Context(), p); err != nil || !r.Changed || len(m.units()) != 2 || !maps.Equal(before, m.files()) {
		t.Errorf("with a stopped agent: %+v, %v", r, err)
	}
}

func TestInitRefusesOtherValues(t *testing.T) {
	t.Parallel()
	m, first := newMachine(t, "kvm-01"), newPlan(t)
	_, err := m.Init(t.Context(), first)
	must.NoError(t, err)
	before := m.files()
	for want, change := range map[string]func(*Plan){
		"member of cluster prod, not test": func(p *Plan) { p.Cluster = "test" },
		"is 10.0.0.11, not 10.0.0.99":      func(p *Plan) { p.Address = netip.MustParseAddr("10.0.0.99") },
		"does not have /mnt/other/.haven":  func(p *Plan) { p.Store = "/mnt/other" },
		"is 10.1.0.11, not 10.1.0.99":      func(p *Plan) { p.BMC = "10.1.0.99" },
		"the BMC password differs":         func(p *Plan) { p.BMCPassword = config.NewSecret("other") },
		"watchdog.timeout is 30s, not 8s":  func(p *Plan) { p.Watchdog = true },
		"'haven config set'":               func(p *Plan) { p.Set = []string{"restart.protect=opt-in"} },
	} {
		p := first
		change(&p)
		_, err := m.Init(t.Context(), p)
		wantError(t, err, want)
	}
	if !maps.Equal(before, m.files()) {
		t.Error("files were changed")
	}

	second := newMachine(t, "kvm-02")
	_, err = second.Init(t.Context(), first)
	wantError(t, err, "store of an existing cluster prod", "haven host add")
}

func TestInitChangesNothingIfACheckFails(t *testing.T) {
	t.Parallel()
	finds := func(change func(*doctor.Collected)) func(*machine, *Plan) {
		return func(m *machine, _ *Plan) { m.found = change }
	}
	device := func(d client.DeviceStatus) func(*machine, *Plan) {
		return finds(func(s *doctor.Collected) { s.Devices = []doctor.Devices{{Devices: []client.DeviceStatus{d}}} })
	}
	for want, fault := range map[string]func(*machine, *Plan){
		"called localhost":        func(m *machine, _ *Plan) { m.Hostname = "localhost.localdomain" },
		"not kvm-011":             func(_ *machine, p *Plan) { p.Name = "kvm-011" },
		"cluster":                 func(_ *machine, p *Plan) { p.Cluster = "my cluster" },
		"absolute path":           func(_ *machine, p *Plan) { p.Store = "nfs1" },
		"mount the shared":        func(_ *machine, p *Plan) { p.Store += "/missing" },
		"BMC password":            func(_ *machine, p *Plan) { p.BMCPassword = config.NewSecret(strings.Repeat("x", 21)) },
		"of":                      func(_ *machine, p *Plan) { p.Action = "of" },
		"KEY=VALUE":               func(_ *machine, p *Plan) { p.Set = []string{"restart.protect"} },
		"haven host add":          func(_ *machine, p *Plan) { p.Set = []string{"hosts.w={address: 10.0.0.2, role: witness}"} },
		"earlier installation":    func(m *machine, _ *Plan) { m.write("data/raft/log", "ledger") },
		"ca.key":                  func(m *machine, _ *Plan) { m.write("etc/ca.key", "key") },
		"is not overwritten":      func(m *machine, _ *Plan) { m.write("etc/haven.yaml", "nonsense: [") },
		"libvirt: no socket":      finds(func(s *doctor.Collected) { s.Facts[0].VMs = &doctor.VMManager{Error: "no socket"} }),
		"network: no interface":   finds(func(s *doctor.Collected) { s.Facts[0].Config.MissingAddress = "10.0.0.11" }),
		"bmc: wrong password":     device(client.DeviceStatus{Failed: "auth", Detail: "wrong password"}),
		"belongs to another host": device(client.DeviceStatus{Power: haven.PowerOff}),
		"watchdog: softdog": func(m *machine, p *Plan) {
			p.Watchdog, m.found = true, func(s *doctor.Collected) { s.Facts[0].Watchdog.Unusable = "softdog" }
		},
	} {
		t.Run(want, func(t *testing.T) {
			m, p := newMachine(t, "kvm-01"), newPlan(t)
			store := p.Store
			fault(m, &p)
			before := m.files()
			_, err := m.Init(t.Context(), p)
			wantError(t, err, want)
			if !maps.Equal(before, m.files()) || len(m.units()) > 0 || exists(store+"/.haven") {
				t.Errorf("left files %v and units %v", m.names(), m.units())
			}
		})
	}
}

func TestInitIgnoresACheck(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-01")
	m.Ignore, m.found = []string{"libvirt"}, func(s *doctor.Collected) { s.Facts[0].VMs = &doctor.VMManager{Error: "no socket"} }
	r, err := m.Init(t.Context(), newPlan(t))
	if err != nil || !strings.Contains(strings.Join(r.Warnings, " "), "libvirt: no socket") {
		t.Errorf("%+v, %v", r, err)
	}
}

// A directory in the place of a file stops a run at that step.
func TestInitResumes(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"etc/ca.key", "data/signer.pem", "etc/host.key", "etc/gossip.key", "data/settings.json", "etc/haven.yaml", helperUnit, agentUnit} {
		t.Run(step, func(t *testing.T) {
			m, p := newMachine(t, "kvm-01"), newPlan(t)
			m.found = func(*doctor.Collected) { m.write(step+"/in-the-way", "") }
			m.onStart = func(unit string) error {
				if unit != step {
					return nil
				}
				delete(m.running, unit)
				return errors.New("failed")
			}
			if _, err := m.Init(t.Context(), p); err == nil {
				t.Fatal("the step did not fail")
			}
			m.found, m.onStart = nil, nil
			must.NoError(t, os.RemoveAll(filepath.Join(m.root, step)))
			if r, err := m.Init(t.Context(), p); err != nil || !r.Changed || len(m.units()) != 2 || exists(m.layout().data(pendingFile)) {
				t.Fatalf("%+v, %v", r, err)
			}
			m.load()
			if r, err := m.Init(t.Context(), p); err != nil || r.Changed {
				t.Errorf("repeated: %+v, %v", r, err)
			}
		})
	}
}

func TestInitThatFailsAtTheStoreOverwritesNoKeyLater(t *testing.T) {
	t.Parallel()
	m, p := newMachine(t, "kvm-01"), newPlan(t)
	p.AskAboutPlug = func(PlugProofs) (PlugProofs, error) { // It comes after all checks.
		return PlugProofs{}, errors.Join(os.RemoveAll(p.Store), os.WriteFile(p.Store, nil, 0o600))
	}
	_, err := m.Init(t.Context(), p)
	wantError(t, err, "create the store")
	if was, err := m.layout().readPending(); err != nil || was.Command != "" {
		t.Errorf("'haven join' is blocked by %+v, %v", was, err)
	}
	m.write("etc/ca.key", "the operator's")
	_, err = m.Init(t.Context(), newPlan(t))
	wantError(t, err, "not overwritten", "ca.key")
}

func TestResumedInitKeepsTheKeysThatItFinds(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-01")
	m.write("data/"+pendingFile, `{"command": "init", "cluster": "prod"}`)
	m.write("etc/ca.key", "the operator's")
	_, err := m.Init(t.Context(), newPlan(t))
	must.NoError(t, err)
	if !slices.Contains(slices.Collect(maps.Values(m.files())), "the operator's") {
		t.Errorf("the key is in none of %v", m.names())
	}
}

func TestInitOffersTheWatchdog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ usable, accept bool }{{true, true}, {true, false}, {false, true}} {
		m, p := newMachine(t, "kvm-01"), newPlan(t)
		if !c.usable {
			m.found = func(s *doctor.Collected) { s.Facts[0].Watchdog.Users = []string{"sbd"} }
		}
		p.AskAboutPlug = func(offer PlugProofs) (PlugProofs, error) {
			if !c.accept {
				return PlugProofs{}, nil
			}
			return offer, nil
		}
		r, err := m.Init(t.Context(), p)
		must.NoError(t, err)
		w := m.load().Fencing.Watchdog
		if armed := w.Device == "auto" && w.Silence.Minutes() > 7 && w.CheckOnJoin; armed != r.Watchdog.Enabled || armed != (c.usable && c.accept) || armed != (r.PowerLoss == "") {
			t.Errorf("%+v: armed %v, proposal %q", c, armed, r.PowerLoss)
		}
	}
}

func TestOneRunAtATime(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-01")
	unlock, err := m.layout().lock()
	must.NoError(t, err)
	defer unlock()
	_, err = m.Init(t.Context(), newPlan(t))
	wantError(t, err, "is running on this host")
}

func TestFindAddress(t *testing.T) {
	t.Parallel()
	const routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\nbr0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\n"
	for interfaces, want := range map[string]string{
		"lo=127.0.0.1 virbr0=192.168.122.1 eth0=10.0.0.1,fe80::1": "10.0.0.1",
		"eth1=10.2.0.1 br0=2001:db8::1,10.0.0.1":                  "10.0.0.1",
		"eth0=2001:db8::1":                                        "2001:db8::1",
		"eth0=10.0.0.1 eth1=10.2.0.1":                             "this host has several addresses: 10.0.0.1 10.2.0.1",
		"lo=127.0.0.1":                                            "this host has no address that others could reach",
	} {
		var all []Interface
		for text := range strings.FieldsSeq(interfaces) {
			name, addrs, _ := strings.Cut(text, "=")
			ifc := Interface{Name: name}
			for a := range strings.SplitSeq(addrs, ",") {
				ifc.Addrs = append(ifc.Addrs, netip.MustParseAddr(a))
			}
			all = append(all, ifc)
		}
		if addr, err := FindAddress(all, routes); addr.String() != want && (err == nil || err.Error() != want) {
			t.Errorf("%s: got %v, %v; want %s", interfaces, addr, err, want)
		}
	}
}

func TestRepeatedInitKeepsTheFenceAction(t *testing.T) {
	t.Parallel()
	m, p := newMachine(t, "kvm-01"), newPlan(t)
	for _, p.Action = range []string{"off", ""} {
		r, err := m.Init(t.Context(), p)
		must.NoError(t, err)
		if got := m.load().Fencing.Action; got != haven.ActionOff || r.Action != haven.ActionOff {
			t.Errorf("with --fence-action %q, the cluster has %s and init reports %s", p.Action, got, r.Action)
		}
	}
}
