package minicluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
)

// transport connects to the agents' API with the certificate of a person.
func (c *Cluster) transport(name string, role pki.Role) (http.RoundTripper, error) {
	pair, err := c.ca.IssueOperator(name, role, pki.DefaultOperatorLifetime)
	if err != nil {
		return nil, err
	}
	creds, err := pki.NewCredentials("demo", c.ca.Pair().Cert, pair)
	if err != nil {
		return nil, err
	}
	return tlsmux.NewTransport(netx.Real{}, creds, func(id haven.HostID) (string, bool) {
		h := c.Host(id)
		if h == nil {
			return "", false
		}
		return netip.AddrPortFrom(h.Addr, APIPort).String(), true
	}), nil
}

// Gateway passes a browser's requests on to the agents' API, with the certificate of
// a person: to an agent that runs and can be reached. It asks nobody for a password,
// so it is for this machine only.
func (c *Cluster) Gateway(name string, role pki.Role) (http.Handler, error) {
	rt, err := c.transport(name, role)
	if err != nil {
		return nil, err
	}
	return &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.Host = "https", "" },
		Transport: &anyAgent{cluster: c, rt: rt},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			// A browser that went away needs no answer.
			_ = json.NewEncoder(w).Encode(client.Problem{Title: "no agent answers", Status: http.StatusServiceUnavailable, Detail: err.Error()})
		},
	}, nil
}

// How long one agent is waited for. After a question the next one is asked then: an
// agent needs two seconds to find that the master does not answer it. Acts on power
// take longer, and nobody else is asked.
const (
	questionWait = 3 * time.Second
	actWait      = 20 * time.Second
)

// anyAgent sends each request to the agent that answered the last one, or else to
// another.
type anyAgent struct {
	cluster *Cluster
	rt      http.RoundTripper
	last    atomic.Int64 // its place among the hosts
}

func (a *anyAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	hosts, last := a.cluster.hosts, int(a.last.Load())
	errs := []error{errors.New("no agent runs that can be reached")}
	for i := range hosts {
		at := (last + i) % len(hosts)
		h := hosts[at]
		if !h.AgentRuns() || h.NetworkCut() {
			continue
		}
		resp, err := a.ask(r, h.ID)
		if err == nil {
			a.last.Store(int64(at))
			return resp, nil
		}
		errs = append(errs, fmt.Errorf("ask %s: %w", h.ID, err))
		if r.Context().Err() != nil || r.Method != http.MethodGet {
			break // An act may have been taken: nobody else is given it.
		}
	}
	return nil, errors.Join(errs[min(1, len(errs)-1):]...)
}

// ask sends the request to one host. The wait is for the head of the answer: a stream
// of events may go on for ever.
func (a *anyAgent) ask(r *http.Request, host haven.HostID) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	wait := questionWait
	if r.Method != http.MethodGet || r.URL.Path == "/v1/doctor" || r.URL.Path == "/v1/drill" { // These wait for silent hosts and BMCs.
		wait = actWait
	}
	late := time.AfterFunc(wait, cancel)
	out := r.Clone(ctx)
	out.URL.Host = string(host)
	resp, err := a.rt.RoundTrip(out)
	if !late.Stop() && err == nil {
		err = errors.Join(context.DeadlineExceeded, resp.Body.Close())
	}
	if err != nil {
		cancel()
		return nil, err
	}
	resp.Body = &cancelBody{resp.Body, cancel}
	return resp, nil
}

// cancelBody ends the request when its answer is done with.
type cancelBody struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b *cancelBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
