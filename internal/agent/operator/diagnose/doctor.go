package diagnose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
)

// Limits of an examination of all hosts.
const (
	examineAllTimeout = 11 * time.Second
	askFactsTimeout   = 9 * time.Second
	helloTimeout      = 4 * time.Second
	clockSamples      = 3 // the fastest gives the best clock estimate
)

// ServeDoctor examines the cluster for an operator. Only one examination runs at a time, because it
// puts load on every host.
func (dr *Doctor) ServeDoctor(ctx context.Context, c *api.Call) (any, error) {
	defer api.Pause(ctx)()
	ctx, cancel := context.WithTimeout(ctx, examineAllTimeout)
	defer cancel()
	var named []haven.HostID
	for name := range strings.SplitSeq(c.Query("host"), ",") {
		if name == "" {
			continue
		}
		if _, ok := dr.d.Config.Current().Host(haven.HostID(name)); !ok {
			return nil, fmt.Errorf("host %q: %w", name, haven.ErrNotFound)
		}
		named = append(named, haven.HostID(name))
	}
	select {
	case dr.examining <- struct{}{}:
		defer func() { <-dr.examining }()
	case <-ctx.Done():
		return nil, fmt.Errorf("another doctor check is running; try again: %w", haven.ErrUnavailable)
	}
	return doctor.Examine(dr.gather(ctx, named)).ForHosts(named), nil
}

// gather collects facts from all hosts, or from the named ones and this one.
func (dr *Doctor) gather(ctx context.Context, named []haven.HostID) doctor.Collected {
	hosts := dr.d.Config.Current().HostIDs()
	if len(named) > 0 {
		hosts = append(slices.Clone(named), dr.d.Host)
		slices.Sort(hosts)
		hosts = slices.Compact(hosts)
	}
	s := doctor.Collected{By: dr.d.Host, Now: time.Now(), Cluster: dr.clusterFacts()}
	var wg sync.WaitGroup
	wg.Go(func() { s.Cluster.Capacity = dr.askCapacity(ctx, s.Cluster.Master) })
	wg.Go(func() { dr.addStatus(ctx, &s.Cluster) })
	wg.Go(func() { s.Devices = dr.deviceFacts(ctx, hosts) })
	facts, why, clocks := make([]doctor.Facts, len(hosts)), make([]error, len(hosts)), make([]*doctor.Offset, len(hosts))
	for i, id := range hosts {
		wg.Go(func() {
			if id == dr.d.Host {
				facts[i] = dr.Facts(ctx)
				return
			}
			// Skip a host that does not even answer a hello.
			if clocks[i], why[i] = dr.compareClock(ctx, id); why[i] != nil {
				return
			}
			ctx, cancel := context.WithTimeout(ctx, askFactsTimeout)
			defer cancel()
			facts[i], why[i] = dr.d.Peers.Facts.Call(ctx, id, peer.None{})
		})
	}
	wg.Wait()
	for i, id := range hosts {
		if clocks[i] != nil {
			s.Clocks = append(s.Clocks, *clocks[i])
		}
		if why[i] != nil {
			s.SilentHosts = append(s.SilentHosts, doctor.SilentHost{Host: id, Why: peer.ShortError(why[i])})
			continue
		}
		facts[i].Host = id // Trust the certificate, not the answer.
		if !facts[i].ListsLocks {
			facts[i].Locks = LockPlacesFromDisks(dr.d.Config.Current(), facts[i].Disks)
		}
		dr.d.Planner.AddLockReleasePredictions(facts[i].Host, facts[i].Locks)
		s.Facts = append(s.Facts, facts[i])
	}
	s.LockTests = dr.testLocks(ctx, s.Facts, named)
	return s
}

