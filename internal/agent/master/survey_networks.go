package master

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	// networksInterval is the minimum pause between two rounds of questions about the guests' networks. The
	// pause grows to networksPerHost times the number of hosts, if that is longer.
	networksInterval = 2 * time.Second
	networksPerHost  = 5 * time.Millisecond
	networksTimeout  = 2 * time.Second
	networksAtOnce   = 128
)

// Networks returns where the guests' networks work. It is empty without a master term.
func (m *Term) Networks() guestnet.State {
	if m != nil {
		if state := m.networks.Load(); state != nil {
			return *state
		}
	}
	return guestnet.State{}
}

// surveyNetworksIfNewTerm makes RunNetworks ask the hosts at once if the term has just begun, because a new master
// delays restarts until it knows where the guests' networks work.
func (rn *Reconciler) surveyNetworksIfNewTerm(m *Term) {
	if time.Since(m.ReadyAt) < recovery.NetworksWait {
		select {
		case rn.askNetworks <- struct{}{}:
		default:
		}
	}
}

// RunNetworks is the task that asks the hosts about the guests' networks.
func (sv *Surveyor) RunNetworks(ctx context.Context, m *Term) {
	timer := time.NewTimer(networksInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-sv.reconciler.askNetworks:
		}
		m.networks.Store(new(sv.askAboutNetworks(ctx, m)))
		timer.Reset(max(networksInterval, networksPerHost*time.Duration(len(m.Networks().Asked))))
	}
}

// networksRound returns a round with the networks that protected VMs use.
func (sv *Surveyor) networksRound() guestnet.Round {
	r := guestnet.Round{Answers: map[haven.HostID][]guestnet.Observation{}, Users: map[haven.GuestNetwork]map[haven.HostID]bool{}}
	cfg := recovery.Config{NetworkLost: sv.d.Config.Current().Response.NetworkLost.Action}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			for _, n := range recovery.WatchedNetworks(s, vm, &cfg) {
				if r.Users[n] == nil {
					r.Users[n] = map[haven.HostID]bool{}
				}
				if vm.Runs() {
					r.Users[n][vm.Owner] = true
				}
			}
		}
	})
	r.Networks = slices.SortedFunc(maps.Keys(r.Users), func(a, b haven.GuestNetwork) int { return cmp.Compare(a.String(), b.String()) })
	r.Networks = r.Networks[:min(len(r.Networks), peer.MaxGuestNetworks)]
	return r
}

func (sv *Surveyor) askAboutNetworks(ctx context.Context, m *Term) guestnet.State {
	r, last := sv.networksRound(), m.Networks()
	if len(r.Networks) == 0 {
		return guestnet.State{}
	}
	timeout := networksTimeout
	if time.Since(m.ReadyAt) < recovery.NetworksWait {
		timeout = recovery.NetworksWait / 3 // The first restarts need the other hosts' answers even if one host hangs.
	}
	var mu sync.Mutex
	peer.AskAll(sv.d.Config.Current().Hypervisors(), networksAtOnce, func(_ int, host haven.HostID) {
		if !m.LastInput().Hosts[host].Connected {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		answer, err := sv.d.Peers.GuestNetworks.Call(ctx, host, peer.NetworksRequest{Questions: last.Questions(r.Networks, host), Term: m.Term})
		if err != nil { // Its networks are unknown.
			sv.d.Log.Debug("host did not report the guests' networks", "host", host, "error", err)
			answer.Observations = nil
		}
		mu.Lock()
		defer mu.Unlock()
		r.Answers[host] = answer.Observations
	})
	r.Now = time.Now()
	return last.Next(r)
}
