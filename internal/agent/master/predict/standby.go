package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// A standby is a voter other than the master, and would take over if the master failed. The master's own
// tests do not show what the cluster could do without it, so it asks each standby which voters and fence
// devices that standby reaches.

const (
	standbyInterval = 5 * time.Second
	// helloTimeout is how long a standby waits for another voter to answer a Hello call.
	helloTimeout = time.Second
	// standbyValidFor is how long a voter's answer counts. It is also how long a new master lets its
	// own tests stand in for missing answers.
	standbyValidFor = 30 * time.Second
)

// standbys holds the voters' latest answers.
type standbys struct {
	mu      sync.Mutex
	answers map[haven.HostID]standby
}

type standby struct {
	peer.StandbyAnswer
	term *master.Term
	at   time.Time
	// tooOld is set for an agent that does not know the request.
	tooOld bool
	// missed lists the voters that the standby failed to reach in this round. Unreachable is reduced to those
	// that it missed in two rounds in a row, so that one lost packet changes nothing.
	missed []haven.HostID
}

func (st *standbys) record(id haven.HostID, a standby) {
	st.mu.Lock()
	defer st.mu.Unlock()
	a.missed = slices.Clone(a.Unreachable)
	a.Unreachable = slices.DeleteFunc(a.Unreachable, func(v haven.HostID) bool { return !slices.Contains(st.answers[id].missed, v) })
	st.answers[id] = a
}

// current returns the answers that still count, and drops the others.
func (st *standbys) current(m *master.Term, now time.Time) map[haven.HostID]standby {
	st.mu.Lock()
	defer st.mu.Unlock()
	maps.DeleteFunc(st.answers, func(_ haven.HostID, a standby) bool { return a.term != m || now.Sub(a.at) > standbyValidFor })
	return maps.Clone(st.answers)
}

// RunStandby is the master's task that asks the other voters regularly.
func (pl *Planner) RunStandby(ctx context.Context, m *master.Term) {
	tick := time.NewTicker(standbyInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		round, cancel := context.WithTimeout(ctx, helloTimeout+peer.OperatorTimeout)
		pl.askStandbys(round, m, false)
		cancel()
	}
}

// askStandbys asks the other voters for their tests of the master's fence devices, and of the devices that
// the master cannot reach. With fresh, they repeat the tests first. Meanwhile it updates the master's own
// facts about disks, stopped libvirt daemons and next hops.
func (pl *Planner) askStandbys(ctx context.Context, m *master.Term, fresh bool) {
	q := peer.StandbyRequest{Hosts: []haven.HostID{pl.d.Host}, Fresh: fresh}
	for _, id := range pl.d.Hosts.All() {
		if id == pl.d.Host || (fresh && !m.LastInput().Hosts[id].Connected) {
			continue // A test must not occupy a device that a fence needs.
		}
		if len(q.Hosts) < peer.MaxStandbyHosts && slices.ContainsFunc(pl.d.Power.ViewDevices(id, ledger.PowerTrust{}, time.Now()), unreachable) {
			q.Hosts = append(q.Hosts, id)
		}
	}
	q.Watched = pl.watchedHosts(m)
	q.Watched = q.Watched[:min(len(q.Watched), peer.MaxStandbyHosts)]
	var wg sync.WaitGroup
	wg.Go(func() { pl.testDisks(ctx, q.Watched) })
	wg.Go(func() { pl.fetchDormantInventories(ctx, m) })
	wg.Go(func() { pl.nextHops(fresh) })
	for _, id := range pl.d.Consensus.KnownVoters() {
		if id == pl.d.Host || !m.LastInput().Hosts[id].Connected {
			continue
		}
		wg.Go(func() {
			ask := q
			ask.Retest = pl.refusalIsOutdated(m, id)
			answer, err := pl.d.Peers.Standby.Call(ctx, id, ask)
			if err == nil || errors.Is(err, haven.ErrNotFound) {
				pl.standbys.record(id, standby{StandbyAnswer: answer, term: m, at: time.Now(), tooOld: err != nil})
			}
		})
	}
	wg.Wait()
}

// refusalIsOutdated reports whether one of this host's fence devices refused a voter's login, and has
// since begun to work for the master. The voter must then be asked to test again, because after a refused
// login it waits for a long time.
func (pl *Planner) refusalIsOutdated(m *master.Term, voter haven.HostID) bool {
	now := time.Now()
	return slices.ContainsFunc(pl.d.Power.ViewDevices(pl.d.Host, ledger.PowerTrust{}, now), func(own client.DeviceStatus) bool {
		w, tested := pl.standbys.current(m, now)[voter].testOf(now, pl.d.Host, own)
		return tested && power.IsAccountRefused(fencing.Failure(w.Failed)) && repairedAfter(own, w)
	})
}

func unreachable(w client.DeviceStatus) bool { return w.Failed == string(fencing.FailureUnreachable) }

