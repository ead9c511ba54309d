package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/consensus/quorum"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// ErrRejoin is returned by Agent.Run after the agent has set its obsolete Raft log aside. The caller
// starts a new agent, which gets the ledger from the current master.
var ErrRejoin = errors.New("the agent must restart to rejoin the cluster")

const (
	// otherMasterInterval is how often an agent looks for a second master. It is shorter than an election, so that
	// hosts that return together with an obsolete ledger find the current master before they elect their own.
	otherMasterInterval = 500 * time.Millisecond
	otherMasterTimeout  = 2 * time.Second
	// maxOtherMasters bounds how many hosts are asked at once.
	maxOtherMasters = 4
)

// ObsoleteLedgerError is the error that stops an agent whose ledger was replaced by a quorum recovery.
type ObsoleteLedgerError struct{ master peer.Hello }

func (o *ObsoleteLedgerError) Error() string {
	return fmt.Sprintf("this host's ledger is obsolete: %s leads generation %d", o.master.Host, o.master.Generation)
}

// RaftRole returns this agent's Raft state for a peer.Hello.
func (nd *Node) RaftRole() *peer.RaftRole {
	history, _ := nd.Election.History()
	return &peer.RaftRole{
		History: history, Leader: nd.Election.Leader().Self, Ready: nd.IsMaster(), Voters: nd.newestVoterList(), Progress: nd.ledgerProgress(),
	}
}

// ledgerProgress is zero unless this agent leads a log that was recovered.
func (nd *Node) ledgerProgress() (p peer.LedgerProgress) {
	if history, _ := nd.Election.History(); history == "" || !nd.Election.Leader().Self {
		return p
	}
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Epoch > ledger.FirstEpoch(s.Generation) {
				p.PlacedVMs++
			}
		}
		for _, h := range s.Hosts {
			if h.Generation == s.Generation {
				p.RegisteredHosts++
			}
		}
	})
	return p
}

// OutrankedMaster returns a master of this ledger's generation that has to give way to this agent.
func (nd *Node) OutrankedMaster() (master haven.HostID, found bool) {
	others := nd.otherMasters.Load()
	if others == nil {
		return "", false
	}
	for _, other := range *others {
		if other.Outranked && other.Generation == nd.d.Ledger.Generation() {
			return other.Master, true
		}
	}
	return "", false
}

// WatchMasters looks for masters of other ledgers. It returns an *ObsoleteLedgerError when this
// host has to join one of them.
func (nd *Node) WatchMasters(ctx context.Context) error {
	tick := time.NewTicker(otherMasterInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		others, err := nd.findOtherMasters(ctx)
		if err != nil {
			return err
		}
		if len(others) > 0 {
			nd.d.Throttle.Warn(ctx, nd.d.Log, "other-master", "found a second master with a different ledger",
				"master", others[0].Master, "generation", others[0].Generation, "hosts", others[0].Hosts)
		}
		nd.otherMasters.Store(&others)
	}
}

// findOtherMasters queries the hosts that others name as their master. Gossip is only a hint: a log is
// abandoned only on an authenticated answer from that master itself.
func (nd *Node) findOtherMasters(ctx context.Context) (others []quorum.OtherMaster, err error) {
	history, bound := nd.Election.History()
	if !bound {
		return nil, nil // Without a log this agent follows the newest master anyway.
	}
	leader := nd.Election.Leader().Host
	followers := map[haven.HostID][]haven.HostID{}
	for _, m := range nd.Gossip.Members() {
		if master := m.Meta.Master; m.Trusted() && !m.Self && master != "" && master != leader && master != nd.d.Host {
			followers[master] = append(followers[master], m.Host)
		}
	}
	masters := slices.Sorted(maps.Keys(followers))
	answers := nd.askForHellos(ctx, masters[:min(len(masters), maxOtherMasters)])
	if len(answers) == 0 {
		return nil, nil
	}
	own := quorum.OwnLedger{
		Generation: nd.d.Ledger.Generation(), Newest: nd.NewestGeneration(),
		History: history, BoundToHistory: true, HasLeader: leader != "", Progress: nd.ledgerProgress(),
	}
	if h, found := own.MasterToJoin(answers); found {
		return nil, &ObsoleteLedgerError{h}
	}
	for _, h := range answers {
		if own.IsOtherMaster(h) {
			hosts := slices.Compact(slices.Sorted(slices.Values(append(followers[h.Host], h.Host))))
			outranked := leader == nd.d.Host && own.Outranks(h)
			others = append(others, quorum.OtherMaster{Master: h.Host, Generation: h.Generation, Hosts: hosts, Outranked: outranked})
		}
	}
	return others, nil
}

// askForHellos returns the hellos of those hosts that answer.
func (nd *Node) askForHellos(ctx context.Context, hosts []haven.HostID) []peer.Hello {
	ctx, cancel := context.WithTimeout(ctx, otherMasterTimeout)
	defer cancel()
	answers := make([]peer.Hello, len(hosts))
	var all sync.WaitGroup
	for i, id := range hosts {
		all.Go(func() {
			if h, err := nd.d.Peers.Hello.Call(ctx, id, peer.None{}); err == nil && h.Host == id {
				answers[i] = h
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(answers, func(h peer.Hello) bool { return h.Host == "" })
}

// SetLedgerAside moves the obsolete Raft log away and returns ErrRejoin on success. Raft must be closed
// first.
func (nd *Node) SetLedgerAside(o *ObsoleteLedgerError) error {
	label := "replaced-" + time.Now().UTC().Format("20060102T150405Z")
	kept, err := election.SetAside(nd.d.Raft, label, o.master.Raft.History, nd.d.Log)
	if err != nil {
		return fmt.Errorf("%w: %w", o, err)
	}
	nd.d.Log.Warn("the obsolete ledger was set aside; rejoining", "kept_in", kept, "master", o.master.Host, "generation", o.master.Generation)
	return fmt.Errorf("%w: %w", o, ErrRejoin)
}

// ViewOtherMasters lists the masters of other ledgers. If none was found over the network, it looks for
// them in the heartbeats on the stores.
func (nd *Node) ViewOtherMasters() []quorum.OtherMaster {
	if found := nd.otherMasters.Load(); found != nil && len(*found) > 0 {
		return *found
	}
	own, leader := nd.d.Ledger.Generation(), nd.Election.Leader().Host
	if own == 0 {
		return nil
	}
	snaps, done := nd.d.BorrowSnapshots()
	defer done()
	followers, generations := map[haven.HostID][]haven.HostID{}, map[haven.HostID]uint64{}
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			heartbeat := &h.Agent.Heartbeat
			if h.Agent.Moving != haven.Yes || heartbeat.Master == "" || heartbeat.Master == leader || heartbeat.Master == nd.d.Host {
				continue
			}
			followers[heartbeat.Master] = append(followers[heartbeat.Master], h.Host)
			// A host that lags behind a restored backup hears of a higher generation too,
			// but then it has no leader of its own.
			if g := heartbeat.Term.Generation; heartbeat.Master == h.Host && g > 0 && g != own && leader != "" {
				generations[h.Host] = g
			}
		}
	}
	var all []quorum.OtherMaster
	for _, master := range slices.Sorted(maps.Keys(generations)) {
		hosts := slices.Compact(slices.Sorted(slices.Values(followers[master])))
		all = append(all, quorum.OtherMaster{Master: master, Generation: generations[master], Hosts: hosts})
	}
	return all
}
