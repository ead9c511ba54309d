package minicluster_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/line"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
)

// tries is how often each attack is made: what leaks once a time shows then.
const tries = 20

// hostile is the setting of the attacks: a cluster in which a VM was restarted.
type hostile struct {
	t      *testing.T
	c      *minicluster.Cluster
	log    *lines
	target *minicluster.Host // who was ordered to start the VM, and is attacked
	other  *minicluster.Host // the other one that lives
	order  haven.Order       // that the target has carried out
}

// hostilePeer is somebody with an address of his own.
type hostilePeer struct {
	hostile
	addr netip.Addr
}

func (p hostilePeer) dial(port int) net.Conn {
	p.t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: p.addr.AsSlice()}}
	conn, err := d.DialContext(p.t.Context(), "tcp", netip.AddrPortFrom(p.target.Addr, uint16(port)).String())
	if err != nil {
		p.t.Fatal(err)
	}
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		p.t.Fatal(err)
	}
	return conn
}

// bare shows a certificate, or none, and looks at nothing itself.
func bare(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: certs, NextProtos: []string{"http/1.1"}} //nolint:gosec // the server is what is tested
}

// post sends a request over a connection of its own. Status 0 means that no answer came.
func (p hostilePeer) post(conf *tls.Config, path string, body any) (status int, answer []byte) {
	p.t.Helper()
	data, isRaw := body.([]byte)
	if !isRaw {
		var err error
		if data, err = json.Marshal(body); err != nil {
			p.t.Fatal(err)
		}
	}
	conn := tls.Client(p.dial(minicluster.APIPort), conf)
	defer func() { _ = conn.NetConn().Close() }()
	req, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, "https://"+string(p.target.ID)+path, bytes.NewReader(data))
	if err != nil {
		p.t.Fatal(err)
	}
	req.Close = true
	werr := req.Write(conn) // the answer may come, and the connection end, before all is sent
	resp, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			p.t.Errorf("%s: the connection was left open (%v)", path, werr)
		}
		return 0, nil
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err = io.ReadAll(resp.Body)
	if err != nil {
		p.t.Logf("%s: rest of the answer: %v", path, err)
	}
	return resp.StatusCode, answer
}

// as is a good certificate of the cluster's CA.
func (p hostilePeer) as(pair pki.Pair, err error) *tls.Config {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		p.t.Fatal(err)
	}
	return bare(cert)
}

func (p hostilePeer) asHost(id haven.HostID) *tls.Config {
	return p.as(p.c.CA().IssueHost(id, nil, time.Hour))
}

// newOrder is one that the target was never given, with a term.
func (p hostilePeer) newOrder(vm int, term haven.Term) peer.OrderRequest {
	o := p.order
	o.VM, o.Epoch, o.Term = vmID(vm), 1, term
	o.ID = haven.OrderID(fmt.Sprintf("%s-1", o.VM))
	return peer.OrderRequest{Order: o}
}

