package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
)

// P3: a host of a large cluster neither grants nor requests a bootstrap promise until it has had its turn to read
// all heartbeats of each store. One of them may show that a ledger exists.
func TestNoPromiseBeforeAllStoresAreSearched(t *testing.T) {
	d := newDeps(t, 87)
	d.Stores = []heartbeat.Store{{Name: "nfs1", Device: &slottedStore{}}, {Name: "nfs2", Device: &slottedStore{}}}
	for i := range members.MaxHeartbeatReaders { // They come first by name, and so have the first turn.
		h := d.Config.Hosts["kvm-02"]
		h.ID, h.Address = haven.HostID(fmt.Sprintf("first-%02d", i)), netip.AddrFrom4([4]byte{127, 0, 1, byte(1 + i)})
		d.Config.Hosts[h.ID] = h
	}
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	routes := a.operator.API.Routes()
	route := routes[slices.IndexFunc(routes, func(r api.Route) bool { return r.Pattern == "POST "+peer.PathPromise })]
	req := election.PromiseRequest{Cluster: a.cfg.Current().Cluster, Members: a.cfg.Current().HostIDs(), Proposer: "first-00/0123456789abcdef", Round: 1}
	ask := func() election.PromiseReply {
		body, _ := json.Marshal(req)
		answer, err := route.Serve(t.Context(), &api.Call{From: "first-00", Body: body})
		if err != nil {
			t.Fatal(err)
		}
		return answer.(election.PromiseReply)
	}
	for _, s := range a.heartbeat.Searches {
		// Before the first read, during the other hosts' turn, and during its own full read.
		for n, all := range []bool{false, true, false} {
			reply := ask()
			if _, held := a.consensus.Election.Promises().Held(); reply.Granted || held || !strings.Contains(reply.Reason, "not searched") {
				t.Fatalf("before read %d: %+v, held %t", n, reply, held)
			}
			if _, err := (consensus.BootstrapPeers{Node: a.consensus}).RequestPromise(t.Context(), "kvm-02", req); err == nil || !strings.Contains(err.Error(), "not searched") {
				t.Fatalf("before read %d it asks for a promise: %v", n, err)
			}
			if due := s.FullReadDue(false); due != all {
				t.Fatalf("read %d is a full read: %t", n, due)
			}
		}
	}
	if reply := ask(); !reply.Granted {
		t.Errorf("after its turns: %+v", reply)
	}
}