// clusterFacts returns facts from the local ledger copy and the election.
func (dr *Doctor) clusterFacts() doctor.Cluster {
	c := doctor.Cluster{Voters: dr.d.Consensus.NewestVoters()}
	vote := dr.d.Consensus.Election.Store()
	c.StoreVote, c.DurableStores = client.StoreVote{Store: vote.Name, Error: vote.Error}, dr.d.Config.Current().Heartbeat.DurableStores
	if master, ok := dr.d.Consensus.Master(); ok {
		c.Master = master
	} else if h, held := dr.d.SelfCheck.NoQuorumHold(); held {
		c.Why = h.Detail
	} else {
		c.Why = dr.d.SelfCheck.WhyAlone()
	}
	for _, p := range dr.d.Planner.MasterProblems() {
		if p.Cause == client.CauseNoQuorum {
			c.MissingVoters = p.Hosts
		}
	}
	slices.Sort(c.Voters)
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if d := s.Disarm; d != nil {
			c.Disarmed = strings.TrimSuffix(fmt.Sprintf("by %s: %s", d.By, d.Reason), ": ")
		}
	})
	return c
}

// askCapacity returns the master's capacity report, or nil if it is unavailable.
func (dr *Doctor) askCapacity(ctx context.Context, master haven.HostID) *client.Capacity {
	ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
	defer cancel()
	if dr.d.Consensus.IsMaster() {
		answer, _ := dr.d.Planner.ViewCapacity() // It fails only when this host is no longer the master.
		if v, ok := answer.(client.Capacity); ok {
			return &v
		}
		return nil
	}
	var v client.Capacity
	if master == "" || dr.d.Client.Get(ctx, master, "/v1/capacity", &v) != nil {
		return nil
	}
	return &v
}

// addStatus adds the master's readiness report and its failing guests, as far as they are available.
func (dr *Doctor) addStatus(ctx context.Context, c *doctor.Cluster) {
	if dr.d.Consensus.IsMaster() {
		c.Readiness = new(dr.d.Planner.Readiness())
		c.FailingGuests = dr.d.FailingGuests()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
	defer cancel()
	var st client.Status
	if c.Master == "" || dr.d.Client.Get(ctx, c.Master, "/v1/status", &st) != nil {
		return
	}
	c.Readiness = st.Readiness
	var all []client.VM
	if st.VMsNotWorking > 0 && dr.d.Client.Get(ctx, c.Master, "/v1/vms", &all) == nil {
		c.FailingGuests = slices.DeleteFunc(all, func(vm client.VM) bool { return !vm.Guest.Fails() })
	}
}

// deviceFacts returns the latest test results of the hosts' fence devices. Devices that are
// untested, for example before the cluster has formed, are read now.
func (dr *Doctor) deviceFacts(ctx context.Context, hosts []haven.HostID) []doctor.Devices {
	var all []doctor.Devices
	for _, id := range hosts {
		if h, _ := dr.d.Config.Current().Host(id); h.Role != haven.RoleWitness {
			all = append(all, doctor.Devices{Host: id})
		}
	}
	slots := make(chan struct{}, MaxParallelProbes)
	var wg sync.WaitGroup
	for i := range all {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			id := all[i].Host
			all[i].Devices = dr.d.Power.ViewDevices(id, dr.d.Power.LedgerTrust(id), time.Now())
			if slices.ContainsFunc(all[i].Devices, func(w client.DeviceStatus) bool { return w.Tested.IsZero() }) && ctx.Err() == nil {
				all[i].Devices = dr.d.Power.ReadDevices(ctx, id)
			}
		})
	}
	wg.Wait()
	return all
}

// compareClock estimates how far another host's clock is ahead of this host's. It assumes that the other
// host read its clock halfway through the call. It returns an error only if the host did not answer at
// all.
func (dr *Doctor) compareClock(ctx context.Context, id haven.HostID) (best *doctor.Offset, err error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	for range clockSamples {
		asked := time.Now()
		hello, err := dr.d.Peers.Hello.Call(ctx, id, peer.None{})
		took := time.Since(asked)
		if err != nil && best == nil {
			return nil, err
		}
		if err != nil || hello.At.IsZero() {
			return best, nil
		}
		if best == nil || took/2 < best.Margin {
			best = &doctor.Offset{Host: id, Ahead: hello.At.Sub(asked.Round(0).Add(took / 2)), Margin: took / 2}
		}
	}
	return best, nil
}
