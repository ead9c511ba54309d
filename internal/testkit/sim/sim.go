package sim

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/simnet"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const clusterName = "sim"

// Result is the outcome of a scenario.
type Result struct {
	Violations []string
	Faults     int // the number of random faults drawn
	trace      *transcript
	Virtual    time.Duration
}

// Cluster is a running cluster.
type Cluster struct {
	World *world.World
	// outside is a machine that has no agent. Users take VMs there.
	outside *world.Machine

	t              *testing.T
	s              Scenario
	begun          time.Time
	net            *simnet.Net
	operator       *simnet.Machine
	hosts          []*Host
	hypervisors    []haven.HostID // sorted
	stores         []*store
	storesInUse    atomic.Pointer[[]*store] // see followStores
	pool           *diskPool
	datastores     []*datastore
	nfs            *nfsServer
	ceph           *ceph // nil without Scenario.Ceph
	cutDevices     cutDevices
	cloud          *Cloud
	config         *config.Config
	key            cluster.Key
	api            *client.Client
	apiDone        func()
	level          slog.Level
	trace          *transcript
	check          *checker
	memory         *memoryRule
	history        *history
	fork           atomic.Pointer[fork]
	rng            *rand.Rand
	rules          map[haven.VMID]rule // never changed after the beginning
	vms            userVMs
	wg             sync.WaitGroup
	cleanShutdowns sync.WaitGroup // clean shutdowns in progress

	mu              sync.Mutex
	hooks           map[int]func(Event)
	hookN           int
	bmcNetworkCut   map[haven.HostID]bool
	cuts            map[string]cut
	pendingUndos    []func()      // see undoOnce
	lostAt          time.Duration // when a data directory was lost last
	lastFaultChange time.Duration // when a fault began or ended last
	faults          int           // the number of random faults drawn
	ended           atomic.Bool   // the script is over, so no fault may begin
	quit            chan struct{}

	repairedAt time.Duration // when LeaveFaults repaired its first faults
}

// Run plays a scenario and fails the test, with the transcript, when a promise
// was broken.
func Run(t *testing.T, s Scenario) *Result {
	t.Helper()
	r := Play(t, s)
	for _, v := range r.Violations {
		t.Error(v)
	}
	if t.Failed() && s.Stream == nil {
		t.Logf("transcript of seed %d:\n%s", s.Seed, r.Transcript(true))
	}
	return r
}

// Transcript returns one line for each event, optionally with the agents' logs.
func (r *Result) Transcript(logs bool) string { return r.trace.text(logs) }

// Play runs a scenario in its own synctest bubble. Unlike Run, it only returns the violations.
func Play(t *testing.T, s Scenario) (r *Result) {
	t.Helper()
	if s.Hosts == 0 {
		s.Hosts = 3
	}
	if s.Init != nil {
		s.Guard, s.Founders = true, cmp.Or(s.Founders, s.Hosts+s.Witnesses)
		s.StorageLeases = s.StorageLeases || s.Init.Lease
	}
	if s.StorageLeases {
		s.NFS, s.Leases = true, cmp.Or(s.Leases, 90*time.Second)
	}
	if s.BootTakes == 0 {
		s.BootTakes = 4 * time.Second
	}
	if len(s.Datastores) > 0 {
		s.PoolApart = s.Datastores[0].Store != 1
	}
	if s.Stores == 0 {
		s.Stores = 1
	}
	if s.Link == (simnet.Link{}) {
		s.Link = simnet.Link{Latency: 300 * time.Microsecond, Jitter: 400 * time.Microsecond}
	}
	r = &Result{trace: &transcript{stream: s.Stream}}
	var c *Cluster
	inBubble(t, s, r.trace, func(t *testing.T) {
		c = newCluster(t, s, r.trace)
		defer func() {
			c.endHistory()
			c.close()
			r.Virtual, r.Faults = c.Now(), c.faults
			r.Violations = c.check.found()
		}()
		c.ready()
		if s.Script != nil {
			s.Script(c)
		}
		if !s.Unsettled {
			c.settle()
		}
		c.checkDowntime()
	})
	r.Violations = append(r.Violations, c.checkHistories()...)
	return r
}

