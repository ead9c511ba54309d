package master

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// Time limits of CheckMigrations.
const (
	sourcesTimeout = 3500 * time.Millisecond
	targetsTimeout = 2 * time.Second
	// MigrationCheckTimeout is the longest that it takes.
	MigrationCheckTimeout = sourcesTimeout + targetsTimeout
)

// Selection chooses among the running VMs. It is called while the ledger is held for reading.
type Selection func(s *ledger.State, host haven.HostID, vm haven.VMID) bool

// OnHosts selects the VMs of some hosts.
func OnHosts(hosts ...haven.HostID) Selection {
	return func(_ *ledger.State, host haven.HostID, _ haven.VMID) bool { return slices.Contains(hosts, host) }
}

// WithIDs selects VMs by their UUIDs.
func WithIDs(vms ...haven.VMID) Selection {
	return func(_ *ledger.State, _ haven.HostID, vm haven.VMID) bool { return slices.Contains(vms, vm) }
}

// CheckMigrations asks the hosts where the selected VMs could migrate, and stores the results for the recovery
// machine. It skips VMs that were checked within maxAge, starts with those checked longest ago, and stops at its time
// limit. It returns the number of VMs checked, which is 0 if this agent is not the master.
func (rn *Reconciler) CheckMigrations(ctx context.Context, maxAge time.Duration, selected Selection) int {
	m := rn.CurrentTerm()
	if m == nil {
		return 0
	}
	in, reports := rn.CurrentInput(m)
	var hosts []haven.HostID
	due := map[haven.HostID][]haven.VMInfo{}
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		rn.FillLedgerViews(s, &in, reports)
		hosts = slices.DeleteFunc(s.HostIDs(), func(id haven.HostID) bool { return s.Hosts[id].Role == haven.RoleWitness || !in.Hosts[id].Connected })
		for _, host := range hosts {
			for _, vm := range in.Hosts[host].CurrentInventory().VMs {
				if vm.State == haven.VMRunning && vm.Manager == "" && selected(s, host, vm.ID) && in.Now.Sub(in.MigrationCheckOf(vm.ID, host).At) >= maxAge {
					due[host] = append(due[host], vm)
				}
			}
			slices.SortStableFunc(due[host], func(a, b haven.VMInfo) int { return in.MigrationChecks[a.ID].At.Compare(in.MigrationChecks[b.ID].At) })
		}
	})
	departures := slices.Concat(askAll(ctx, hosts, sourcesTimeout, func(ctx context.Context, host haven.HostID) []hostcheck.Departure {
		return rn.askSource(ctx, m, host, due[host])
	})...)
	answers := askAll(ctx, hosts, targetsTimeout, func(ctx context.Context, host haven.HostID) map[haven.Need]haven.NeedCheck {
		return rn.askTarget(ctx, m, host, departures)
	})
	if len(departures) == 0 || ctx.Err() != nil {
		return 0
	}
	results, checks := hostcheck.Results{}, map[haven.VMID]recovery.MigrationCheck{}
	for i, host := range hosts {
		results[host] = answers[i]
	}
	for _, d := range departures {
		checks[d.VM.ID] = d.Check(results, in.Hosts)
	}
	m.migrationChecks.add(checks)
	return len(checks)
}

// askAll asks all hosts at once, so that one that hangs delays no other.
func askAll[T any](ctx context.Context, hosts []haven.HostID, limit time.Duration, ask func(context.Context, haven.HostID) T) []T {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answers := make([]T, len(hosts))
	peer.AskAll(hosts, len(hosts), func(i int, host haven.HostID) { answers[i] = ask(ctx, host) })
	return answers
}

// askSource asks a host about its VMs, one at a time, until ctx ends.
func (rn *Reconciler) askSource(ctx context.Context, m *Term, host haven.HostID, vms []haven.VMInfo) (all []hostcheck.Departure) {
	for _, vm := range vms {
		answer, err := rn.d.Peers.MigrationNeeds.Call(ctx, host, peer.MigrationNeedsRequest{VM: vm.ID, Term: m.Term})
		if err != nil || ctx.Err() != nil {
			rn.d.Log.Debug("host did not check a migration", "host", host, "vm", vm.Name, "error", err)
			return all
		}
		all = append(all, hostcheck.Departure{MigrationNeeds: answer, VM: vm, From: host, At: time.Now()})
	}
	return all
}

// askTarget asks a host about the needs of the other hosts' VMs.
func (rn *Reconciler) askTarget(ctx context.Context, m *Term, host haven.HostID, departures []hostcheck.Departure) map[haven.Need]haven.NeedCheck {
	results := map[haven.Need]haven.NeedCheck{}
	var needs []haven.Need
	for _, d := range departures {
		for _, need := range d.Needs.Host {
			if _, listed := results[need]; !listed && d.From != host {
				results[need] = haven.NeedCheck{}
				needs = append(needs, need)
			}
		}
	}
	for batch := range slices.Chunk(needs, hostcheck.MaxNeeds) {
		answer, err := rn.d.Peers.Needs.Call(ctx, host, peer.NeedsRequest{Needs: batch, Term: m.Term})
		if err != nil || len(answer.Checks) != len(batch) {
			rn.d.Log.Debug("host did not check a migration", "host", host, "error", err)
			break
		}
		for i, need := range batch {
			results[need] = answer.Checks[i]
		}
	}
	return results
}

// migrationChecks holds the latest check of each VM. The map is replaced, never modified.
type migrationChecks struct {
	mu  sync.Mutex
	all map[haven.VMID]recovery.MigrationCheck
}

func (c *migrationChecks) load() map[haven.VMID]recovery.MigrationCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all
}

func (c *migrationChecks) add(fresh map[haven.VMID]recovery.MigrationCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := maps.Clone(fresh)
	for id, old := range c.all {
		if old.At.After(next[id].At) && time.Since(old.At) < recovery.MigrationCheckLasts {
			next[id] = old
		}
	}
	c.all = next
}
