package upgrade

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/stores"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	apiPort = 7947
	bmcPort = 6623
	// leaverName is the name in the certificate of cluster.leaver.
	leaverName = "leaver"
	// patience bounds each wait. It is long: the machine may be busy.
	patience = 5 * time.Minute
	// retryEvery is the interval at which a wait checks its condition.
	retryEvery = 200 * time.Millisecond
)

const storeChild = "store-child"

// TestMain lets the test program read the stores.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == storeChild {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout, stores.Types()...))
	}
	os.Exit(m.Run())
}

// cluster is machines with boards, a shared store and a process each.
type cluster struct {
	t        *testing.T
	dir      string
	machines []*machine
	api      *client.Client
	leaver   *client.Client // an operator whose certificate a test may revoke
	vms      int
	action   haven.FenceAction // fencing.action
	lease    bool              // fencing.lease; these hosts have no NFS, so none begins a lease
}

type machine struct {
	c     *cluster
	name  haven.HostID
	addr  netip.Addr
	board *ipmitest.BMC
	boots int
	off   bool

	process *exec.Cmd
	in      io.WriteCloser
	answers chan string // closed when the process has ended
}

// addresses counts the loopback addresses given out, so that clusters can run side by side.
var addresses atomic.Uint32

// newCluster prepares the machines, and has a program format their store.
func newCluster(t *testing.T, hosts int, program string, action haven.FenceAction) *cluster {
	dir, err := os.MkdirTemp("", "hv") // t.TempDir is too long for a socket's name.
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: dir, action: action}
	t.Cleanup(c.close)
	ca, err := pki.NewCA("upgrade", time.Hour)
	must.NoError(c.t, err)
	c.write("ca.pem", ca.Pair().Cert)
	c.write("gossip.key", []byte(base64.StdEncoding.EncodeToString(make([]byte, 32))))
	c.write("bmc.password", []byte("knock-knock-bmc"))
	c.write("helper.password", []byte("knock-knock-helper"))
	for i := range hosts {
		m := &machine{
			c: c, name: haven.HostID(fmt.Sprintf("h%d", i+1)), boots: 1,
			addr: netip.AddrFrom4([4]byte{127, byte(64 + os.Getpid()>>8%128), byte(os.Getpid()), byte(11 + addresses.Add(1)%100)}),
		}
		pair, err := ca.IssueHost(m.name, []netip.Addr{m.addr}, time.Hour)
		must.NoError(c.t, err)
		c.write(string(m.name)+"/host.pem", pair.Cert)
		c.write(string(m.name)+"/host.key", pair.Key)
		m.board, err = ipmitest.Start(netip.AddrPortFrom(m.boardAddr(), bmcPort).String(), ipmitest.Config{
			Accounts: []ipmitest.Account{{Name: "haven", Password: "knock-knock-bmc", Privilege: ipmitest.Operator}},
			GUID:     [16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, byte(i + 1)},
		})
		must.NoError(c.t, err)
		c.machines = append(c.machines, m)
	}
	c.writeSettings()
	must.NoError(c.t, os.MkdirAll(filepath.Join(dir, "store"), 0o750))
	_, err = c.store(program, storagebeat.ChildConfig{Path: filepath.Join(dir, "store")}).Init(t.Context(), storagebeat.InitOptions{Cluster: "upgrade"})
	must.NoError(c.t, err)
	c.api, c.leaver = c.operator(ca, "test"), c.operator(ca, leaverName)
	return c
}

// operator returns the client of an admin with a new certificate.
func (c *cluster) operator(ca *pki.CA, name string) *client.Client {
	c.t.Helper()
	operator, err := ca.IssueOperator(name, pki.RoleAdmin, time.Hour)
	must.NoError(c.t, err)
	creds, err := pki.NewCredentials("upgrade", ca.Pair().Cert, operator)
	must.NoError(c.t, err)
	return client.New(tlsmux.NewTransport(netx.Real{}, creds, func(id haven.HostID) (string, bool) {
		i := slices.IndexFunc(c.machines, func(m *machine) bool { return m.name == id })
		return netip.AddrPortFrom(c.machines[i].addr, apiPort).String(), true
	}))
}

// boardAddr is on another address than the host: a BMC has its own network.
func (m *machine) boardAddr() netip.Addr {
	a := m.addr.As4()
	a[3] += 100
	return netip.AddrFrom4(a)
}

