package system

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/multipath"
	"github.com/haven-ha/haven/internal/pki"
)

// maxHelperAnswer bounds the size of a helper's response.
const maxHelperAnswer = 1 << 20

// listVMsTimeout is longer than a helper waits for libvirt.
const listVMsTimeout = 3 * time.Second

// NewHelperProbe returns a probe that asks helpers over HTTP, or nil if none are configured.
func NewHelperProbe(live *config.Live, stack netx.Stack, secrets *config.Secrets, credentials *pki.Credentials) detect.HelperProbe {
	h := live.Current().Helper
	if h.Port == 0 {
		return nil
	}
	c := newHelperClient(live, stack, credentials.Roots)
	password := secrets.File(h.PasswordFile)
	return func(ctx context.Context, id haven.HostID) (haven.Tri, string) {
		return askHelper(ctx, c, live.Current(), password, id)
	}
}

// NewLeaseEnd returns the call that tells a helper which storage leases have ended, or nil if no helpers are
// configured.
func NewLeaseEnd(live *config.Live, stack netx.Stack, secrets *config.Secrets, credentials *pki.Credentials) fence.HelperLeaseEnd {
	h := live.Current().Helper
	if h.Port == 0 {
		return nil
	}
	c := newHelperClient(live, stack, credentials.Roots)
	password := secrets.File(h.PasswordFile)
	return func(ctx context.Context, id haven.HostID, record lease.Record) (r lease.Reply, err error) {
		cfg := live.Current()
		reply := callHelper(ctx, c, cfg, password, cfg.Hosts[id], http.MethodPost, helper.LeaseRequest(record))
		if reply.status != http.StatusOK {
			return r, errors.New(reply.detail)
		}
		err = json.Unmarshal(reply.body, &r)
		return r, err
	}
}

func newHelperClient(live *config.Live, stack netx.Stack, roots func() *x509.CertPool) *http.Client {
	dial := dialHelper(live, stack)
	transport := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 1, IdleConnTimeout: 10 * time.Second, ResponseHeaderTimeout: 3 * time.Second}
	if !live.Current().Helper.Plain {
		transport.DialTLSContext = dial.TLS(roots)
	}
	return &http.Client{Transport: netx.WithConnectTimeout(transport), CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// othersWithVMs returns the other hosts whose helpers list a running or paused VM. It needs no agent. A
// host whose helper does not answer counts as having none, because that is normal while the whole cluster
// starts.
func (r Real) othersWithVMs(ctx context.Context) (hosts []string, err error) {
	cfg := r.Config
	if cfg.Helper.Port == 0 {
		return nil, nil
	}
	var roots *x509.CertPool
	if !cfg.Helper.Plain {
		if roots, err = pki.Roots(cfg.API.CAFile); err != nil {
			return nil, err
		}
	}
	c := newHelperClient(config.NewLive(cfg), netx.Real{}, func() *x509.CertPool { return roots })
	defer c.CloseIdleConnections()
	password := r.cachedSecrets().File(cfg.Helper.PasswordFile)
	ctx, cancel := context.WithTimeout(ctx, listVMsTimeout)
	defer cancel()
	hypervisors := cfg.Hypervisors()
	replies := make([]helperReply, len(hypervisors))
	var asking sync.WaitGroup
	for i, id := range hypervisors {
		if id != r.Host {
			asking.Go(func() { replies[i] = callHelper(ctx, c, cfg, password, cfg.Hosts[id], http.MethodGet, "/") })
		}
	}
	asking.Wait()
	for i, id := range hypervisors {
		var list struct{ Count int }
		if json.Unmarshal(replies[i].body, &list) == nil && list.Count > 0 {
			hosts = append(hosts, string(id))
		}
	}
	return hosts, nil
}

// dialHelper returns a dialer that, given a host's primary address, connects to any of that host's
// addresses.
func dialHelper(live *config.Live, stack netx.Stack) pki.Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		cfg := live.Current()
		to, _ := netip.ParseAddrPort(addr) // If it is invalid, no host has it.
		for _, h := range cfg.Hosts {
			if h.Address == to.Addr() {
				return multipath.Dial(ctx, stack, h.Addresses(), to.Port(), cfg.Detection.ProbeTimeout/10)
			}
		}
		return stack.DialContext(ctx, network, addr)
	}
}

// askHelper reports whether a host's helper answers, and describes the state of the agent's systemd unit
// there. An error response, as when libvirt hangs, still shows that the host is alive. It requests the
// list of VMs and the unit's state concurrently, because the latter is answered even while libvirt hangs.
func askHelper(ctx context.Context, c *http.Client, cfg *config.Config, password *config.SecretFile, id haven.HostID) (haven.Tri, string) {
	host, ok := cfg.Host(id)
	if !ok || host.Role == haven.RoleWitness {
		return haven.Unknown, "it has no helper"
	}
	unit := make(chan helperReply, 1)
	go func() { unit <- callHelper(ctx, c, cfg, password, host, http.MethodGet, "/agent") }() // It ends with ctx.
	list := callHelper(ctx, c, cfg, password, host, http.MethodGet, "/")
	about := <-unit
	if list.alive != haven.Yes && about.alive != haven.Yes {
		return list.alive, list.detail
	}
	if about.status == http.StatusUnauthorized || about.status == http.StatusTooManyRequests {
		return haven.Yes, detect.HelperWrongPassword
	}
	if about.status != http.StatusOK {
		return haven.Yes, fmt.Sprintf("it answers; the state of %s is unknown", helper.AgentUnit)
	}
	var u helper.Unit
	if err := json.Unmarshal(about.body, &u); err != nil {
		return haven.Yes, fmt.Sprintf("it answers; the state of %s is unknown", helper.AgentUnit)
	}
	return haven.Yes, u.String()
}

// helperReply is the result of one request to a helper.
type helperReply struct {
	alive  haven.Tri
	detail string
	status int
	body   []byte
}

func callHelper(ctx context.Context, c *http.Client, cfg *config.Config, password *config.SecretFile, host config.Host, method, path string) helperReply {
	scheme := "https"
	if cfg.Helper.Plain {
		scheme = "http"
	}
	req, err := http.NewRequestWithContext(ctx, method, scheme+"://"+members.HostPort(host.Address, cfg.Helper.Port)+path, nil)
	if err != nil {
		return helperReply{alive: haven.Unknown, detail: err.Error()}
	}
	req.Close = len(host.OtherAddresses) > 0 // A reused connection would test only one of the host's addresses.
	if cfg.Helper.Username != "" {
		text, err := password.Text()
		if err != nil {
			return helperReply{alive: haven.Unknown, detail: err.Error()}
		}
		req.SetBasicAuth(cfg.Helper.Username, text)
	}
	resp, err := c.Do(req)
	if err != nil {
		return helperReply{alive: detect.LivenessFromError(err), detail: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }() // The body was only read.
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxHelperAnswer))
	if err != nil {
		return helperReply{alive: haven.Unknown, detail: err.Error()} // The helper began to answer, so it may be alive.
	}
	if resp.StatusCode == http.StatusUnauthorized && cfg.Helper.Username != "" {
		password.MarkRejected()
	}
	return helperReply{alive: haven.Yes, detail: resp.Status, status: resp.StatusCode, body: body}
}
