package ceph

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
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

// hasLongTermEntry reports whether an address has an entry that will not expire during a cut.
func (s clusterState) hasLongTermEntry(a netip.Addr) bool {
	return s.blocked[a].After(time.Now().Add(leastLifetime))
}

// parseState parses the output of "mon dump" and "osd blocklist ls".
func parseState(output []byte) (clusterState, error) {
	var monmap struct {
		Mons []struct {
			PublicAddrs struct{ Addrvec []struct{ Addr string } } `json:"public_addrs"`
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(output))
	if err := decoder.Decode(&monmap); err != nil {
		return clusterState{}, fmt.Errorf("parse the output of 'ceph mon dump': %w", err)
	}
	entries, err := decodeBlocklist(decoder)
	if err != nil {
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

type blocklistEntry struct{ Addr, Until string }

// decodeBlocklist returns the entries for addresses, without those for ranges. Older monitors
// print the two arrays one after the other. Newer ones wrap them in one object or array.
func decodeBlocklist(decoder *json.Decoder) ([]blocklistEntry, error) {
	var document json.RawMessage
	if err := decoder.Decode(&document); err != nil {
		return nil, err
	}
	var (
		entries []blocklistEntry
		object  struct{ Blocklist []blocklistEntry }
		arrays  [][]blocklistEntry
	)
	if json.Unmarshal(document, &object) == nil {
		entries = object.Blocklist
	} else if json.Unmarshal(document, &arrays) == nil && len(arrays) > 0 {
		entries = arrays[0]
	} else if err := json.Unmarshal(document, &entries); err != nil {
		return nil, err
	}
	if entries == nil || slices.ContainsFunc(entries, func(e blocklistEntry) bool { return e.Addr == "" }) {
		return nil, errors.New("it has no list of addresses; this version of Ceph may need a newer Haven")
	}
	return entries, nil
}