func (c *cluster) writeSettings() {
	for _, m := range c.machines {
		c.write(string(m.name)+"/haven.yaml", []byte(c.yaml(m)))
	}
}

func (c *cluster) yaml(m *machine) string {
	y := strings.NewReplacer("DIR", c.dir, "HOST", string(m.name), "ACTION", string(c.action)).Replace(`
cluster: upgrade
data_dir: DIR/HOST/data
bootstrap_expect: 2
gossip: {key_file: DIR/gossip.key}
api: {ca_file: DIR/ca.pem, cert_file: DIR/HOST/host.pem, key_file: DIR/HOST/host.key, socket: DIR/HOST/s}
libvirt: {socket: DIR/none}
helper: {plain: true}
heartbeat: {stores: [{name: nfs1, type: dir, path: DIR/store}]}
detection: {start_up_grace: 3s}
fencing:
  action: "ACTION"
  check_interval: 10s
  levels: [[bmc]]
  devices: {bmc: {driver: ipmi, port: 6623, username: haven, password_file: DIR/bmc.password}}
restart: {memory_reserve_mib: 256}
hosts:
`)
	if c.lease {
		y = strings.Replace(y, "fencing:\n", "fencing:\n  lease: true\n", 1)
		y = strings.Replace(y, "plain: true", "plain: true, username: haven, password_file: "+filepath.Join(c.dir, "helper.password"), 1)
	}
	for _, o := range c.machines {
		y += fmt.Sprintf("  %s: {address: %s, fencing: {devices: {bmc: {address: %s}}}}\n", o.name, o.addr, o.boardAddr())
	}
	return y
}

func (c *cluster) write(name string, data []byte) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	must.NoError(c.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, data, 0o600)))
}

func (c *cluster) close() {
	for _, m := range c.machines {
		m.kill()
		if err := m.board.Close(); err != nil {
			c.t.Log(err)
		}
		if c.t.Failed() {
			c.t.Logf("the last words of %s:\n%s", m.name, m.lastWords(60))
		}
	}
	if err := os.RemoveAll(c.dir); err != nil {
		c.t.Log(err)
	}
}

// start starts the agent of a machine that has power.
func (m *machine) start(program string) {
	m.c.t.Helper()
	dir := filepath.Join(m.c.dir, string(m.name))
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must.NoError(m.c.t, err)
	defer func() { _ = log.Close() }() // the process has its own
	m.process = exec.Command(program, "--config", filepath.Join(dir, "haven.yaml"), "--host", string(m.name),
		"--boots", fmt.Sprint(m.boots), "--vms", filepath.Join(dir, "vms"), "--disks", filepath.Join(m.c.dir, "disks"))
	m.process.Stderr = log
	m.in, err = m.process.StdinPipe()
	must.NoError(m.c.t, err)
	out, err := m.process.StdoutPipe()
	must.NoError(m.c.t, err)
	must.NoError(m.c.t, m.process.Start())
	answers := make(chan string)
	m.answers = answers
	go func() {
		defer close(answers)
		for s := bufio.NewScanner(out); s.Scan(); {
			answers <- s.Text()
		}
	}()
	for _, o := range m.c.machines {
		if o.off {
			m.ask("cut " + o.addr.String())
		}
	}
}

// ask has a machine do something; see test/upgrade/host.
func (m *machine) ask(line string) string {
	m.c.t.Helper()
	if _, err := io.WriteString(m.in, line+"\n"); err != nil {
		m.c.t.Fatalf("%s, %q: %v", m.name, line, err)
	}
	select {
	case answer, ok := <-m.answers:
		if !ok || strings.HasPrefix(answer, "error") {
			m.c.t.Fatalf("%s, %q: %s (it runs: %v)", m.name, line, answer, ok)
		}
		return answer
	case <-time.After(patience):
		m.c.t.Fatalf("%s, %q: no answer", m.name, line)
		return ""
	}
}

// stop stops the agent in good order; the VMs run on.
func (m *machine) stop() {
	m.c.t.Helper()
	m.ask("stop")
	m.ends()
}

// ends waits until the agent has ended by itself, and returns its last words.
func (m *machine) ends() string {
	m.c.t.Helper()
	select {
	case _, ok := <-m.answers:
		if ok {
			m.c.t.Fatalf("%s says something that nobody asked for", m.name)
		}
	case <-time.After(patience):
		m.c.t.Fatalf("the agent of %s does not end", m.name)
	}
	_ = m.process.Wait() // how it ended is in its words
	m.process = nil
	return m.lastWords(5)
}

