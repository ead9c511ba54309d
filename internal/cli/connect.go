package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain/suggest"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// defaultTimeout is slightly longer than an agent's own time limit for a request.
const defaultTimeout = 20 * time.Second

// target holds the flags that select the agent to connect to.
type target struct {
	a             *app
	socket        string
	server        string
	ca, cert, key string
	token         string
	timeout       time.Duration
}

// addTargetFlags adds the connection flags to a command.
func (a *app) addTargetFlags(cmd *cobra.Command) *target {
	t := &target{a: a}
	if a.targets == nil {
		a.targets = map[*cobra.Command]*target{}
	}
	a.targets[cmd] = t
	f := cmd.Flags()
	f.StringVar(&t.socket, "socket", a.env("HAVEN_SOCKET", ""), "local `socket` of the agent (default: api.socket of the configuration)")
	f.StringVar(&t.server, "server", a.env("HAVEN_SERVER", ""), "connect to this `host` instead: NAME, NAME:PORT or NAME@ADDRESS[:PORT]")
	f.StringVar(&t.ca, "ca", a.env("HAVEN_CA", ""), "with --server: the cluster's CA `certificate`")
	f.StringVar(&t.cert, "cert", a.env("HAVEN_CERT", ""), "with --server: your `certificate`")
	f.StringVar(&t.key, "key", a.env("HAVEN_KEY", ""), "with --server: your `key`")
	f.StringVar(&t.token, "token", a.env("HAVEN_TOKEN", ""), "with --server: a `file` with your bearer token, instead of a certificate")
	f.DurationVar(&t.timeout, "timeout", defaultTimeout, "give up a request after this `time`; if given, it also limits --wait")
	return t
}

// session is a client for one agent. All its requests share one timeout.
type session struct {
	ctx       context.Context
	cancel    context.CancelFunc
	client    *client.Client
	host      haven.HostID // used only in messages if local is set
	local     bool
	addr      string // the socket's path, or address and port
	hint      string // suggests a configured host if --server names none
	closeIdle func()
	// unconfigured is set if this host has no configuration file.
	unconfigured bool
}

func (s *session) close() {
	s.cancel()
	s.closeIdle()
}

// dial returns a session and starts its timeout. It sends nothing.
func (t *target) dial(ctx context.Context) (*session, error) {
	if t.timeout <= 0 {
		return nil, usagef("--timeout must be positive, not %s", t.timeout)
	}
	s := &session{}
	if err := t.setUpClient(s); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithTimeout(ctx, t.timeout)
	return s, nil
}

func (t *target) setUpClient(s *session) error {
	if t.server != "" && t.socket != "" && t.socket != t.a.Getenv("HAVEN_SOCKET") {
		return usagef("--server and --socket cannot be used together")
	}
	if t.server != "" {
		return t.setUpRemoteClient(s)
	}
	s.local, s.addr = true, t.socket
	if s.addr == "" {
		_, err := os.Stat(t.a.configPath)
		s.unconfigured = errors.Is(err, os.ErrNotExist)
		s.addr = config.Default(config.ProfileNormal).API.Socket
		if c := t.a.readConfig(); c != nil && c.API.Socket != "" {
			s.addr = c.API.Socket
		}
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return t.a.Dial(ctx, "unix", s.addr)
	}}
	s.client, s.host, s.closeIdle = client.NewAt(transport, "http://local"), "this host", transport.CloseIdleConnections
	return nil
}

// setUpRemoteClient sets up a TLS client with the operator's certificate or token. The cluster's name comes from the
// certificate or the CA, and the server's certificate must match the named host.
func (t *target) setUpRemoteClient(s *session) error {
	host, addr, err := t.a.parseServer(t.server)
	if err != nil {
		return err
	}
	s.addr = addr
	if c := t.a.readConfig(); c != nil {
		if _, known := c.Host(host); !known {
			s.hint = suggest.Hint(string(host), slices.Sorted(maps.Keys(c.Hosts)))
		}
	}
	hasCert := t.cert != "" && t.key != ""
	if t.ca == "" || (!hasCert && t.token == "") {
		return usagef("--server needs --ca, and either --cert and --key (see 'haven pki client') or --token (see 'haven token create')")
	}
	ca, err := os.ReadFile(t.ca)
	if err != nil {
		return fmt.Errorf("cannot read --ca: %w", err)
	}
	creds, token, err := t.credentials(ca, hasCert)
	if err != nil {
		return err
	}
	transport := tlsmux.NewTransport(netx.Real{}, creds, func(haven.HostID) (string, bool) { return addr, true })
	s.client, s.host, s.closeIdle = client.New(bearer{transport, token}), host, transport.CloseIdleConnections
	return nil
}

