package helper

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
	"strings"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
)

// maxList bounds a neighbour's answer: a thousand VMs with long names need a
// quarter of it.
const maxList = 1 << 20

// Client fetches VM lists from the helpers on other hosts.
type Client struct {
	http     *http.Client
	scheme   string
	username string
	password atomic.Pointer[string]
}

// NewClient returns a client. roots is called for each connection, and returns the CAs that helpers'
// certificates are verified against. If roots is nil, the client uses plain HTTP. If username is
// empty, it sends no credentials.
func NewClient(stack netx.Stack, roots func() *x509.CertPool, username, password string) *Client {
	c := &Client{scheme: "http", username: username}
	c.password.Store(&password)
	transport := &http.Transport{
		DialContext:            stack.DialContext,
		DisableKeepAlives:      true, // Each answer shows that the host takes new connections.
		MaxResponseHeaderBytes: 16 << 10,
		Protocols:              http1(),
	}
	if roots != nil {
		c.scheme, transport.DialTLSContext = "https", pki.Dial(stack.DialContext).TLS(roots)
	}
	c.http = &http.Client{
		Transport: netx.WithConnectTimeout(transport),
		// Following a redirect could leak the password.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return c
}

// http1 disables HTTP/2, so that the limit on connections also limits concurrent requests.
func http1() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	return p
}

// List returns the VM names that the helper at addr reports.
func (c *Client) List(ctx context.Context, addr netip.AddrPort) ([]string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.scheme+"://"+addr.String()+"/", nil)
	if err != nil {
		return nil, fmt.Errorf("ask helper: %w", err)
	}
	if c.username != "" {
		req.SetBasicAuth(c.username, *c.password.Load())
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask helper: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxList+1))
	if err != nil {
		return nil, fmt.Errorf("read helper's answer: %w", err)
	}
	if resp.StatusCode == http.StatusTooManyRequests {
		return nil, errRateLimited
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("helper answered %s%s", resp.Status, reason(body))
	}
	var list vmList
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, fmt.Errorf("read helper's answer: %w", err)
	}
	if list.VMs == nil || list.Count != len(list.VMs) {
		return nil, fmt.Errorf("read helper's answer: it counts %d VMs and names %d", list.Count, len(list.VMs))
	}
	return list.VMs, nil
}

// reason returns the message of a JSON error body, prefixed with ": ", or "" if there is none.
func reason(body []byte) string {
	var e struct {
		Error string `json:"error"`
	}
	if json.Unmarshal(body, &e) != nil || e.Error == "" {
		return ""
	}
	return ": " + e.Error[:min(len(e.Error), 200)]
}

// neighbours checks other hosts' helpers on behalf of a client. It contacts only configured addresses.
type neighbours struct {
	client  *Client
	allowed atomic.Pointer[map[netip.AddrPort]bool]
	slots   chan struct{}
}

// errRateLimited means that the helper is alive, but has received too many wrong passwords from this host.
var errRateLimited = errors.New("the helper refuses this host after too many wrong passwords")

var (
	errUnknownNeighbour = errors.New("not a configured neighbour")
	errBusy             = errors.New("too many neighbours are being checked")
)

const (
	// checkTimeout bounds the check of one neighbour.
	checkTimeout = 2 * time.Second
	maxChecks    = 8
)

// check reports whether the helper at HOST:PORT is up. why is the error of the request to that helper,
// while err means that no request was made.
func (n *neighbours) check(ctx context.Context, hostPort string) (up bool, why, err error) {
	addr, err := parseAddr(hostPort)
	if err != nil || !(*n.allowed.Load())[addr] {
		return false, nil, errUnknownNeighbour
	}
	select {
	case n.slots <- struct{}{}:
		defer func() { <-n.slots }()
	default:
		return false, nil, errBusy
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	_, why = n.client.List(ctx, addr)
	return why == nil || errors.Is(why, errRateLimited), why, nil
}

// parseAddr reads HOST:PORT with a literal address. A client may write
// an IPv6 address without brackets. Names are not looked up.
func parseAddr(s string) (netip.AddrPort, error) {
	host, port, _ := strings.CutLast(s, ":")
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	addr, err := netip.ParseAddrPort(net.JoinHostPort(host, port))
	if err != nil || addr.Addr().Zone() != "" {
		return netip.AddrPort{}, fmt.Errorf("address %q: want a literal IP address and a port", s)
	}
	return netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port()), nil
}
