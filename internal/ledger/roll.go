package ledger

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"

	"github.com/haven-ha/haven"
)

// Roll is a fixed-size summary of many hosts' confirmations that they do not have a VM, as in a roll
// call. It is unrelated to 'haven roll'. Listing a thousand hosts would take 80 KiB, in the log and in
// the state, for each VM that was ever started.
type Roll struct {
	Hosts int `json:"hosts"`
	// Sum is the XOR of the SHA-256 of each host's name and boot, so their order does not matter. It
	// detects a confirmation that is missing or from another boot. It is no defence against a dishonest
	// master, which could forge a list too.
	Sum string `json:"sum"`
}

// maxListed is the number of hosts up to which an order lists them by name, for readability.
const maxListed = 16

func absenceChecksumOf(absences []Absence) Roll {
	if len(absences) == 0 {
		return Roll{}
	}
	var sum [sha256.Size]byte
	var text []byte
	for _, w := range absences {
		text = append(append(append(text[:0], w.Host...), 0), w.Boot...)
		one := sha256.Sum256(text)
		subtle.XORBytes(sum[:], sum[:], one[:])
	}
	return Roll{Hosts: len(absences), Sum: hex.EncodeToString(sum[:])}
}

// SummarizeAbsences summarizes the confirmations for an order in a Roll, if there are many and the ledger's level
// allows it. Those that do not come from an inventory stay listed, as does that of the VM's migration
// target. There must be exactly one for each host of [State.HostsThatMayHaveVMs] that is not a [DarkHost].
func (s *State) SummarizeAbsences(vm *VM, absences []Absence) (listed []Absence, roll Roll) {
	if s.Level < absenceChecksumLevel || len(absences) <= maxListed {
		return absences, Roll{}
	}
	plain, move := make([]Absence, 0, len(absences)), vm.OpenMigration()
	for _, w := range absences {
		if w.Via == "inventory" && (move == nil || move.To != w.Host) {
			plain = append(plain, w)
		} else {
			listed = append(listed, w)
		}
	}
	return listed, absenceChecksumOf(plain)
}

// checkAbsences checks that every host that may have a VM, other than except, has confirmed in its
// current boot that it does not (P1). A confirmation is either listed or included in roll.
func (s *State) checkAbsences(listed []Absence, roll Roll, except haven.HostID) error {
	confirmed := make(map[Absence]bool, len(listed))
	for _, w := range listed {
		confirmed[Absence{Host: w.Host, Boot: w.Boot}] = true
	}
	rest := make([]Absence, 0, len(s.Hosts))
	for id, h := range s.Hosts {
		if w := (Absence{Host: id, Boot: h.Boot}); s.mayHaveVMs(h) && id != except && !confirmed[w] {
			rest = append(rest, w)
		}
	}
	switch {
	case roll != Roll{} && s.Level < absenceChecksumLevel:
		return rejectReworded(oldChecksumLevel, "an absence checksum needs ledger level %d, but the cluster is at level %d; upgrade all hosts first", absenceChecksumLevel, s.Level)
	case absenceChecksumOf(rest) == roll:
		return nil
	case roll != Roll{}:
		return reject("the %d hosts that said that they do not have the VM are not the %d that may have it, in their present boots", roll.Hosts, len(rest))
	}
	first := slices.MinFunc(rest, func(a, b Absence) int { return cmp.Compare(a.Host, b.Host) })
	return reject("host %s has not said that it does not have the VM", first.Host)
}