// attacks are what a hostile peer does. Each returns what went wrong: that it was not
// refused. Kind is what the target's log calls the refusal; empty for what is no refusal
// of a client, but an answer that does nothing.
var attacks = []struct {
	name, kind string
	do         func(p hostilePeer) string
}{
	{"wrong CA", "handshake", func(p hostilePeer) string {
		ca, err := pki.NewCA("demo", time.Hour)
		if err != nil {
			p.t.Fatal(err)
		}
		status, _ := p.post(p.as(ca.IssueHost(p.other.ID, nil, time.Hour)), peer.PathReport, peer.Report{})
		return wrong(status, 0)
	}},
	{"expired certificate", "handshake", func(p hostilePeer) string {
		status, _ := p.post(p.as(p.c.CA().IssueHost(p.other.ID, nil, -time.Minute)), peer.PathReport, peer.Report{})
		return wrong(status, 0)
	}},
	{"another host's certificate", "right", func(p hostilePeer) string {
		status, _ := p.post(p.asHost(p.other.ID), peer.PathReport, peer.Report{Host: p.target.ID})
		return wrong(status, http.StatusForbidden)
	}},
	{"an operator's certificate for Raft", "handshake", func(p hostilePeer) string {
		conf := p.as(p.c.CA().IssueOperator("eve", pki.RoleAdmin, time.Hour))
		conf.NextProtos = []string{tlsmux.ProtoRaft}
		return p.shutOut(conf)
	}},
	{"no certificate for Raft", "handshake", func(p hostilePeer) string {
		conf := bare()
		conf.NextProtos = []string{tlsmux.ProtoRaft}
		return p.shutOut(conf)
	}},
	{"an operator's certificate for reports", "handshake", func(p hostilePeer) string {
		conf := p.as(p.c.CA().IssueOperator("eve", pki.RoleAdmin, time.Hour))
		conf.NextProtos = []string{tlsmux.ProtoReport}
		return p.shutOut(conf)
	}},
	{"no certificate for reports", "handshake", func(p hostilePeer) string {
		conf := bare()
		conf.NextProtos = []string{tlsmux.ProtoReport}
		return p.shutOut(conf)
	}},
	{"another host's report on a line", "right", func(p hostilePeer) string {
		return p.report(`{"host":"`+string(p.target.ID)+`"}`, `"status":403`)
	}},
	{"no report on a line", "", func(p hostilePeer) string { return p.report("\x00\xff", `"status":400`) }},
	{"no credential", "credential", func(p hostilePeer) string {
		status, _ := p.post(bare(), "/v1/disarm", client.Act{})
		return wrong(status, http.StatusUnauthorized)
	}},
	{"viewer who writes", "right", func(p hostilePeer) string {
		status, _ := p.post(p.as(p.c.CA().IssueOperator("eve", pki.RoleViewer, time.Hour)), "/v1/disarm", client.Act{Reason: "ha"})
		return wrong(status, http.StatusForbidden)
	}},
	{"replayed order", "", func(p hostilePeer) string {
		status, answer := p.post(p.asHost(p.other.ID), peer.PathOrders, peer.OrderRequest{Order: p.order})
		if !strings.Contains(string(answer), `"status":"started"`) {
			return fmt.Sprintf("it is told as %s", answer)
		}
		return wrong(status, http.StatusOK)
	}},
	{"replayed order of an older epoch", "stale", func(p hostilePeer) string {
		old := p.order
		old.Epoch--
		status, _ := p.post(p.asHost(p.other.ID), peer.PathOrders, peer.OrderRequest{Order: old})
		return wrong(status, http.StatusPreconditionFailed)
	}},
	{"order of an older term", "", func(p hostilePeer) string {
		_, answer := p.post(p.asHost(p.other.ID), peer.PathOrders, p.newOrder(7, haven.Term{Generation: p.order.Term.Generation}))
		if !strings.Contains(string(answer), `"status":"refused"`) || !strings.Contains(string(answer), "stale") {
			return string(answer)
		}
		return ""
	}},
	{"power command of an older term", "", func(p hostilePeer) string {
		for _, h := range p.c.Hosts() {
			for _, from := range p.c.Hosts() {
				_, answer := p.post(p.asHost(from.ID), peer.PathPower, peer.PowerRequest{
					Host: h.ID, Device: h.BMC.Addr(), Action: haven.ActionOff, Permit: "x", Limit: 1000, Term: haven.Term{Generation: p.order.Term.Generation},
				})
				if strings.Contains(string(answer), `"state"`) {
					return string(answer)
				}
			}
		}
		return ""
	}},
	{"oversized body", "body", func(p hostilePeer) string {
		status, _ := p.post(p.as(p.c.CA().IssueOperator("eve", pki.RoleAdmin, time.Hour)), "/v1/disarm", bytes.Repeat([]byte(" "), client.MaxSmallBytes+1))
		return wrong(status, http.StatusRequestEntityTooLarge)
	}},
}

func wrong(status, want int) string {
	if status == want {
		return ""
	}
	return fmt.Sprintf("answered %d, want %d", status, want)
}

