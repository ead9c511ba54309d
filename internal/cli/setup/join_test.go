package setup

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

// inviter is a cluster that Init made, with one invitation for kvm-02.
type inviter struct {
	t          *testing.T
	first      *machine
	store      config.Store
	preview    enroll.Preview
	token      enroll.Token
	key        []byte // that the token is bound to
	listed     bool
	noWatchdog bool // what the redemption asked for
	// onRedeem runs after the host is listed. Its error is a lost answer.
	onRedeem       func() error
	withdrawErr    error
	stopHeartbeats func()
}

func newInviter(t *testing.T, role haven.Role) *inviter {
	t.Helper()
	c := &inviter{t: t, first: newMachine(t, "kvm-01")}
	_, err := c.first.Init(t.Context(), newPlan(t))
	must.NoError(t, err)
	cfg := c.first.load()
	cache, err := config.ReadCache(cfg.DataDir)
	must.NoError(t, err)
	entry := "{address: 10.0.0.12, fencing: {devices: {bmc: {address: 10.1.0.12}}}}"
	if role == haven.RoleWitness {
		entry = "{address: 10.0.0.12, role: witness}"
	}
	cache.Settings, err = cache.Settings.Set("hosts.kvm-02", entry)
	must.NoError(t, err)
	c.preview = enroll.Preview{
		Cluster: "prod", Host: "kvm-02", Role: role, Address: netip.MustParseAddr("10.0.0.12"), Signer: true, Cache: config.EncodeCache(cache),
	}
	creds, err := pki.LoadCredentials("prod", pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, slog.New(slog.DiscardHandler))
	must.NoError(t, err)
	c.token = enroll.Token{Cluster: "prod", Host: "kvm-02", Addresses: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.11:7947")}}
	c.token.Pin, err = creds.Pin()
	must.NoError(t, err)
	c.store = cfg.Heartbeat.Stores[0]
	c.heartbeat()
	return c
}

// heartbeat writes the first host's heartbeats.
func (c *inviter) heartbeat() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c.stopHeartbeats = func() { cancel(); wg.Wait() }
	c.t.Cleanup(c.stopHeartbeats)
	wg.Go(func() {
		err := c.first.withStore(c.store, "prod", func(child *storagebeat.Child) error {
			contents, err := child.ReadAll(ctx)
			b := storagebeat.Heartbeat{Store: contents.Identity.ID, Host: "kvm-01", Writer: storagebeat.WriterAgent, Boot: "boot", State: "state", Incarnation: 1, Interval: 20 * time.Second}
			for tick := time.Tick(50 * time.Millisecond); err == nil; <-tick {
				b.Sequence++
				raw := storagebeat.RawHeartbeat{Host: b.Host, Writer: b.Writer}
				if raw.Data, err = storagebeat.Encode(b); err == nil {
					err = child.Write(ctx, raw)
				}
			}
			return err
		})
		if ctx.Err() == nil {
			c.t.Errorf("write heartbeats: %v", err)
		}
	})
}

func (c *inviter) invitation() Invitation {
	return Invitation{Token: c.token, Dial: func(context.Context) (Cluster, error) { return c, nil }}
}

func (c *inviter) Preview(_ context.Context, a enroll.Applicant) (enroll.Preview, error) {
	p := c.preview
	if c.key != nil && !bytes.Equal(c.key, a.Key) {
		return p, enroll.ErrUsed
	}
	p.Time, p.Joined = time.Now(), c.listed
	return p, nil
}

func (c *inviter) Redeem(ctx context.Context, a enroll.Applicant) (g enroll.Grant, err error) {
	if _, err := c.Preview(ctx, a); err != nil {
		return g, err
	}
	c.key, c.listed, c.noWatchdog = a.Key, true, a.NoWatchdog
	files := c.first.files()
	ca, err := pki.ParseCA(pki.Pair{Cert: []byte(files["etc/ca.pem"]), Key: []byte(files["etc/ca.key"])})
	must.NoError(c.t, err)
	pair, err := ca.IssueSigner(time.Hour)
	must.NoError(c.t, err)
	signer, err := pki.ParseSigner("prod", pair)
	must.NoError(c.t, err)
	csr, err := pki.NewRequest("prod", a.Host, c.preview.Address, a.Key)
	must.NoError(c.t, err)
	request, err := pki.ParseRequest(csr)
	must.NoError(c.t, err)
	g = enroll.Grant{CA: []byte(files["etc/ca.pem"]), GossipKeys: []byte(files["etc/gossip.key"]), HelperPassword: []byte("pw\n"), Cache: c.preview.Cache}
	if g.Certificate, err = signer.SignHost(a.Host, []netip.Addr{c.preview.Address}, request.Key, time.Hour); err == nil && c.onRedeem != nil {
		err = c.onRedeem()
	}
	return g, err
}

func (c *inviter) Withdraw(ctx context.Context, _ enroll.Applicant) error {
	if err := errors.Join(ctx.Err(), c.withdrawErr); err != nil {
		return err
	}
	c.listed = false
	return nil
}

