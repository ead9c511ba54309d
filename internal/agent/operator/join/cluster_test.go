package join_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/fencing/redfish"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/simnet"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	clusterPassword = "cluster-bmc-secret"
	helperPassword  = "a-long-password-for-the-helpers"
	seed            = `
cluster: prod
helper: {username: haven}
fence_without_store: true
fencing:
  action: off
  levels: [[bmc]]
  devices: {bmc: {driver: ipmi, username: haven, password_file: "secret:bmc"}}
hosts:
  h1: {address: 10.0.0.1, fencing: {devices: {bmc: {address: 10.1.0.1}}}}
`
	localFile = `
cluster: prod
data_dir: %[1]s
gossip: {key_file: %[1]s/gossip.key}
api: {ca_file: %[1]s/ca.pem, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key}
helper: {cert_file: %[1]s/host.pem, key_file: %[1]s/host.key, password_file: %[1]s/helper.password}
`
)

// testCluster is a cluster of real agents with real files, on a simulated network and in virtual time. It starts
// as 'haven init' leaves it: with the one host h1.
type testCluster struct {
	t           *testing.T
	net         *simnet.Net
	world       *world.World
	ca          *pki.CA
	hosts       map[int]*host
	workstation *simnet.Process // the operator's machine

	mu  sync.Mutex
	log bytes.Buffer
}

// host is machine n: hN at 10.0.0.N, with its BMC at 10.1.0.N.
type host struct {
	id      haven.HostID
	addr    netip.Addr
	dir     string
	machine *simnet.Machine
	key     []byte
	agent   *agent.Agent
	creds   *pki.Credentials
	stop    func()
}

func (s *testCluster) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *testCluster) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func withCluster(t *testing.T, withSigner bool, run func(*testCluster)) {
	t.Helper()
	withClusterSettings(t, seed, withSigner, run)
}

func withClusterSettings(t *testing.T, settings string, withSigner bool, run func(*testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &testCluster{t: t, net: simnet.New(1, simnet.Link{Latency: time.Millisecond}), world: world.New(func(string) {}), hosts: map[int]*host{}}
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(s.logged())
			}
			time.Sleep(5 * time.Minute) // Lets the timers of closed connections run out.
			s.net.Close()
		})
		s.workstation = s.addMachine("10.0.0.200").Process()
		t.Cleanup(s.workstation.Kill)
		first := s.host(1, clusterPassword)
		f := must.Value(pki.NewCluster("prod", first.id, []netip.Addr{first.addr}))(s.t)
		s.ca, first.key = must.Value(pki.ParseCA(f.CA))(s.t), f.Host.Key
		if withSigner {
			must.NoError(s.t, pki.SaveSigner(f.Signer, first.dir))
		}
		key := bytes.Repeat([]byte{7}, 32)
		s.start(first, enroll.Grant{
			Certificate: f.Host.Cert, CA: f.CA.Cert, GossipKeys: base64.StdEncoding.AppendEncode(nil, key), HelperPassword: []byte(helperPassword),
			Cache: config.EncodeCache(config.Cache{
				Version: 1, Seed: true, Settings: must.Value(config.ParseSettings("seed", []byte(settings)))(s.t),
				Secrets: map[string][]byte{"bmc": must.Value(config.SealSecret([][]byte{key}, "bmc", config.NewSecret(clusterPassword)))(s.t)},
			}),
		})
		s.until("the settings are in the ledger", func() bool { return s.state(first).Settings != nil })
		run(s)
	})
}

func (s *testCluster) addMachine(addr string) *simnet.Machine {
	m := s.net.Add(netip.MustParseAddr(addr))
	m.PowerOn()
	return m
}

