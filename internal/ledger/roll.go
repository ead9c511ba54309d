package ledger

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"

	"github.com/haven-ha/haven"
)

// Roll is the confirmation of many hosts that their inventories do not have a VM, in the room of one.
// By name, the confirmations of a thousand hosts take 80 KiB, in the log and in the state, for each
// VM that was ever started.
type Roll struct {
	Hosts int `json:"hosts"`
	// Sum is the exclusive or of the SHA-256 of each host's name and boot, so that their order
	// does not matter. It guards against a confirmation that is missing or of another boot, not
	// against a master that lies: that could list what it likes as well.
	Sum string `json:"sum"`
}

const (
	rollLevel = 2
	// maxListed is up to how many hosts an order names each, for people to read.
	maxListed = 16
)

func rollOf(words []Absence) Roll {
	if len(words) == 0 {
		return Roll{}
	}
	var sum [sha256.Size]byte
	var text []byte
	for _, w := range words {
		text = append(append(append(text[:0], w.Host...), 0), w.Boot...)
		one := sha256.Sum256(text)
		subtle.XORBytes(sum[:], sum[:], one[:])
	}
	return Roll{Hosts: len(words), Sum: hex.EncodeToString(sum[:])}
}

// Fold makes the confirmations for an order of a VM short, where they are many and the level in force
// allows it. What is out of the ordinary stays listed: a confirmation by a heartbeat, and that of the host
// to which the VM was migrating. The confirmations must be those of [State.MayHave] that are not dark, each once.
func (s *State) Fold(vm *VM, words []Absence) (listed []Absence, roll Roll) {
	if s.Level < rollLevel || len(words) <= maxListed {
		return words, Roll{}
	}
	plain, move := make([]Absence, 0, len(words)), vm.Moving()
	for _, w := range words {
		if w.Via == "inventory" && (move == nil || move.To != w.Host) {
			plain = append(plain, w)
		} else {
			listed = append(listed, w)
		}
	}
	return listed, rollOf(plain)
}

// covered checks that every host that may have a VM said that it does not, in its present
// boot, by name or in the roll (P1); except is a host whose confirmation is not needed.
func (s *State) covered(listed []Absence, roll Roll, except haven.HostID) error {
	said := make(map[Absence]bool, len(listed))
	for _, w := range listed {
		said[Absence{Host: w.Host, Boot: w.Boot}] = true
	}
	rest := make([]Absence, 0, len(s.Hosts))
	for id, h := range s.Hosts {
		if w := (Absence{Host: id, Boot: h.Boot}); s.mayHave(h) && id != except && !said[w] {
			rest = append(rest, w)
		}
	}
	switch {
	case roll != Roll{} && s.Level < rollLevel:
		return reworded(oldChecksumLevel, "an absence checksum needs ledger level %d, but the cluster is at level %d; upgrade all hosts first", rollLevel, s.Level)
	case rollOf(rest) == roll:
		return nil
	case roll != Roll{}:
		return reject("the %d hosts that said that they do not have the VM are not the %d that may have it, in their present boots", roll.Hosts, len(rest))
	}
	first := slices.MinFunc(rest, func(a, b Absence) int { return cmp.Compare(a.Host, b.Host) })
	return reject("host %s has not said that it does not have the VM", first.Host)
}