// report asks on a line as another host, and wants these words in the answer.
func (p hostilePeer) report(question, want string) string {
	conf := p.asHost(p.other.ID)
	conf.NextProtos = []string{tlsmux.ProtoReport}
	conn := tls.Client(p.dial(minicluster.APIPort), conf)
	l := line.New(func(context.Context) (net.Conn, error) { return conn, nil }, client.MaxSmallBytes)
	defer l.Close()
	if answer, err := l.Ask(p.t.Context(), []byte(question)); !strings.Contains(string(answer), want) {
		return fmt.Sprintf("answered %q, %v", answer, err)
	}
	return ""
}

// shutOut wants the handshake refused.
func (p hostilePeer) shutOut(conf *tls.Config) string {
	conn := tls.Client(p.dial(minicluster.APIPort), conf)
	defer func() { _ = conn.NetConn().Close() }()
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) || errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Sprintf("it was let in: %v", err)
	}
	return ""
}

// TestHostilePeers (P1, P8) attacks a running cluster with wrong, old, stolen and no
// credentials. All is refused, and told once for each client; nothing is done, nothing
// ends and nothing is left open.
func TestHostilePeers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute in real time")
	}
	h := newHostile(t)
	goroutines, files := runtime.NumGoroutine(), openFiles(t)
	for i, a := range attacks {
		t.Run(a.name, func(t *testing.T) {
			p := hostilePeer{hostile: h, addr: h.address(100 + i)}
			p.t = t
			for range tries {
				if bad := a.do(p); bad != "" {
					t.Fatal(bad)
				}
			}
			if a.kind != "" {
				p.toldOnce(a.kind)
			}
		})
	}
	t.Run("slow-loris", func(t *testing.T) { h.slowly(t) })
	t.Run("gossip without the key", func(t *testing.T) { h.gossip(t) })

	must.Eventually(t, time.Minute, "goroutines to end", func() bool { return runtime.NumGoroutine() < goroutines+tries/2 })
	must.Eventually(t, time.Minute, "connections to be closed", func() bool { return openFiles(t) < files+tries/2 })
	until(t, h.c, "/v1/status", "a cluster that is as it was", func(s client.Status) bool { return s.Armed && s.HostsUp == 2 })
	onceStarted(t, h)
	for _, host := range h.c.Hosts() {
		if cmds := host.BMC.Commands(); len(cmds) > 0 {
			t.Errorf("the BMC of %s was told %v", host.ID, cmds)
		}
	}
}

// newHostile starts a cluster, and lets one host lose its power, so that there is an order
// that was carried out.
func newHostile(t *testing.T) hostile {
	t.Helper()
	h := hostile{t: t, log: &lines{t: t}}
	h.c = startWith(t, 3, func(o *minicluster.Options) {
		o.Log = func(host haven.HostID) *slog.Logger {
			return slog.New(slog.NewTextHandler(h.log, &slog.HandlerOptions{Level: slog.LevelInfo})).With("self", host)
		}
	})
	victim := h.c.Hosts()[2]
	running(t, h.c, victim, 1)
	until(t, h.c, "/v1/hosts", "boards that were read", func(hosts []client.Host) bool {
		for _, x := range hosts {
			if x.Power.State != "on" || x.PowerGUID == "" {
				return false
			}
		}
		return len(hosts) == 3
	})
	victim.PowerOff()
	until(t, h.c, "/v1/vms", "a restart", func(vms []client.VM) bool {
		return len(vms) == 1 && vms[0].Owner != victim.ID && vms[0].State == haven.VMRunning
	})
	h.target, h.other = h.c.Hosts()[0], h.c.Hosts()[1]
	if at := h.c.World.RunsOn(vmID(1)); len(at) != 1 {
		t.Fatalf("the VM runs on %v", at)
	} else if at[0] != h.target.ID {
		h.target, h.other = h.other, h.target
	}
	must.Eventually(t, time.Minute, "the order's end in the journal", func() bool {
		s, err := vmrestart.FileJournal{Path: filepath.Join(h.c.DataDir(h.target.ID), "orders.json")}.Load()
		h.order = s.VMs[vmID(1)].Order
		return err == nil && s.VMs[vmID(1)].Status == haven.OrderStarted
	})
	return h
}

