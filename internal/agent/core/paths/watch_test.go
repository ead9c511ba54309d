package paths

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
)

func pathTo(n byte) peer.LostPath {
	return peer.LostPath{Host: haven.HostID(fmt.Sprint("h", n)), Address: netip.AddrFrom4([4]byte{10, 0, 0, n})}
}

func TestPathIsLostAfterRepeatedFailures(t *testing.T) {
	// One letter for each check: the path is up or down, or its host is silent.
	for checks, want := range map[string]string{
		"duuuuuud":     "........",
		"dduuuuuu":     ".!!!!!!.",
		"dududududu":   "..!!!!!!!!",
		"ddssssssssuu": ".!!!!!!!!!..",
		"ssss":         "....",
	} {
		var h history
		var got []byte
		for i, state := range checks {
			r := result{host: "h1", addresses: []netip.Addr{pathTo(1).Address}, answered: state != 's'}
			if state == 'd' {
				r.failed = r.addresses
			}
			h = h.next([]result{r}, time.Unix(0, 0).Add(time.Duration(i)*checkEvery))
			got = append(got, ".!"[len(h.lost())])
		}
		if string(got) != want {
			t.Errorf("%s: got %s, want %s", checks, got, want)
		}
	}
}

func TestNetworkThatAHostIsNotOnIsNotExpected(t *testing.T) {
	two, three := config.Host{OtherAddresses: make([]netip.Addr, 1)}, config.Host{OtherAddresses: make([]netip.Addr, 2)}
	if got := unexpectedFailures(two, three, make([]netip.Addr, 1)); len(got) != 0 {
		t.Error("a host with two networks misses the third")
	}
	if got := unexpectedFailures(two, three, make([]netip.Addr, 2)); len(got) == 0 {
		t.Error("a host with two networks does not miss its second path")
	}
}

func TestAlarmWaitsForReportsToSettle(t *testing.T) {
	one, two := []peer.LostPath{pathTo(1)}, []peer.LostPath{pathTo(1), pathTo(2)}
	var a alarm
	for i, step := range []struct {
		lost []peer.LostPath
		more bool
		want string
	}{
		{lost: one},
		{lost: two},
		{lost: two, want: notify.KindPathLost},
		{lost: one},
		{lost: one},
		{more: true}, // The host is down, which repairs nothing.
		{more: true},
		{want: notify.KindPathsOK},
		{lost: one}, // Reports that never settle.
		{lost: two},
		{lost: one},
		{lost: two, want: notify.KindPathLost},
	} {
		if got := a.step(step.lost, step.more); got != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

func TestOnlyHostsWithDeadLinksAreNamed(t *testing.T) {
	for dead, want := range map[byte]string{1: "[h0]", 2: "[h0 h1]", 3: "[h0 h1 h2]", 5: "[h0 h1 h2 h3 h4]"} {
		r := reports{}
		for from := range byte(5) {
			for to := range byte(5) {
				if from != to && min(from, to) < dead {
					r[pathTo(to)] = append(r[pathTo(to)], pathTo(from).Host)
				}
			}
		}
		if hosts, _ := describe(r.likelyFaults()); fmt.Sprint(hosts) != want {
			t.Errorf("%d dead links: got %v, want %s", dead, hosts, want)
		}
	}
}