// host adds machine n, and a BMC with the given password.
func (s *testCluster) host(n int, password string) *host {
	h := &host{id: haven.HostID(fmt.Sprint("h", n)), addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}), dir: s.t.TempDir(), key: must.Value(pki.NewHostKey())(s.t)}
	h.machine, s.hosts[n] = s.addMachine(h.addr.String()), h
	at := fmt.Sprint("10.1.0.", n)
	bmc := must.Value(ipmitest.Serve(must.Value(s.addMachine(at).Process().ListenPacket("udp", at+":623"))(s.t), ipmitest.Config{
		Accounts: []ipmitest.Account{{Name: "haven", Password: password, Privilege: ipmitest.Operator}},
		GUID:     [16]byte{0xa1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, byte(n)},
	}))(s.t)
	s.t.Cleanup(func() { _ = bmc.Close() })
	return h
}

// start writes a grant's files and starts the host's agent from them.
func (s *testCluster) start(h *host, g enroll.Grant) {
	s.t.Helper()
	for name, data := range map[string][]byte{
		"haven.yaml": fmt.Appendf(nil, localFile, h.dir), "ca.pem": g.CA, "host.pem": g.Certificate, "host.key": h.key,
		"gossip.key": g.GossipKeys, "helper.password": g.HelperPassword, filepath.Base(config.CachePath(h.dir)): g.Cache,
	} {
		must.NoError(s.t, os.WriteFile(filepath.Join(h.dir, name), data, 0o600))
	}
	cfg, cache := must.Value(config.Load(filepath.Join(h.dir, "haven.yaml")))(s.t), must.Value(config.ReadCache(h.dir))(s.t)
	log, process, began := slog.New(slog.NewTextHandler(s, nil)).With("on", h.id), h.machine.Process(), time.Now()
	h.creds = must.Value(pki.LoadCredentials("prod", pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, log))(s.t)
	machine := s.world.Add(h.id, 4096)
	machine.PowerOn()
	_, boot := machine.On()
	d := agent.Deps{
		Config: cfg, Host: h.id, Boot: boot, Version: "test", State: haven.StateID("state-" + h.id), Incarnation: 1,
		Net: process, Credentials: h.creds, GossipKeys: must.Value(keyring.LoadGossipKeys(cfg.Gossip.KeyFile))(s.t), GossipKeyFile: cfg.Gossip.KeyFile,
		RereadGossipKeys: func() ([]cluster.Key, error) { return keyring.LoadGossipKeys(cfg.Gossip.KeyFile) },
		Raft:             election.NewMemStorage(), Journal: vmrestart.FileJournal{Path: filepath.Join(h.dir, "orders.json")},
		Boottime: func() time.Duration { return time.Since(began) }, Metrics: prom.NewMetrics(), Log: log,
		Secrets: config.NewSecrets(log), Settings: &cache, SignerFile: pki.SignerFile(h.dir), Fences: bmcBuilder(process),
	}
	fakehost.Attach(&d, machine)
	keys, _, err := config.LoadGossipKeys(cfg.Gossip.KeyFile)
	must.NoError(s.t, err)
	d.Secrets.Replace(must.Value(config.OpenSecrets(keys, cache.Secrets))(s.t))
	h.agent = must.Value(agent.New(d))(s.t)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- h.agent.Run(ctx) }()
	h.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			log.Warn("agent ended", "error", err)
		}
		process.Kill()
	})
	s.t.Cleanup(h.stop)
}

// udpDialer adds connected UDP sockets to the simulated network.
type udpDialer struct{ *simnet.Process }

type udpConn struct {
	net.PacketConn
	to net.Addr
}

func (d udpDialer) DialContext(_ context.Context, network, addr string) (net.Conn, error) {
	socket, err := d.ListenPacket(network, "0.0.0.0:0")
	return udpConn{socket, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(addr))}, err
}

func (c udpConn) RemoteAddr() net.Addr        { return c.to }
func (c udpConn) Write(p []byte) (int, error) { return c.WriteTo(p, c.to) }

func (c udpConn) Read(p []byte) (int, error) {
	n, _, err := c.ReadFrom(p)
	return n, err
}

