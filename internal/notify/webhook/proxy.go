package webhook

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/haven-ha/haven/internal/netx"
)

// proxy returns the proxy for the next message, or nil for a direct connection. It also returns the
// strings to redact from errors.
func (s *Sender) proxy() (proxy *url.URL, secrets []string, err error) {
	if s.cfg.Proxy == nil {
		return nil, nil, nil
	}
	text, err := s.cfg.Proxy()
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", s.proxyKey(), err)
	}
	if proxy, err = netx.ParseProxyURL(text); err != nil {
		return nil, nil, fmt.Errorf("%s has no URL of a proxy; %w", s.proxyKey(), err)
	}
	password, _ := proxy.User.Password()
	return proxy, []string{text, password}, nil
}

func (s *Sender) proxyKey() string { return cmp.Or(s.cfg.ProxyKey, "the webhook's proxy setting") }

// checkTunnel returns an error if the proxy refuses a CONNECT. The error has none of the proxy's own words,
// which could repeat the credentials.
func (s *Sender) checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, answer *http.Response) error {
	code, advice := answer.StatusCode, "; check that it allows and reaches this server and port"
	switch code {
	case http.StatusOK:
		return nil
	case http.StatusProxyAuthRequired:
		advice = s.advice(code)
	}
	return fmt.Errorf("the proxy answers %d %s%s", code, http.StatusText(code), advice)
}