// joins expects a join to succeed, and a second one to change nothing.
func (c *inviter) joins(m *machine, units ...string) {
	c.t.Helper()
	r, err := m.Join(c.t.Context(), c.invitation())
	if err != nil || !r.Changed || !c.listed || r.Status == nil || !slices.Equal(m.units(), units) {
		c.t.Fatalf("%+v, %v, units %v", r, err, m.units())
	}
	cfg, before := m.load(), m.files()
	if before["etc/host.key"] != string(c.key) || len(cfg.Peers) != 1 || before["etc/join.key"]+before["data/"+pendingFile] != "" {
		c.t.Errorf("files %v, peers %v", m.names(), cfg.Peers)
	}
	if r, err = m.Join(c.t.Context(), c.invitation()); err != nil || r.Changed || !maps.Equal(before, m.files()) {
		c.t.Errorf("repeated: %+v, %v", r, err)
	}
}

func TestJoin(t *testing.T) {
	t.Parallel()
	c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02.example.com")
	c.joins(m, helperUnit, agentUnit)

	_, err := newMachine(t, "kvm-02").Join(t.Context(), c.invitation())
	if !errors.Is(err, enroll.ErrUsed) {
		t.Errorf("a second machine: %v", err)
	}
	_, err = m.Join(t.Context(), newInviter(t, haven.RoleHypervisor).invitation())
	wantError(t, err, "another cluster that is also called prod")
}

func TestWitnessNeedsNoStoreAndNoHelper(t *testing.T) {
	t.Parallel()
	c := newInviter(t, haven.RoleWitness)
	c.stopHeartbeats()
	must.NoError(t, os.RemoveAll(c.store.Path))
	c.joins(newMachine(t, "kvm-02"), agentUnit)
}

func TestJoinChecksBeforeItUsesTheToken(t *testing.T) {
	t.Parallel()
	for want, fault := range map[string]func(*inviter, *machine){
		"the token is for kvm-02": func(_ *inviter, m *machine) { m.Hostname = "kvm-03" },
		"earlier installation":    func(_ *inviter, m *machine) { m.write("etc/gossip.key", "old") },
		"clock: this host's clock is 1h0m": func(_ *inviter, m *machine) {
			m.Now = func() time.Time { return time.Now().Add(time.Hour) }
		},
		"libvirt: no socket": func(_ *inviter, m *machine) {
			m.found = func(s *doctor.Collected) { s.Facts[0].VMs = &doctor.VMManager{Error: "no socket"} }
		},
		"port 7946": func(_ *inviter, m *machine) {
			m.found = func(s *doctor.Collected) { s.Facts[0].Reach = []doctor.Reach{{GossipTCP: doctor.AnswerSilent}} }
		},
		"device bmc: no answer": func(c *inviter, _ *machine) {
			c.preview.Devices = []enroll.DeviceTest{{Device: "bmc", Error: "no answer"}}
		},
		"belongs to another host": func(c *inviter, _ *machine) { c.preview.Devices = []enroll.DeviceTest{{Device: "bmc", Power: "off"}} },
		"store is not at": func(c *inviter, _ *machine) {
			c.stopHeartbeats()
			must.NoError(c.t, os.RemoveAll(c.store.Path))
		},
		"store: ": func(c *inviter, m *machine) { // A copy has heartbeats that do not change.
			c.stopHeartbeats()
			m.Timeout = 2 * pollInterval
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
			fault(c, m)
			before := m.files()
			_, err := m.Join(t.Context(), c.invitation())
			wantError(t, err, want)
			if c.key != nil || !maps.Equal(before, m.files()) || len(m.units()) > 0 {
				t.Errorf("token used: %v; files %v; units %v", c.key != nil, m.names(), m.units())
			}
		})
	}
}

func TestFailedJoinIsTakenBack(t *testing.T) {
	t.Parallel()
	failed := errors.New("injected")
	steps := map[string]func(*inviter, *machine, context.CancelFunc){
		"lost answer": func(c *inviter, _ *machine, _ context.CancelFunc) { c.onRedeem = func() error { return failed } },
		"never healthy": func(_ *inviter, m *machine, _ context.CancelFunc) {
			m.onStart = func(string) error { m.unhealthy, m.Timeout = true, time.Millisecond; return nil }
		},
		"interrupt": func(_ *inviter, m *machine, cancel context.CancelFunc) {
			m.onStart = func(string) error { m.unhealthy = true; cancel(); return nil }
		},
	}
	for _, file := range []string{"etc/host.key", "etc/host.pem", "etc/ca.pem", "etc/gossip.key", "etc/helper.password", "data/settings.json", "etc/haven.yaml"} {
		steps[file] = func(c *inviter, m *machine, _ context.CancelFunc) {
			c.onRedeem = func() error { return os.MkdirAll(filepath.Join(m.root, file, "in-the-way"), 0o700) }
		}
	}
	for _, unit := range []string{helperUnit, agentUnit} {
		steps[unit] = func(_ *inviter, m *machine, _ context.CancelFunc) {
			m.onStart = func(starting string) error { return map[string]error{unit: failed}[starting] }
		}
	}
	for name, fail := range steps {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
			m.write("data/taken-over.json", "kept")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			fail(c, m, cancel)
			_, err := m.Join(ctx, c.invitation())
			wantError(t, err, "was undone")
			if c.listed || len(m.units()) > 0 || !slices.Equal(m.names(), []string{"data/taken-over.json", "etc/join.key"}) {
				t.Errorf("listed: %v; units %v; files %v", c.listed, m.units(), m.names())
			}
			c.onRedeem, m.onStart, m.unhealthy, m.Timeout = nil, nil, false, time.Minute
			c.joins(m, helperUnit, agentUnit)
		})
	}
}