func bmcBuilder(from *simnet.Process) power.Builder {
	return func(cfg *config.Config, secrets *config.Secrets, id haven.HostID) (power.HostDevices, error) {
		d := cfg.Hosts[id].Fencing.Devices["bmc"]
		if len(cfg.Hosts[id].Fencing.Levels) == 0 {
			return power.HostDevices{}, nil
		}
		if d.Driver == "redfish" {
			at := d.Address.String() + ":443"
			driver, err := redfish.New(redfish.Config{Net: from, Address: at, Username: d.Username, Password: secrets.File(d.PasswordFile).Text, Pin: d.Redfish.Pin})
			return power.HostDevices{Levels: [][]power.Device{{{Name: "bmc", Key: at, Address: at, Driver: driver, Chassis: true}}}}, err
		}
		at := d.Address.String() + ":623"
		driver, err := ipmi.New(ipmi.Config{Net: udpDialer{from}, Address: at, Username: d.Username, Password: secrets.File(d.PasswordFile).Text})
		return power.HostDevices{Levels: [][]power.Device{{{Name: "bmc", Key: at, Address: at, Driver: driver, Chassis: true}}}}, err
	}
}

func (s *testCluster) until(what string, is func() bool) {
	s.t.Helper()
	for end := time.Now().Add(2 * time.Minute); !is(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (s *testCluster) state(h *host) *ledger.State {
	state, _, err := ledger.ReadSnapshot(must.Value(h.agent.Ledger().Snapshot())(s.t))
	must.NoError(s.t, err)
	return state
}

// as sends a request to a host's agent with the given credentials. A nil body makes it a GET.
func (s *testCluster) as(creds *pki.Credentials, to *host, path string, in, out any) error {
	transport := tlsmux.NewTransport(s.workstation, creds, func(haven.HostID) (string, bool) { return net.JoinHostPort(to.addr.String(), "7947"), true })
	defer transport.CloseIdleConnections()
	method := http.MethodPost
	if in == nil {
		method = http.MethodGet
	}
	return client.New(transport).Do(s.t.Context(), to.id, method, path, in, out, client.MaxAnswerBytes)
}

func (s *testCluster) admin(to *host, path string, in, out any) error {
	return s.as(must.Value(pki.NewCredentials("prod", s.ca.Pair().Cert, must.Value(s.ca.IssueOperator("maria", pki.RoleAdmin, time.Hour))(s.t)))(s.t), to, path, in, out)
}

// invite invites a host, with its BMC unless it is a witness.
func (s *testCluster) invite(h *host, q client.InviteAct) enroll.Token {
	s.t.Helper()
	if q.Host = h.id; !q.Witness {
		q.BMC = strings.Replace(h.addr.String(), "10.0.", "10.1.", 1)
	}
	var answer client.NewInvitation
	must.NoError(s.t, s.admin(s.hosts[1], client.PathInvitations, q, &answer))
	return must.Value(enroll.ParseToken(answer.Token))(s.t)
}

func (s *testCluster) dial(from *host, t enroll.Token) (*enroll.Client, error) {
	process := from.machine.Process()
	s.t.Cleanup(process.Kill)
	return enroll.Dial(s.t.Context(), process.DialContext, t)
}

func (s *testCluster) redeem(h *host, t enroll.Token, a enroll.Applicant) (enroll.Grant, error) {
	c, err := s.dial(h, t)
	if err != nil {
		return enroll.Grant{}, err
	}
	if a.Key == nil {
		a.Key = h.key
	}
	return c.Redeem(s.t.Context(), a)
}

// join redeems a token, starts the agent and waits until it has registered.
func (s *testCluster) join(h *host, t enroll.Token) {
	s.t.Helper()
	g, err := s.redeem(h, t, enroll.Applicant{})
	must.NoError(s.t, err)
	s.start(h, g)
	s.until(string(h.id)+" is registered", func() bool { return s.state(s.hosts[1]).Hosts[h.id] != nil || s.state(h).Hosts[h.id] != nil })
}

// wantRefused fails the test unless err is the given error, if any, and contains the text.
func (s *testCluster) wantRefused(what string, err, is error, text string) {
	s.t.Helper()
	if err == nil || is != nil && !errors.Is(err, is) || !strings.Contains(err.Error(), text) {
		s.t.Errorf("%s: got %v, want %v with %q", what, err, is, text)
	}
}
