package quorum_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus/quorum"
	"github.com/haven-ha/haven/internal/api/peer"
)

func hosts(letters string) []haven.HostID {
	all := []haven.HostID{}
	for _, l := range letters {
		all = append(all, haven.HostID(l))
	}
	return all
}

func TestLostQuorumNamesUnreachableVoters(t *testing.T) {
	for _, tt := range []struct{ voters, reachable, lost, says string }{
		{"", "a", "", ""},
		{"abc", "ab", "", ""},
		{"edcba", "abx", "cde", "Bring back 1 of them"},
		{"abcd", "ab", "cd", "c, d: unreachable (2 of 4 voters), so there is no quorum. Bring back 1 "},
		{"abc", "x", "abc", "Bring back 2 of them"},
	} {
		p, found := quorum.Lost(hosts(tt.voters), hosts(tt.reachable), hosts(tt.voters))
		if found != (tt.lost != "") || !slices.Equal(p.Hosts, hosts(tt.lost)) || !strings.Contains(p.Text()+". "+p.Fix, tt.says) {
			t.Errorf("voters %s, reachable %s: got %+v, want %s and %q", tt.voters, tt.reachable, p, tt.lost, tt.says)
		}
	}
}

func TestPowerCommandsAreAdvisedOnlyForAHostWithADevice(t *testing.T) {
	if p, _ := quorum.Lost(hosts("abc"), hosts("a"), hosts("ac")); !strings.Contains(p.Fix, "haven fence on c") {
		t.Errorf("only c has a device, and the advice is %q", p.Fix)
	}
	if p, _ := quorum.Lost(hosts("abc"), hosts("a"), hosts("a")); strings.Contains(p.Fix, "haven fence") {
		t.Errorf("no lost host has a device, and the advice is %q", p.Fix)
	}
}

func TestReportsWhenNoReachableHostIsAVoter(t *testing.T) {
	p, found := quorum.NoVoter(hosts("dcba"), hosts("ac"), hosts("abcd"))
	if want := "b, d: unreachable, and no reachable host is a voter, so there is no quorum"; !found || p.Text() != want || !strings.Contains(p.Fix, "'haven fence on b'") {
		t.Errorf("got %+v, want %q", p, want)
	}
	if p, found := quorum.NoVoter(hosts("ab"), hosts("ba"), nil); found {
		t.Errorf("all hosts are reachable, but got %+v", p)
	}
}

func TestJoinsOnlyReadyMasterOfNewestLedger(t *testing.T) {
	hello := func(generation uint64, role *peer.RaftRole) peer.Hello {
		return peer.Hello{Host: "m", Master: "m", Generation: generation, Raft: role}
	}
	old := quorum.OwnLedger{Generation: 1, Newest: 2, BoundToHistory: true, HasLeader: true}
	recovered := quorum.OwnLedger{Generation: 2, Newest: 2, History: "x", BoundToHistory: true, HasLeader: true}
	for name, tt := range map[string]struct {
		own         quorum.OwnLedger
		hello       peer.Hello
		other, join bool
	}{
		"recovered elsewhere":  {old, hello(2, &peer.RaftRole{History: "x", Leader: true, Ready: true}), true, true},
		"not ready yet":        {old, hello(2, &peer.RaftRole{History: "x", Leader: true}), true, false},
		"a follower":           {old, hello(2, &peer.RaftRole{History: "x"}), false, false},
		"restored backup":      {old, hello(2, &peer.RaftRole{Leader: true, Ready: true}), false, false},
		"the obsolete master":  {recovered, hello(1, &peer.RaftRole{Leader: true, Ready: true}), true, false},
		"recovered twice":      {recovered, hello(2, &peer.RaftRole{History: "y", Leader: true, Ready: true}), true, false},
		"a newer one is known": {quorum.OwnLedger{Generation: 1, Newest: 3, BoundToHistory: true}, hello(2, &peer.RaftRole{History: "x", Leader: true, Ready: true}), true, false},
		"no log here":          {quorum.OwnLedger{}, hello(2, &peer.RaftRole{History: "x", Leader: true, Ready: true}), false, false},
	} {
		if other, join := tt.own.IsOtherMaster(tt.hello), tt.own.MustJoin(tt.hello); other != tt.other || join != tt.join {
			t.Errorf("%s: other master %v, join %v; want %v, %v", name, other, join, tt.other, tt.join)
		}
	}
}