// endsAsTooOld checks that the agent ends by itself, and says why.
func (m *machine) endsAsTooOld() {
	m.c.t.Helper()
	if said := m.ends(); !strings.Contains(said, "install the version that the other hosts have") {
		m.c.t.Errorf("the old agent does not say what is wrong: %s", said)
	}
}

// restart is an upgrade, or a way back.
func (m *machine) restart(program string) {
	m.c.t.Helper()
	m.stop()
	m.start(program)
}

func (m *machine) kill() {
	if m.process == nil {
		return
	}
	_ = m.process.Process.Kill() // it may have ended
	for range m.answers {        // the rest of what it said
	}
	_ = m.process.Wait()
	m.process = nil
}

func (m *machine) lastWords(lines int) string {
	text, err := os.ReadFile(filepath.Join(m.c.dir, string(m.name), "log"))
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// powerCut takes a machine's power, and waits until its VMs run elsewhere.
func (c *cluster) powerCut(m *machine) {
	c.t.Helper()
	c.fail(m, false)
}

// hang stops a machine while its BMC reads "on", and waits until its VMs run elsewhere.
func (c *cluster) hang(m *machine) {
	c.t.Helper()
	c.fail(m, true)
}

func (c *cluster) fail(m *machine, keepsPower bool) {
	c.t.Helper()
	lost := strings.Fields(m.ask("vms"))
	if len(lost) == 0 {
		c.t.Fatalf("no VM runs on %s: nothing would be tested", m.name)
	}
	c.crash(m, keepsPower)
	c.awaitFailover(m, lost)
}

// crash ends a machine's boot, with its agent and its VMs.
func (c *cluster) crash(m *machine, keepsPower bool) {
	c.t.Helper()
	m.off = true
	for _, o := range c.machines {
		if o != m && o.process != nil {
			o.ask("cut " + m.addr.String())
		}
	}
	m.kill()
	if !keepsPower {
		m.board.SetPower(false)
	}
	m.boots++
	must.NoError(c.t, os.RemoveAll(filepath.Join(c.dir, string(m.name), "vms")))
}

// awaitFailover waits until the VMs that a machine has lost run elsewhere.
func (c *cluster) awaitFailover(m *machine, lost []string) {
	c.t.Helper()
	begun := time.Now()
	must.Retry(c.t, patience, retryEvery, "the VMs of "+string(m.name)+" run elsewhere", func() error {
		on := c.running()
		for _, vm := range lost {
			if len(on[vm]) == 0 {
				return fmt.Errorf("VM %s runs nowhere", vm)
			}
		}
		return nil
	})
	c.t.Logf("%s failed; its %d VMs ran elsewhere after %s", m.name, len(lost), time.Since(begun).Round(100*time.Millisecond))
}

func (m *machine) powerOn(program string) {
	m.c.t.Helper()
	m.board.SetPower(true)
	m.off = false
	m.start(program)
	for _, o := range m.c.machines {
		if o != m {
			o.ask("join " + m.addr.String())
		}
	}
}

// running tells where each VM runs.
func (c *cluster) running() map[string][]haven.HostID {
	c.t.Helper()
	on := map[string][]haven.HostID{}
	for _, m := range c.machines {
		if m.off {
			continue
		}
		for vm := range strings.FieldsSeq(m.ask("vms")) {
			on[vm] = append(on[vm], m.name)
			if len(on[vm]) > 1 {
				c.t.Fatalf("P1: VM %s runs on %v", vm, on[vm])
			}
		}
	}
	return on
}

// runVM has a user start a VM.
func (c *cluster) runVM(n int, m *machine) {
	c.t.Helper()
	name := fmt.Sprintf("vm%d", n)
	c.write("disks/"+name+".img", make([]byte, 1<<20))
	m.ask(fmt.Sprintf("run %s %s", vmID(n), name))
	c.vms++
}

// status asks any agent.
func (c *cluster) status() (st client.Status, err error) {
	for _, m := range c.machines {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		err = c.api.Get(ctx, m.name, "/v1/status", &st)
		cancel()
		if err == nil {
			return st, nil
		}
	}
	return st, err
}

// master returns the machine that leads.
func (c *cluster) master() *machine {
	c.t.Helper()
	var i int
	must.Retry(c.t, patience, retryEvery, "there is a master", func() error {
		st, err := c.status()
		if i = slices.IndexFunc(c.machines, func(m *machine) bool { return m.name == st.Master }); err == nil && i < 0 {
			err = fmt.Errorf("the master is %q", st.Master)
		}
		return err
	})
	return c.machines[i]
}

// logIndex returns the last log entry that the master has applied.
func (c *cluster) logIndex() (index uint64) {
	c.t.Helper()
	_, err := fmt.Sscan(c.master().ask("ledger"), &index)
	must.NoError(c.t, err)
	return index
}

// settle waits until the cluster is well and every VM protected, and all agents have
// the same ledger, at a level.
func (c *cluster) settle(level int) {
	c.t.Helper()
	must.Retry(c.t, patience, retryEvery, "the cluster is well", func() error {
		st, err := c.status()
		if err != nil {
			return err
		}
		if !isWell(st, level) || st.VMsUp != c.vms {
			return fmt.Errorf("%s %d of %d VMs run", st.Sentence, st.VMsUp, c.vms)
		}
		var hosts []client.Host
		if err := c.api.Get(c.t.Context(), st.Master, "/v1/hosts", &hosts); err != nil {
			return err
		}
		for _, h := range hosts {
			if h.Power.State != "on" || !h.Connected {
				return fmt.Errorf("%s: power is %q, connected: %v", h.Host, h.Power.State, h.Connected)
			}
		}
		return nil
	})
	c.awaitOneLedger(level)
}

// isWell reports whether the check passes, as it must throughout an upgrade. Afterwards it must fail, and only because
// these hosts have no proof for a pulled plug, no hook and no setting for a hung shutdown.
func isWell(st client.Status, level int) bool {
	if level < ledger.PulledPlugLevel {
		return st.Healthy
	}
	if st.Healthy || st.Readiness == nil || !st.Readiness.FailsForPulledPlug() {
		return false
	}
	otherProblem := slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
		expected := []client.Cause{client.CausePowerLoss, client.CauseStartGuard, client.CauseHungShutdown}
		return p.Level != client.LevelWarning && !slices.Contains(expected, p.Cause)
	})
	st.Readiness = nil
	return !otherProblem && summary.Healthy(st)
}

