// Package client has the types of the operator API, and an HTTP client that reaches an agent
// over TLS or the local socket. Package peer uses the same client between agents.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/haven-ha/haven"
)

// Limits of the bodies of requests and answers, in bytes.
const (
	MaxSmallBytes  = 64 << 10
	MaxAnswerBytes = 64 << 20
)

// Client sends API requests to agents. It reuses connections.
type Client struct {
	http *http.Client
	base func(haven.HostID) string
}

// New makes a client over a transport that connects by host name.
func New(rt http.RoundTripper) *Client {
	return &Client{
		http: &http.Client{Transport: rt, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		base: func(host haven.HostID) string { return "https://" + string(host) },
	}
}

// NewAt returns a client that sends every request to the base URL, regardless of the host. It suits a
// transport with a fixed destination, such as the local socket.
func NewAt(rt http.RoundTripper, base string) *Client {
	c := New(rt)
	c.base = func(haven.HostID) string { return base }
	return c
}

// Error is an agent's error response.
type Error struct {
	Problem
}

// Error returns the agent's message, with the master's name if the response has it.
func (e *Error) Error() string {
	s := e.Title
	switch {
	case strings.Contains(": "+e.Detail, ": "+e.Title) && e.Status == http.StatusNotFound:
		s = e.Detail
	case e.Detail != "":
		s += ": " + e.Detail
	}
	if e.Master != "" {
		s += " (master is " + string(e.Master) + ")"
	}
	return s
}

// Is makes errors.Is work for the errors of the root package.
func (e *Error) Is(target error) bool {
	switch target {
	case haven.ErrNotMaster:
		return e.Status == http.StatusMisdirectedRequest
	case haven.ErrNotFound:
		return e.Status == http.StatusNotFound
	case haven.ErrStaleTerm:
		return e.Status == http.StatusPreconditionFailed
	case haven.ErrUnavailable:
		return e.Status == http.StatusServiceUnavailable
	}
	return false
}

// Page is a part of a list, or all of it. To read one, pass a *Page whose Entries is the pointer to decode into.
type Page struct {
	Entries any
	// Link is the header that points to the next page, if there is one.
	Link string
}

// Do sends a request and decodes an answer of at most limit bytes. In and out may be nil.
func (c *Client) Do(ctx context.Context, host haven.HostID, method, path string, in, out any, limit int64) error {
	return c.callFor(ctx, host, method, path, ForwardedCaller{}, in, out, limit)
}

// The headers with which a host forwards an operator's request. HeaderOnBehalf is "name;role".
// HeaderOnBehalfFrom is "via;address", for the audit log. HeaderOnBehalfWith identifies the token or
// certificate.
const (
	HeaderOnBehalf     = "Haven-On-Behalf-Of"
	HeaderOnBehalfFrom = "Haven-On-Behalf-From"
	HeaderOnBehalfWith = "Haven-On-Behalf-With"
)

// ForwardedCaller identifies the operator whose request a host forwards.
type ForwardedCaller struct {
	By, Role, Via, Address, With string
}

func (b ForwardedCaller) set(h http.Header) {
	if b.By != "" {
		h.Set(HeaderOnBehalf, b.By+";"+b.Role)
		h.Set(HeaderOnBehalfFrom, b.Via+";"+b.Address)
		h.Set(HeaderOnBehalfWith, b.With)
	}
}

// PostFor is like Post, but forwards an operator's request to the master.
func (c *Client) PostFor(ctx context.Context, host haven.HostID, path string, who ForwardedCaller, in, out any) error {
	return c.callFor(ctx, host, http.MethodPost, path, who, in, out, MaxAnswerBytes)
}

func (c *Client) callFor(ctx context.Context, host haven.HostID, method, path string, who ForwardedCaller, in, out any, limit int64) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode %s: %w", path, err)
		}
		body = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base(host)+path, body)
	if err != nil {
		return fmt.Errorf("make request %s: %w", path, err)
	}
	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	who.set(req.Header)
	resp, err := c.http.Do(req)
	if err != nil {
		return fmt.Errorf("%s %s at %s: %w", method, path, host, unwrapURL(err))
	}
	defer func() { _ = resp.Body.Close() }() // it is read to its end below
	data, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return fmt.Errorf("read answer of %s at %s: %w", path, host, err)
	}
	if int64(len(data)) > limit {
		return fmt.Errorf("read answer of %s at %s: longer than %d bytes", path, host, limit)
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s at %s: %w", method, path, host, errorOf(resp, data))
	}
	if out == nil {
		return nil
	}
	if page, isPage := out.(*Page); isPage {
		page.Link, out = resp.Header.Get("Link"), page.Entries
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decode answer of %s at %s: %w", path, host, err)
	}
	return nil
}

// errorOf decodes an error response.
func errorOf(resp *http.Response, data []byte) *Error {
	e := &Error{}
	if json.Unmarshal(data, &e.Problem) != nil || e.Title == "" {
		e.Title = http.StatusText(resp.StatusCode)
	}
	e.Status = resp.StatusCode
	return e
}

// unwrapURL drops the method and URL that net/http puts before an error.
func unwrapURL(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// Get reads any resource into out.
func (c *Client) Get(ctx context.Context, host haven.HostID, path string, out any) error {
	return c.Do(ctx, host, http.MethodGet, path, nil, out, MaxAnswerBytes)
}

// GetFor is like Get, but forwards an operator's request to the master.
func (c *Client) GetFor(ctx context.Context, host haven.HostID, path string, who ForwardedCaller, out any) error {
	return c.callFor(ctx, host, http.MethodGet, path, who, nil, out, MaxAnswerBytes)
}

// Post sends in as JSON, and decodes the response into out.
func (c *Client) Post(ctx context.Context, host haven.HostID, path string, in, out any) error {
	return c.Do(ctx, host, http.MethodPost, path, in, out, MaxAnswerBytes)
}