func TestExactlyOneOfTwoRecoveredLedgersOutranksTheOther(t *testing.T) {
	side := func(history string, generation uint64, placed, registered int) quorum.OwnLedger {
		progress := peer.LedgerProgress{PlacedVMs: placed, RegisteredHosts: registered}
		return quorum.OwnLedger{Generation: generation, History: history, BoundToHistory: true, HasLeader: true, Progress: progress}
	}
	helloOf := func(o quorum.OwnLedger) peer.Hello {
		return peer.Hello{Generation: o.Generation, Raft: &peer.RaftRole{History: o.History, Leader: true, Ready: true, Progress: o.Progress}}
	}
	for name, tt := range map[string]struct{ kept, replaced quorum.OwnLedger }{
		"it has started a VM": {side("a", 2, 1, 1), side("b", 2, 0, 3)},
		"it has more hosts":   {side("a", 2, 1, 2), side("b", 2, 1, 1)},
		"its log was newer":   {side("b", 2, 0, 1), side("a", 2, 0, 1)},
	} {
		if !tt.kept.Outranks(helloOf(tt.replaced)) || tt.replaced.Outranks(helloOf(tt.kept)) {
			t.Errorf("%s: the two masters do not agree that this ledger is kept", name)
		}
	}
	if side("b", 2, 9, 9).Outranks(helloOf(side("a", 3, 0, 1))) {
		t.Error("an obsolete ledger outranks a newer generation")
	}
}

func TestWaitingHostDoesNotSwitchBetweenEqualMasters(t *testing.T) {
	master := func(host haven.HostID, generation uint64) peer.Hello {
		return peer.Hello{
			Host: host, Generation: generation,
			Raft: &peer.RaftRole{History: string(host), Leader: true, Ready: true},
		}
	}
	for _, tt := range []struct {
		name      string
		hasLeader bool
		masters   []peer.Hello
		want      haven.HostID
	}{
		{"both answer", false, []peer.Hello{master("b", 2), master("a", 2)}, ""},
		{"its ledger is on the way", true, []peer.Hello{master("b", 2)}, ""},
		{"the other one is newer", false, []peer.Hello{master("a", 2), master("b", 3)}, "b"},
		{"its own is gone", false, []peer.Hello{master("b", 2)}, "b"},
	} {
		own := quorum.OwnLedger{Newest: 2, History: "a", BoundToHistory: true, HasLeader: tt.hasLeader}
		if got, found := own.MasterToJoin(tt.masters); got.Host != tt.want || found != (tt.want != "") {
			t.Errorf("%s: joins %q (%t), want %q", tt.name, got.Host, found, tt.want)
		}
	}
}

func TestVotersComeFromTheNewerLog(t *testing.T) {
	own := peer.VoterList{Hosts: hosts("abcde"), Term: 3, Index: 50}
	for name, tt := range map[string]struct {
		other peer.VoterList
		want  string
	}{
		"a later entry":                   {peer.VoterList{Hosts: hosts("cde"), Term: 3, Index: 51}, "cde"},
		"a later term with fewer entries": {peer.VoterList{Hosts: hosts("cde"), Term: 4, Index: 40}, "cde"},
		"more entries of an earlier term": {peer.VoterList{Hosts: hosts("cde"), Term: 2, Index: 60}, "abcde"},
		"no list":                         {peer.VoterList{Term: 4, Index: 60}, "abcde"},
	} {
		if got := quorum.NewerVoters(own, tt.other).Hosts; !slices.Equal(got, hosts(tt.want)) {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}