func newCluster(t *testing.T, s Scenario, trace *transcript) *Cluster {
	c := &Cluster{
		t: t, s: s, begun: time.Now(), trace: trace, level: slog.LevelWarn,
		net: simnet.New(s.Seed, s.Link), rng: rand.New(rand.NewPCG(s.Seed, 0x9e3779b97f4a7c15)),
		hooks: map[int]func(Event){}, bmcNetworkCut: map[haven.HostID]bool{}, cuts: map[string]cut{}, quit: make(chan struct{}),
		rules: map[haven.VMID]rule{}, vms: newUserVMs(s.VMs), history: newHistory(),
	}
	if s.Logs {
		c.level = slog.LevelInfo
	}
	c.check, c.memory = newChecker(c), newMemoryRule(c)
	c.World = world.Observed(c.worldEvent)
	c.World.Leases(s.Leases)
	sum := sha256.Sum256([]byte("a key that guards nothing"))
	c.key = sum[:]
	c.pool, c.nfs = newDiskPool(c), newNFSServer(c)
	c.cloud = &Cloud{c: c, down: map[haven.HostID]bool{}, left: map[haven.HostID][]haven.VMID{}}
	for i := range s.Stores {
		c.stores = append(c.stores, newStore(c, i))
		c.stores[i].onNFS = s.NFS && i < s.Stores-s.BlockStores
	}
	c.addDatastores()
	ca, err := pki.NewCA(clusterName, pki.DefaultCALifetime)
	c.must(err)
	for i := range s.Hosts + s.Witnesses {
		c.addHost(i, ca)
	}
	c.outside = c.World.Add(outside, hostMiB)
	if s.Rules || s.StartAfter {
		c.drawRules()
	}
	yaml := c.yaml()
	if s.Cuts {
		yaml = withCutYAML(yaml)
	}
	if s.StorageLeases {
		yaml = strings.Replace(yaml, "  check_interval:", "  lease: true\n  check_interval:", 1)
	}
	if s.Config != nil {
		yaml = s.Config(yaml)
	}
	if !s.Guard && !strings.Contains(yaml, "start_guard:") { // libvirt does not ask, so no host may count as enforcing.
		yaml = strings.Replace(yaml, "restart: {", "restart: {start_guard: warn, ", 1)
	}
	c.config, err = config.Parse("sim.yaml", []byte(yaml))
	c.must(err)
	c.hypervisors = c.config.Hypervisors()
	c.found()
	c.openAPI(ca)
	c.wg.Go(c.sampling)
	for _, h := range c.hosts {
		h.PowerOn()
	}
	if s.Ceph {
		c.startCeph()
	}
	return c
}

func (c *Cluster) must(err error) {
	if err != nil {
		panic(err)
	}
}

func (c *Cluster) addHost(i int, ca *pki.CA) {
	h := &Host{
		c: c, n: i, ID: haven.HostID(fmt.Sprintf("kvm-%d", i+1)), Addr: netip.AddrFrom4(address(0, i)),
		Witness: i >= c.s.Hosts, raft: election.NewMemStorage(),
	}
	if h.Witness {
		h.ID = haven.HostID(fmt.Sprintf("vote-%d", i+1-c.s.Hosts))
	}
	h.Machine = c.World.Add(h.ID, hostMiB)
	h.Machine.MoveTakes(3 * time.Second) // long enough for a fault to interrupt a migration
	h.Machine.SetGate(h.gateBlocks)
	h.net = c.net.Add(h.Addr)
	h.addSparePaths()
	h.BMC, h.watchdog = newBMC(h, i), &watchdog{h: h}
	if !c.s.NoUUIDs {
		h.UUID = fencing.CleanUUID(string(h.BMC.guid))
	}
	for range c.s.Supplies {
		h.Outlets = append(h.Outlets, newOutlet(h))
	}
	pair, err := ca.IssueHost(h.ID, []netip.Addr{h.Addr}, cmp.Or(c.s.Certificates, pki.DefaultHostLifetime))
	c.must(err)
	h.creds, err = pki.NewCredentials(clusterName, ca.Pair().Cert, pair)
	c.must(err)
	h.ca = ca
	h.cert, err = tls.X509KeyPair(pair.Cert, pair.Key)
	c.must(err)
	c.hosts = append(c.hosts, h)
}

