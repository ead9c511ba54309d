package ceph

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// clusterState is what the monitors report.
type clusterState struct {
	monitors []netip.AddrPort
	// blocked has the expiry of each entry for a whole address. Entries for single clients
	// and for ranges are left out.
	blocked map[netip.Addr]time.Time
}

// lasting reports whether an address has an entry that will not expire during a cut.
func (s clusterState) lasting(a netip.Addr) bool {
	return s.blocked[a].After(time.Now().Add(leastLifetime))
}

// parseState parses the output of "mon dump" and "osd blocklist ls". The latter prints the
// ranges as a second JSON array, which is not read.
func parseState(output []byte) (clusterState, error) {
	var monmap struct {
		Mons []struct {
			PublicAddrs struct{ Addrvec []struct{ Addr string } } `json:"public_addrs"`
		}
	}
	var entries []struct{ Addr, Until string }
	decoder := json.NewDecoder(bytes.NewReader(output))
	if err := decoder.Decode(&monmap); err != nil {
		return clusterState{}, fmt.Errorf("parse the output of 'ceph mon dump': %w", err)
	}
	if err := decoder.Decode(&entries); err != nil {
		return clusterState{}, fmt.Errorf("parse the output of 'ceph osd blocklist ls': %w", err)
	}
	state := clusterState{blocked: map[netip.Addr]time.Time{}}
	for _, mon := range monmap.Mons {
		for _, a := range mon.PublicAddrs.Addrvec {
			monitor, err := netip.ParseAddrPort(a.Addr)
			if err != nil {
				return clusterState{}, fmt.Errorf("parse a monitor's address: %w", err)
			}
			state.monitors = append(state.monitors, monitor)
		}
	}
	for _, e := range entries {
		text, whole := strings.CutSuffix(e.Addr, "/0")
		a, err := netip.ParseAddrPort(text)
		if !whole || err != nil || a.Port() != 0 {
			continue
		}
		if state.blocked[a.Addr()], err = time.Parse("2006-01-02T15:04:05.999999Z0700", e.Until); err != nil {
			return clusterState{}, fmt.Errorf("parse the expiry of the blocklist entry for %s: %w", a.Addr(), err)
		}
	}
	return state, nil
}