// ServeStandby tells the master which voters and fence devices this agent reaches.
func (pl *Planner) ServeStandby(ctx context.Context, from haven.HostID, q peer.StandbyRequest) (a peer.StandbyAnswer, err error) {
	if leader, _ := pl.d.Consensus.Master(); leader != from {
		return a, fmt.Errorf("%s is not the master: %w", from, haven.ErrNotMaster)
	}
	q.Hosts = q.Hosts[:min(len(q.Hosts), peer.MaxStandbyHosts)]
	voters := slices.DeleteFunc(slices.Clone(pl.d.Consensus.KnownVoters()), func(id haven.HostID) bool { return id == from || id == pl.d.Host })
	errs := make([]error, len(voters))
	var wg sync.WaitGroup
	for i, id := range voters {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, helloTimeout)
			defer cancel()
			// An election needs a new connection. The call uses an old one, which a changed firewall may still let pass.
			connected := make(chan error, 1)
			go func() { connected <- pl.d.Paths.Connect(ctx, id) }()
			_, err := pl.d.Peers.Hello.Call(ctx, id, peer.None{})
			errs[i] = errors.Join(err, <-connected)
		})
	}
	if q.Retest {
		pl.d.Power.Retest()
	}
	wg.Go(func() { a.DisksUnseen = pl.testDisks(ctx, q.Watched[:min(len(q.Watched), peer.MaxStandbyHosts)]) })
	if q.Fresh {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, power.OperatorWait)
			defer cancel()
			pl.d.LockTests.Refresh(ctx)
		})
		pl.d.Power.Refresh(ctx, q.Hosts)
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			a.Unreachable = append(a.Unreachable, voters[i])
		}
	}
	a.StoreVoteError = pl.d.Consensus.Election.Store().Error
	a.NextHops, a.NoRecordOf = pl.nextHops(q.Fresh), pl.hostsWithoutRecord()
	a.MasterHeartbeats = pl.d.Detector.Known(from, nil).StoreWithHeartbeats() != ""
	a.Devices = map[haven.HostID][]client.DeviceStatus{}
	for _, id := range q.Hosts {
		a.Devices[id] = pl.d.Power.ViewDevices(id, pl.d.Power.LedgerTrust(id), time.Now())
	}
	return a, nil
}

// survivorsTest returns the test result that best predicts whether a host's fence device would work after
// that host failed. own is the master's result, and others has those of the other voters. found is false
// if no result applies.
//   - It is enough that one surviving voter reaches the device, because it can relay commands for the
//     others.
//   - A command is not relayed after a refused login, and any survivor may become the master. So one
//     refusal decides the result, and refusedOn names the voter that was refused.
//   - A passed test no longer counts once the device has begun to fail for the master, or has failed
//     repeatedly for a survivor.
func survivorsTest(now time.Time, host haven.HostID, own client.DeviceStatus, others map[haven.HostID]standby) (test client.DeviceStatus, refusedOn haven.HostID, found bool) {
	if own.Failed != "" && !unreachable(own) {
		return own, "", true
	}
	var all []client.DeviceStatus
	for _, id := range slices.Sorted(maps.Keys(others)) {
		switch w, tested := others[id].testOf(now, host, own); {
		case !tested || id == host:
		case power.IsAccountRefused(fencing.Failure(w.Failed)) && !repairedAfter(own, w):
			return w, id, true
		default:
			all = append(all, w)
		}
	}
	if slices.ContainsFunc(all, func(w client.DeviceStatus) bool { return w.Failed == "" }) {
		all = slices.DeleteFunc(all, func(w client.DeviceStatus) bool { return w.Failed != "" && w.Since.Equal(w.Tested) })
	}
	if unreachable(own) {
		all = append(all, own)
	}
	if len(all) == 0 {
		return own, "", false
	}
	age := func(w client.DeviceStatus) time.Duration {
		if w.Failed == "" {
			return w.Age.Duration()
		}
		return resultDuration(w)
	}
	test = slices.MinFunc(all, func(a, b client.DeviceStatus) int { return cmp.Compare(age(a), age(b)) })
	if repairedAfter(own, test) {
		return own, "", true
	}
	if own.Failed == "" && !own.Tested.IsZero() {
		test.Trusted, test.Why = own.Trusted, own.Why
	}
	return test, "", true
}

// testOf returns this voter's test result for the same device as own, and whether the voter has tested it.
// For an agent that is too old to answer, own is returned in its place.
func (a standby) testOf(now time.Time, host haven.HostID, own client.DeviceStatus) (client.DeviceStatus, bool) {
	for _, w := range a.Devices[host] {
		if w.Device == own.Device && w.Level == own.Level {
			w.Age += client.MillisOf(now.Sub(a.at))
			return w, !w.Tested.IsZero()
		}
	}
	return own, a.tooOld
}

// resultDuration returns for how long a device has had its present result.
func resultDuration(w client.DeviceStatus) time.Duration {
	return w.Age.Duration() + w.Tested.Sub(w.Since)
}

// repairedAfter reports whether a device has just begun to work for the master, after another voter's test.
func repairedAfter(own, test client.DeviceStatus) bool {
	return own.Failed == "" && !own.Tested.IsZero() && resultDuration(own) < min(test.Age.Duration(), time.Minute)
}