// The cluster refuses to take back the join of an agent that has registered, or is out of reach.
// The host is then in the state in which a killed run leaves it.
func TestJoinResumes(t *testing.T) {
	t.Parallel()
	for _, started := range []bool{false, true} {
		c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
		c.withdrawErr = errors.New("refused")
		if started {
			m.onStart = func(string) error { m.unhealthy, m.Timeout = true, time.Millisecond; return nil }
		} else {
			c.onRedeem = func() error { return errors.New("lost answer") }
		}
		_, err := m.Join(t.Context(), c.invitation())
		wantError(t, err, "could not be undone", "haven host remove kvm-02")
		if m.running[agentUnit] != started {
			t.Errorf("units %v", m.units())
		}
		_, err = m.Init(t.Context(), newPlan(t))
		wantError(t, err, "repeat 'haven join'")
		c.onRedeem, m.onStart, m.unhealthy, m.Timeout = nil, nil, false, time.Minute
		c.joins(m, helperUnit, agentUnit)
	}
}

func TestRemovedHostJoinsAgain(t *testing.T) {
	t.Parallel()
	for _, knows := range []bool{true, false} {
		c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
		c.joins(m, helperUnit, agentUnit)
		m.write("data/raft/log", "old ledger")
		m.write("data/taken-over.json", "kept")
		if knows {
			m.write("data/"+removedFile, "")
		}
		c.key, c.listed = nil, false
		delete(m.running, agentUnit)
		c.joins(m, helperUnit, agentUnit)
		files := m.files()
		moved := slices.ContainsFunc(m.names(), func(n string) bool { return strings.HasPrefix(n, "data/former-") && files[n] == "old ledger" })
		if !moved || files["data/raft/log"] != "" || files["data/taken-over.json"] != "kept" {
			t.Errorf("files %v", m.names())
		}
	}
}

func TestRemovedHostJoinsAtANewAddress(t *testing.T) {
	t.Parallel()
	c, m := newInviter(t, haven.RoleWitness), newMachine(t, "kvm-02")
	c.joins(m, agentUnit)
	in := c.invitation()
	in.Address = netip.MustParseAddr("10.0.0.22")
	_, err := m.Join(t.Context(), in)
	wantError(t, err, "haven host set-address kvm-02 10.0.0.22")

	// It is removed while it is off, so its files are still those of a member.
	delete(m.running, agentUnit)
	cache, err := config.ReadCache(m.load().DataDir)
	must.NoError(t, err)
	cache.Settings, err = cache.Settings.Set("hosts.kvm-02.address", in.Address.String())
	must.NoError(t, err)
	c.key, c.listed, c.preview.Address, c.preview.Cache = nil, false, in.Address, config.EncodeCache(cache)
	if _, err := m.Join(t.Context(), in); err != nil || m.load().Hosts["kvm-02"].Address != in.Address {
		t.Fatal(err)
	}
}

func TestJoinWithAnOfflineCA(t *testing.T) {
	t.Parallel()
	c, m := newInviter(t, haven.RoleWitness), newMachine(t, "kvm-02")
	c.preview.Signer = false
	in := c.invitation()
	_, err := m.Join(t.Context(), in)
	wantError(t, err, "join.csr", "--cert")
	files := m.files()
	if _, err := pki.ParseRequest([]byte(files["etc/join.csr"])); err != nil || c.key != nil {
		t.Fatal(err, c.key)
	}
	in.Certificate = []byte("signed")
	if _, err = m.Join(t.Context(), in); err != nil || string(c.key) != files["etc/join.key"] {
		t.Errorf("the request's key did not join: %v", err)
	}
}

func TestThirdHostWaitsUntilTheStoreNoLongerVotes(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-03")
	m.running[agentUnit], m.running[helperUnit] = true, true
	servers := []client.RaftServer{{Host: "kvm-01", Voter: true}}
	views := []client.Raft{{}, {Servers: servers, Store: &client.StoreVote{Store: "nfs1"}}, {Servers: servers}}
	m.Get = func(ctx context.Context, path string, out any) error {
		switch out := out.(type) {
		case *client.Raft:
			*out, views = views[0], views[1:]
		case *client.Status:
			*out = client.Status{Master: "kvm-01", Hosts: 3, HostsUp: 3}
		default:
			return m.get(ctx, path, out)
		}
		return nil
	}
	must.NoError(t, m.startAndAwaitHealthy(t.Context(), &Result{Host: "kvm-03", Role: haven.RoleHypervisor, Changed: true}))
	if len(views) > 0 {
		t.Errorf("the join ended before the view %+v", views[0])
	}
}