// credentials loads the operator's certificate if hasCert is set, and otherwise the bearer token.
func (t *target) credentials(ca []byte, hasCert bool) (creds *pki.Credentials, token string, err error) {
	if !hasCert {
		data, err := os.ReadFile(t.token)
		if err != nil {
			return nil, "", fmt.Errorf("cannot read --token: %w", err)
		}
		if data, err = fileform.Text(data); err != nil {
			return nil, "", fmt.Errorf("--token: %s is %w", t.token, err)
		}
		if token = strings.TrimSpace(string(data)); token == "" || strings.ContainsFunc(token, unicode.IsSpace) {
			return nil, "", fmt.Errorf("--token: %s must contain exactly one token", t.token)
		}
		cluster := ""
		if c := t.a.readConfig(); c != nil {
			cluster = c.Cluster
		}
		creds, err = pki.NewAnonymousFor(cluster, ca)
		return creds, token, err
	}
	pair, err := pki.LoadPair(t.cert, t.key)
	if err != nil {
		return nil, "", err
	}
	infos, err := pki.Show(pair.Cert)
	if err != nil || len(infos) == 0 {
		return nil, "", rewordedError{t.cert + " is not a Haven certificate; create one with 'haven pki client'", errors.Join(err, pki.ErrNoIdentity)}
	}
	creds, err = pki.NewCredentials(infos[0].Cluster, ca, pair)
	return creds, "", err
}

// bearer adds the bearer token, if any, to each request.
type bearer struct {
	next  http.RoundTripper
	token string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// parseServer parses --server into the host name that the server's certificate must have, and the address to dial.
// Without an explicit address it uses the configured one, or else the name.
func (a *app) parseServer(server string) (haven.HostID, string, error) {
	c := a.readConfig()
	port := config.Default(config.ProfileNormal).API.Port
	if c != nil {
		port = c.API.Port
	}
	name, addr, at := strings.Cut(server, "@")
	if !at {
		addr = name
	}
	if h, p, err := net.SplitHostPort(addr); err == nil {
		n, err := strconv.ParseUint(p, 10, 16)
		if err != nil || n == 0 {
			return "", "", usagef("--server %s: the port must be from 1 to 65535, not %q", server, p)
		}
		addr, port = h, int(n)
	}
	addr = strings.Trim(addr, "[]")
	if !at {
		name = addr
	}
	if ip, err := netip.ParseAddr(name); err == nil {
		if name = hostAt(c, ip); name == "" {
			return "", "", usagef("--server %s: the host's name is needed to check its certificate; use --server NAME@%s", server, server)
		}
	}
	host, err := haven.ParseHostID(strings.ToLower(name))
	if err != nil {
		return "", "", usagef("--server %s: %w", server, err)
	}
	if conf, ok := configured(c, host); ok && !at {
		addr = conf.Address.String()
	}
	return host, net.JoinHostPort(addr, strconv.Itoa(port)), nil
}

func configured(c *config.Config, host haven.HostID) (config.Host, bool) {
	if c == nil {
		return config.Host{}, false
	}
	return c.Host(host)
}

func hostAt(c *config.Config, ip netip.Addr) string {
	if c != nil {
		for id, h := range c.Hosts {
			if h.Address == ip {
				return string(id)
			}
		}
	}
	return ""
}

// get reads one document of the API.
func (s *session) get(path string) (json.RawMessage, error) {
	var doc json.RawMessage
	if err := s.client.Get(s.ctx, s.host, path, &doc); err != nil {
		return nil, s.explainError(err)
	}
	return doc, nil
}

// post sends an action to the API. If the request may have arrived but got no answer, the error warns of that.
func (s *session) post(path string, act any) (json.RawMessage, error) {
	var doc json.RawMessage
	if err := s.client.Post(s.ctx, s.host, path, act, &doc); err != nil {
		_, answered := errors.AsType[*client.Error](err)
		op, _ := errors.AsType[*net.OpError](err)
		unsent := (op != nil && op.Op == "dial") || errors.Is(err, tlsmux.ErrNotConnected)
		if !unsent && !answered {
			return nil, exitError{ExitUnreachable, fmt.Errorf("%w. The request may have been carried out: check before you repeat it", s.explainError(err))}
		}
		return nil, s.explainError(err)
	}
	return doc, nil
}
