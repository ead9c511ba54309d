package settings

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
)

// This file works without a running agent.

// FetchFromPeers asks the peers listed in this host's configuration file for the cluster's settings, and returns
// the newest version. It is for a host that has lost its cached copy.
func FetchFromPeers(ctx context.Context, local *config.Config, stack netx.Stack, creds *pki.Credentials) (config.Cache, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	found, errs := make([]*document, len(local.Peers)), make([]error, len(local.Peers))
	var all sync.WaitGroup
	for i, ip := range local.Peers {
		all.Go(func() {
			if found[i], errs[i] = fetchAt(ctx, netip.AddrPortFrom(ip, uint16(local.API.Port)), stack, creds); errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", ip, errs[i])
			}
		})
	}
	all.Wait()
	var newest *document
	for _, d := range found {
		if d.identity().After(newest.identity().Stamp) {
			newest = d
		}
	}
	if newest == nil {
		return config.Cache{}, fmt.Errorf("no host in peers gave the cluster's settings: %w", errors.Join(errs...))
	}
	return newest.Cache, nil
}

func fetchAt(ctx context.Context, addr netip.AddrPort, stack netx.Stack, creds *pki.Credentials) (*document, error) {
	host, err := creds.HostAt(ctx, stack.DialContext, addr)
	if err != nil {
		return nil, err
	}
	transport := tlsmux.NewTransport(stack, creds, func(haven.HostID) (string, bool) { return addr.String(), true })
	defer transport.CloseIdleConnections()
	m, err := peer.New("", client.New(transport)).FetchSettings.Call(ctx, host, peer.SettingsID{})
	if err != nil {
		return nil, err
	}
	if d := documentFromMessage(m, nil); d != nil {
		return d, nil
	}
	return nil, fmt.Errorf("version %d does not match its digest", m.ID.Version)
}

// DropHosts returns a cache without the given hosts, for a cluster that has lost every ledger and
// must form again without them. The result is newer than any version that those hosts can have.
func DropHosts(cfg *config.Config, c config.Cache, self haven.HostID, hosts []haven.HostID) (config.Cache, error) {
	var keys []string
	for _, id := range hosts {
		switch {
		case id == self:
			return c, fmt.Errorf("%s is this host", id)
		case !slices.Contains(c.Settings.Hosts(), id):
			return c, fmt.Errorf("%s is not in the host list, which has %s", id, plain.JoinAtMost(c.Settings.Hosts(), maxNamed))
		}
		keys = append(keys, config.HostKey(id, ""))
	}
	values, err := c.Settings.Unset(keys...)
	if err == nil {
		_, err = cfg.WithSettings(values, c.Version+1)
	}
	if err != nil {
		return c, errors.New(problemsOnOneLine(err))
	}
	return config.Cache{Version: c.Version + 1, Generation: c.Generation + 1, Settings: values, Secrets: c.Secrets}, nil
}