// address returns the IP address of the n-th machine on a simulated network. The operator has 10.0.0.250.
func address(network byte, n int) [4]byte {
	return [4]byte{10, network, byte(n / 200), byte(11 + n%200)}
}

func (c *Cluster) openAPI(ca *pki.CA) {
	c.operator = c.net.Add(netip.MustParseAddr("10.0.0.250"))
	c.operator.PowerOn()
	pair, err := ca.IssueOperator("sim", pki.RoleAdmin, pki.DefaultOperatorLifetime)
	c.must(err)
	creds, err := pki.NewCredentials(clusterName, ca.Pair().Cert, pair)
	c.must(err)
	tr := tlsmux.NewTransport(c.operator.Process(), creds, func(id haven.HostID) (string, bool) {
		h := c.Host(id)
		if h == nil {
			return "", false
		}
		return netip.AddrPortFrom(h.Addr, uint16(c.config.API.Port)).String(), true
	})
	c.api = client.New(tr)
	c.apiDone = func() { closeIdle(tr) }
}

func closeIdle(tr *http.Transport) { tr.CloseIdleConnections() }

// Grace is the start-up grace of simulated clusters.
const Grace = 3 * time.Second

func (c *Cluster) yaml() string {
	var stores []string
	for _, s := range c.heartbeatStores() {
		stores = append(stores, fmt.Sprintf("{name: %s, type: dir, path: /%s}", s.name, s.name))
	}
	var y strings.Builder
	fmt.Fprintf(&y, `
cluster: sim
data_dir: /sim
bootstrap_expect: %d
gossip: {port: 7946, key_file: /sim/gossip.key}
api: {port: 7947, ca_file: /sim/ca.pem, cert_file: /sim/host.pem, key_file: /sim/host.key}
helper: %s
heartbeat:
  stores: [%s]
detection: {start_up_grace: %s}
fencing:
  action: off
  levels: [[bmc]]
  check_interval: 20s
  pulled_plug: operator
  devices: {bmc: {driver: ipmi, username: haven, password_file: /sim/password}}
restart: {memory_reserve_mib: 256}
hosts:
`, len(c.hosts)/2+1, c.helperYAML(), strings.Join(stores, ", "), Grace)
	for i, h := range c.hosts {
		if h.Witness {
			fmt.Fprintf(&y, "  %s: {address: %s, role: witness}\n", h.ID, h.addressYAML())
			continue
		}
		fmt.Fprintf(&y, "  %s: {address: %s, fencing: {devices: {bmc: {address: %s}}}}\n", h.ID, h.addressYAML(), netip.AddrFrom4(address(1, i)))
	}
	return y.String()
}

// emit records an event, checks it and calls the hooks.
func (c *Cluster) emit(e Event) {
	e.At = c.Now()
	c.trace.add(e)
	for _, v := range c.check.see(e) {
		c.trace.add(Event{At: e.At, What: Violated, Host: e.Host, Text: v})
	}
	if cmd, is := e.Command.(ledger.FreeFenced); is && e.Refused == nil {
		c.checkFenced(cmd)
	}
	if proof, is := isLeaseProof(e); is {
		c.checkCutOff(proof)
	}
	c.memory.see(e)
	c.mu.Lock()
	if e.What == Fault || e.What == Heal {
		c.lastFaultChange = e.At
	}
	var hooks []func(Event)
	for _, n := range slices.Sorted(maps.Keys(c.hooks)) {
		hooks = append(hooks, c.hooks[n])
	}
	c.mu.Unlock()
	for _, f := range hooks {
		f(e)
	}
}