func onceStarted(t *testing.T, h hostile) {
	t.Helper()
	if at := h.c.World.RunsOn(vmID(1)); len(at) != 1 || at[0] != h.target.ID || h.c.World.Starts(vmID(1)) != 2 {
		t.Errorf("the VM runs on %v, and was started %d times, want %s and twice", at, h.c.World.Starts(vmID(1)), h.target.ID)
	}
	if at := h.c.World.RunsOn(vmID(7)); len(at) != 0 {
		t.Errorf("a VM that nobody has runs on %v", at)
	}
	if v := h.c.World.Violations(); len(v) > 0 {
		t.Error(v)
	}
}

// address is one in the network of the cluster that is no host's.
func (h hostile) address(last int) netip.Addr {
	a := h.target.Addr.As4()
	a[3] = byte(last)
	return netip.AddrFrom4(a)
}

// toldOnce wants one line about all the tries of a client.
func (p hostilePeer) toldOnce(kind string) {
	p.t.Helper()
	told := []string{"level=WARN", "client refused", "client=" + p.addr.String() + " ", "kind=" + kind}
	must.Eventually(p.t, time.Minute, "a line in the log", func() bool { return p.log.has(told...) })
	if n := p.log.count("level=WARN", "client="+p.addr.String()+" "); n != 1 {
		p.t.Errorf("%d lines are about this client, want 1", n)
	}
}

// slowly opens connections and says nothing, or begins and never ends.
func (h hostile) slowly(t *testing.T) {
	silent, slow := hostilePeer{h, h.address(130)}, hostilePeer{h, h.address(131)}
	silent.t, slow.t = t, t
	var open []net.Conn
	for range 5 { // fewer than the handshakes that one address may have under way
		open = append(open, silent.dial(minicluster.APIPort))
		conn := tls.Client(slow.dial(minicluster.APIPort), bare())
		if _, err := io.WriteString(conn, "POST /v1/disarm HTTP/1.1\r\nHost: x\r\nX-Slow: "); err != nil {
			t.Fatal(err)
		}
		open = append(open, conn)
	}
	for _, c := range open {
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("a connection was left open")
		}
		if s, ok := c.(*tls.Conn); ok {
			c = s.NetConn()
		}
		_ = c.Close()
	}
	silent.toldOnce("handshake")
	slow.toldOnce("unfinished")
}

// gossip lets a member with another key try to join under the name of the dead host.
func (h hostile) gossip(t *testing.T) {
	victim, addr := h.c.Hosts()[2], h.address(140)
	peers := map[haven.HostID]netip.AddrPort{victim.ID: netip.AddrPortFrom(addr, minicluster.GossipPort)}
	for _, x := range h.c.Hosts()[:2] {
		peers[x.ID] = netip.AddrPortFrom(x.Addr, minicluster.GossipPort)
	}
	outsider, err := cluster.New(cluster.Config{
		Cluster: "demo", Host: victim.ID, Bind: peers[victim.ID], Keys: []cluster.Key{bytes.Repeat([]byte{8}, 32)},
		Peers: peers, Timing: cluster.DefaultTiming(), Net: h.c.Net.Stack(addr), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- outsider.Run(ctx) }()
	told := []string{"self=" + string(h.target.ID) + " ", "cannot decrypt a gossip message"}
	must.Eventually(t, time.Minute, "a refusal of what cannot be decrypted", func() bool { return h.log.has(told...) })
	if !outsider.Health().Alone {
		t.Errorf("the outsider sees members: %+v", outsider.Health())
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	until(t, h.c, "/v1/members", "only members with the key", func(m client.Members) bool {
		for _, x := range m.Members {
			if x.Host == victim.ID && x.State == "alive" {
				return false
			}
		}
		return true
	})
	if n := h.log.count(told...); n > 2 { // about packets, and about streams
		t.Errorf("%d lines are about it, want 2 at most", n)
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}
