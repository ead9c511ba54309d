package fencing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"uuid"

	"github.com/haven-ha/haven"
)

// CleanUUID normalises a system UUID to 36 lower-case characters. It returns "" for a malformed one and
// for placeholders: all zeros, all ones, and the examples that vendors forgot to replace.
func CleanUUID(text string) string {
	u, ok := uuidBytes(strings.TrimSpace(text))
	if !ok {
		return ""
	}
	return uuid.UUID(u).String()
}

// Mistake explains why a device seems to belong to another host.
type Mistake struct {
	Why  string // names both identities
	Twin string // the key of another host's device that gives the same GUID
}

// Identify compares the devices' GUIDs with the hosts' UUIDs. It returns, by key, why a device
// seems to belong to another host:
//
//   - its GUID is not the UUID of its host, in any known order of bytes;
//   - its GUID is the UUID of another host;
//   - another host's device gives the same GUID, and neither is known to be in
//     the right place.
//
// A missing GUID, a missing UUID and a UUID that several hosts share are not evidence. A device
// is correct if its GUID is its host's UUID or an operator accepted it; another host's device
// with the same GUID is then the wrong one.
func Identify(stations []Station) map[string]Mistake {
	shared := sharedUUIDs(stations)
	fits := func(guid GUID, uuid string) haven.Tri {
		if shared[uuid] {
			return haven.Unknown
		}
		return guid.MatchesUUID(uuid)
	}
	// Compare only stations that share an identity. The master runs this on every pass, and on many
	// machines no GUID matches its host's UUID.
	byUUID, byGUID := map[[16]byte][]Station{}, map[GUID][]Station{}
	for _, s := range stations {
		if u, is := uuidBytes(s.UUID); is {
			byUUID[u] = append(byUUID[u], s)
		}
		byGUID[s.GUID] = append(byGUID[s.GUID], s)
	}
	found := map[string]Mistake{}
	for _, a := range stations {
		own := fits(a.GUID, a.UUID)
		if a.GUID == "" || a.Accepted || own == haven.Yes {
			continue
		}
		var all []Mistake
		alike := slices.Clone(byGUID[a.GUID])
		for _, uuid := range a.GUID.byteOrders() {
			alike = append(alike, byUUID[uuid]...)
		}
		for _, b := range alike {
			switch {
			case b.Host == a.Host:
			case fits(a.GUID, b.UUID) == haven.Yes:
				all = append(all, Mistake{Why: fmt.Sprintf("its GUID %s is the UUID %s of %s", a.GUID, b.UUID, b.Host)})
			case a.GUID == b.GUID:
				all = append(all, Mistake{Why: fmt.Sprintf("its GUID %s is also that of device %s of %s", a.GUID, b.Key, b.Host), Twin: b.Key})
			}
		}
		if own == haven.No && len(all) == 0 {
			all = append(all, Mistake{Why: fmt.Sprintf("its GUID %s is not the UUID %s of %s", a.GUID, a.UUID, a.Host)})
		}
		if len(all) > 0 {
			found[a.Key] = slices.MinFunc(all, func(x, y Mistake) int { return cmp.Or(cmp.Compare(x.Twin, y.Twin), cmp.Compare(x.Why, y.Why)) })
		}
	}
	return found
}

// sharedUUIDs are those that more than one host claims.
func sharedUUIDs(stations []Station) map[string]bool {
	first, shared := map[string]haven.HostID{}, map[string]bool{}
	for _, s := range stations {
		if s.UUID == "" {
			continue
		}
		if host, seen := first[s.UUID]; seen && host != s.Host {
			shared[s.UUID] = true
		}
		first[s.UUID] = s.Host
	}
	return shared
}