// worldEvent emits an event of the simulated world.
func (c *Cluster) worldEvent(e world.Event) {
	c.emit(Event{What: What(e.Kind), Host: e.Machine, Boot: e.Boot, VM: e.VM, Text: e.Text, Order: haven.Order{Name: string(e.How)}})
}

// applied emits a Commit event for each command of a log entry, when the first agent applies it.
func (c *Cluster) applied(h *Host, at ledger.Position, entry []byte, results []error) {
	if !c.check.first(at, h.ID, c.forked(h)) {
		return
	}
	cmds, err := ledger.Decode(entry)
	c.must(err)
	for i, cmd := range cmds {
		text := describe(cmd)
		if results[i] != nil {
			text += " -- REFUSED: " + results[i].Error()
		}
		c.emit(Event{What: Commit, Host: h.ID, Index: at.Index, Command: cmd, Refused: results[i], Text: fmt.Sprintf("%d/%d %s", at.Index, at.Term, text)})
	}
}

// fail records that the simulation itself cannot go on.
func (c *Cluster) fail(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.check.violate("SIM", "%s", text)
	c.trace.add(Event{At: c.Now(), What: Violated, Text: text})
}

// vmMiB is the memory of a simulated VM, and hostMiB that of a host.
const (
	vmMiB   = 512
	hostMiB = 16384
)

// ready waits until the cluster is up, protects its VMs and trusts its BMCs.
func (c *Cluster) ready() {
	up := c.Until("a master that knows all hosts", time.Minute, func() bool {
		registered := 0
		c.Ledger(func(s *ledger.State) { registered = len(s.Hosts) })
		return c.Master() != nil && registered == len(c.Members())
	})
	if !up {
		return
	}
	hosts := c.memberHypervisors()
	for i := range c.s.VMs {
		c.UserStart(hosts[i%len(hosts)], i+1)
	}
	c.Until("VMs that are protected, and boards that are known", time.Minute, func() bool {
		vms, boards := 0, 0
		c.Ledger(func(s *ledger.State) {
			vms = len(s.VMs)
			for _, h := range s.Hosts {
				if h.Power.GUID != "" {
					boards++
				}
			}
		})
		return c.declared() && vms == c.s.VMs && (boards == len(hosts) || c.s.Supplies > 0 || len(c.config.Fencing.Levels) == 0) // outlets have no GUID
	})
	if c.s.Supplies > 0 {
		c.Sleep(30 * time.Second) // Wait until every outlet has been read as on.
	}
	if len(c.Members()) == 2 && len(hosts) == 2 && !c.s.NoHeartbeats && !c.s.NoStoreVote {
		c.Until("the store's vote", time.Minute, c.StoreVotes)
	}
	c.Sleep(Grace)
}

// close ends everything and lets the bubble run empty.
func (c *Cluster) close() {
	close(c.quit)
	for _, h := range c.hosts {
		h.HangDisk(false)
		h.mu.Lock()
		h.stopped = true
		h.mu.Unlock()
		h.powerLost("the simulation ends")
		c.repairDatastores(h)
		for _, s := range c.stores {
			s.set(h.ID, "")
		}
	}
	c.apiDone()
	c.operator.PowerOff()
	done := make(chan struct{})
	go func() { c.wg.Wait(); close(done) }()
	// What production code left behind must end within its own bounds.
	select {
	case <-done:
	case <-time.After(10 * time.Minute):
		c.fail("goroutines did not end within 10 minutes of virtual time")
		fmt.Fprintln(os.Stderr, c.trace.text(true))
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2)
		panic("goroutines are left")
	}
	pass(3 * time.Minute)
	c.net.Close()
}
