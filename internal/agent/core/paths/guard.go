package paths

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// testTimeout bounds each test of a host's addresses.
	testTimeout = time.Second
	maxTested   = 128 // hosts at once
)

// Guard refuses a change of the settings if a member's new addresses could make it unreachable or impossible to fence.
func (m *Monitor) Guard(ctx context.Context, p *settings.Proposal) error {
	var changed, moved []haven.HostID
	for _, id := range p.New.HostIDs() {
		if old, member := p.Old.Hosts[id]; member && !slices.Equal(old.Addresses(), p.New.Hosts[id].Addresses()) {
			if changed = append(changed, id); old.Address != p.New.Hosts[id].Address {
				moved = append(moved, id)
			}
		}
	}
	switch {
	case len(moved) > 1:
		return api.Refused("the first addresses of %s cannot change together, because their agents restart: change one at a time with 'haven host set-address'", plain.JoinAtMost(moved, maxNamed))
	case len(moved) == 1 && escapesStorageFence(p.Old.Hosts[moved[0]], p.New.Hosts[moved[0]]):
		return api.Refused("%s may still reach its storage from %s, which a storage cut would then miss: first add that address to hosts.%[1]s.storage_addresses",
			moved[0], p.Old.Hosts[moved[0]].Address)
	case len(moved) == 1:
		p.Warnings = append(p.Warnings, m.readdressWarnings(moved[0])...)
	}
	if p.Force {
		return nil
	}
	for some := range slices.Chunk(changed, maxTested) {
		problems := make([]string, len(some))
		var tests sync.WaitGroup
		for i, id := range some {
			tests.Go(func() { problems[i] = m.testAddresses(ctx, p, id) })
		}
		tests.Wait()
		if problem := cmp.Or(problems...); problem != "" {
			cause := client.Forceable(problem, "configure the host's network first")
			return api.Refused("%w", cause.Err(". Nothing was changed; "+cause.Advice+", or skip this test with --force"))
		}
	}
	return nil
}

// escapesStorageFence reports whether storage fencing would no longer block a host's old address. Storage sessions that
// are already open keep using that address, so the host could still write after it was fenced (P1).
func escapesStorageFence(old, next config.Host) bool {
	return len(next.Fencing.Storage) > 0 && !slices.Contains(next.StorageAddresses, old.Address)
}

// readdressWarnings returns the warnings for a change of a host's first address.
func (m *Monitor) readdressWarnings(host haven.HostID) []string {
	all := []string{fmt.Sprintf("the agent of %s restarts to use its new address; its VMs keep running", host)}
	m.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Signer == nil {
			all = append(all, fmt.Sprintf("the cluster has no signer: give %s a certificate for the new address, or its helper cannot be probed", host))
		}
	})
	var away []haven.HostID
	for _, h := range m.d.Settings.Hosts() {
		if h.Silent && h.Host != host {
			away = append(away, h.Host)
		}
	}
	if len(away) > 0 {
		all = append(all, "these hosts are away, and can return only while some host keeps an address that they know: "+plain.JoinAtMost(away, maxNamed))
	}
	return all
}

// testAddresses returns what is wrong with a host's new addresses, or "".
func (m *Monitor) testAddresses(ctx context.Context, p *settings.Proposal, id haven.HostID) string {
	old, next := p.Old.Hosts[id], p.New.Hosts[id]
	asking, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	// A failed call does not block the change: the agent may be unreachable because its old address is wrong.
	answer, err := m.d.Peers.LacksAddresses.Call(asking, id, peer.Addresses{Addresses: slices.DeleteFunc(next.Addresses(), old.HasAddress)})
	if err == nil && len(answer.Addresses) > 0 {
		return fmt.Sprintf("no interface of %s has the address %s", id, answer.Addresses[0])
	}
	if next.Address != old.Address {
		if err := m.connect(ctx, next.Address, p.New.API.Port); err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Sprintf("the master %s cannot reach %s at %s: %v", m.d.Host, id, next.Address, err)
		}
	}
	return ""
}

// connect opens and closes a connection to exactly this address.
func (m *Monitor) connect(ctx context.Context, addr netip.Addr, port int) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	conn, err := m.d.Net.DialContext(ctx, "tcp", members.HostPort(addr, port))
	if err != nil {
		return err
	}
	return conn.Close()
}

// ServeMissing returns those of the addresses that this host does not have.
func (m *Monitor) ServeMissing(_ context.Context, _ haven.HostID, q peer.Addresses) (peer.Addresses, error) {
	q.Addresses = slices.DeleteFunc(q.Addresses, func(addr netip.Addr) bool { return !AddressUnassigned(m.d.Net, addr) })
	return q, nil
}