// settleUnready waits until all hosts and VMs are up. Of two hosts without the store vote, only one has a ledger.
func (c *cluster) settleUnready() {
	c.t.Helper()
	must.Retry(c.t, patience, retryEvery, "all hosts and VMs are up", func() error {
		st, err := c.status()
		if err == nil && (st.Stale || st.HostsUp != len(c.machines) || st.VMsUp != c.vms) {
			err = errors.New(st.Sentence)
		}
		return err
	})
}

// awaitStoreVote waits until every host can use the store's vote.
func (c *cluster) awaitStoreVote() {
	c.t.Helper()
	for _, m := range c.machines {
		must.Retry(c.t, patience, retryEvery, string(m.name)+" can use the store's vote", func() error {
			ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
			defer cancel()
			var raft client.Raft
			err := c.api.Get(ctx, m.name, "/v1/raft", &raft)
			if err == nil && (raft.Store == nil || *raft.Store != client.StoreVote{Store: "nfs1"}) {
				err = fmt.Errorf("the vote is %+v", raft.Store)
			}
			return err
		})
	}
}

// awaitOneLedger waits until all hosts that are on have the same ledger, at a level, and checks that every VM runs.
func (c *cluster) awaitOneLedger(level int) {
	c.t.Helper()
	must.Retry(c.t, patience, retryEvery, fmt.Sprintf("all have one ledger at level %d", level), func() error {
		var first string
		for _, m := range c.machines {
			if m.off {
				continue
			}
			// Index, level, fingerprint.
			says := m.ask("ledger")
			if first == "" {
				first = says
			}
			a, b := strings.Fields(first), strings.Fields(says)
			switch {
			case b[1] != fmt.Sprint(level):
				return fmt.Errorf("%s is at level %s", m.name, b[1])
			case a[0] != b[0]:
				return fmt.Errorf("%s is at entry %s, another at %s", m.name, b[0], a[0])
			case a[2] != b[2]:
				c.t.Fatalf("after entry %s, %s has another ledger than %s", a[0], m.name, c.machines[0].name)
			}
		}
		return nil
	})
	if on := c.running(); len(on) != c.vms {
		c.t.Fatalf("%d of %d VMs run: %v", len(on), c.vms, on)
	}
}
