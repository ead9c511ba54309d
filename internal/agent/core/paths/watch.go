package paths

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx/multipath"
	"github.com/haven-ha/haven/internal/obs/prom"
)

const (
	// checkEvery is how often the paths to the watched hosts are checked, in use or not.
	checkEvery = 5 * time.Second
	// neighbours is how many hosts, beside the master, each host of a large cluster watches.
	neighbours = 3
)

// Run checks the paths to other hosts until ctx ends. On the master it also sends the notifications.
func (m *Monitor) Run(ctx context.Context) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var (
		failures history
		notified alarm
	)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		failures = failures.next(m.checkAll(ctx), time.Now())
		m.publish(failures.lost())
		m.notify(&notified)
	}
}

// watchedHosts returns the hosts whose paths this one checks.
func (m *Monitor) watchedHosts(cfg *config.Config) []haven.HostID {
	if len(cfg.Hosts[m.d.Host].OtherAddresses) == 0 {
		return nil
	}
	var hosts []haven.HostID
	all, large := m.d.Hosts.All(), m.d.Hosts.Large()
	own, _ := slices.BinarySearch(all, m.d.Host)
	master, _ := m.d.Consensus.Master()
	for i := 1; i < len(all); i++ {
		id := all[(own+i)%len(all)]
		if (!large || len(hosts) < neighbours || id == master) && len(cfg.Hosts[id].OtherAddresses) > 0 {
			hosts = append(hosts, id)
		}
	}
	return hosts
}

func (m *Monitor) checkAll(ctx context.Context) []result {
	cfg := m.d.Config.Current()
	hosts := m.watchedHosts(cfg)
	results := make([]result, len(hosts))
	var checks sync.WaitGroup
	for i, id := range hosts {
		checks.Go(func() {
			to := cfg.Hosts[id]
			failed, ok := m.d.Stack.Check(ctx, to.Address)
			results[i] = result{host: id, addresses: to.Addresses(), failed: unexpectedFailures(cfg.Hosts[m.d.Host], to, failed), answered: ok}
		})
	}
	checks.Wait()
	return results
}

// unexpectedFailures returns failed, the addresses of host to that host from cannot reach, if they indicate a fault.
// It returns nil if from reaches at least as many addresses as it has itself. For example, a witness that is
// not on the storage network is not expected to reach addresses there.
func unexpectedFailures(from, to config.Host, failed []netip.Addr) []netip.Addr {
	if len(to.OtherAddresses)-len(failed) >= len(from.OtherAddresses) {
		return nil
	}
	return failed
}

// Examine returns the addresses at which a host's agent does not answer by both UDP and TCP, although
// it answers at another.
func (m *Monitor) Examine(ctx context.Context, host haven.HostID) []netip.Addr {
	cfg := m.d.Config.Current()
	to := cfg.Hosts[host]
	failed, ok := m.d.Stack.Check(ctx, to.Address)
	if !ok {
		return nil
	}
	for _, addr := range to.Addresses() {
		if !slices.Contains(failed, addr) && m.connect(ctx, addr, cfg.API.Port) != nil {
			failed = append(failed, addr)
		}
	}
	return unexpectedFailures(cfg.Hosts[m.d.Host], to, failed)
}

// Connect opens and closes a new connection to a host's agent, by any path.
func (m *Monitor) Connect(ctx context.Context, host haven.HostID) error {
	addr, _ := m.d.Hosts.APIAddress(host) // The dial fails for an unknown host.
	conn, err := m.d.Stack.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// result is one check of the paths to a host.
type result struct {
	host              haven.HostID
	addresses, failed []netip.Addr
	answered          bool // on any path
}

// history has the paths that failed a check within multipath.HoldDown.
type history []failure

type failure struct {
	peer.LostPath
	last     time.Time
	repeated bool
}

// next returns the history after a round of checks. A host that is silent on all paths keeps its entries.
func (h history) next(results []result, now time.Time) (next history) {
	for _, r := range results {
		for _, addr := range r.addresses {
			path := peer.LostPath{Host: r.host, Address: addr}
			switch i := slices.IndexFunc(h, func(f failure) bool { return f.LostPath == path }); {
			case slices.Contains(r.failed, addr):
				next = append(next, failure{path, now, i >= 0})
			case i >= 0 && (!r.answered || now.Sub(h[i].last) < multipath.HoldDown):
				next = append(next, h[i])
			}
		}
	}
	return next
}

// lost returns the paths that failed more than once. A single failure is ignored, because a newly configured
// address does not answer until its host has received the settings.
func (h history) lost() (all []peer.LostPath) {
	for _, f := range h {
		if f.repeated {
			all = append(all, f.LostPath)
		}
	}
	return all
}

func (m *Monitor) publish(lost []peer.LostPath) {
	was := m.Lost()
	for _, p := range lost {
		if !slices.Contains(was, p) {
			m.d.Log.Warn("a host does not answer at one of its addresses", "host", p.Host, "address", p.Address)
		}
	}
	if len(was) > 0 && len(lost) == 0 {
		m.d.Log.Info("all network paths work again")
	}
	m.lost.Store(&lost)
}

// Lost returns the paths from this host that have failed. The caller must not modify the slice.
func (m *Monitor) Lost() []peer.LostPath {
	if lost := m.lost.Load(); lost != nil {
		return *lost
	}
	return nil
}

// Measure registers the metric of this host's paths.
func (m *Monitor) Measure(metrics *prom.Metrics) {
	metrics.GaugeFunc("network_paths_lost", "Addresses of other hosts that do not answer this host, although another address of theirs does.", func() float64 {
		return float64(len(m.Lost()))
	})
}
