package ledger

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
)

// crowd is dead among many more hosts, with the words of all that live.
func crowd(t *testing.T, level int) (*State, []Absence) {
	t.Helper()
	cmds, words := dead(), []Absence{not("b", "b1"), not("c", "c1")}
	for n := range maxListed + 4 {
		host := haven.HostID(fmt.Sprintf("h%d", n))
		cmds, words = append(cmds, register(host, "1", "s", 1)), append(words, not(host, "1"))
	}
	s := build(t, cmds...)
	s.Level = level
	return s, words
}

// TestRollIsAsStrictAsNames guards P1: an order with a roll is taken only if every host that
// may have the VM is in it, in its present boot.
func TestRollIsAsStrictAsNames(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s, all := crowd(t, absenceChecksumLevel)
		words := slices.Clone(rapid.Permutation(all).Draw(rt, "words"))
		for i := range rapid.IntRange(0, 3).Draw(rt, "changes") {
			switch rapid.SampledFrom([]string{"beat", "missing", "other boot", "twice"}).Draw(rt, "change") {
			case "beat":
				words[i].Via = "beat"
			case "missing":
				words = words[:len(words)-1]
			case "other boot":
				words[i].Boot = "0"
			case "twice":
				words[i] = words[i+1]
			}
		}
		want := !slices.ContainsFunc(all, func(needed Absence) bool {
			return !slices.ContainsFunc(words, func(w Absence) bool { return w.Host == needed.Host && w.Boot == needed.Boot })
		})
		c := order(vm1, 2, "b", "b1")
		if c.Absent, c.AbsenceChecksum = s.SummarizeAbsences(s.VMs[vm1], words); len(c.Absent) > 3 {
			rt.Fatalf("%d hosts are named", len(c.Absent))
		}
		if err := s.Apply(c, pos); (err == nil) != want {
			rt.Fatalf("every host has spoken: %t; the ledger says: %v", want, err)
		}
	})
}

// TestRollWaitsForItsLevel: beside agents that know no rolls none is written or taken.
func TestRollWaitsForItsLevel(t *testing.T) {
	s, words := crowd(t, absenceChecksumLevel-1)
	if listed, roll := s.SummarizeAbsences(s.VMs[vm1], words); !slices.Equal(listed, words) || roll != (Roll{}) {
		t.Errorf("%d hosts are named, beside %+v", len(listed), roll)
	}
	c := order(vm1, 2, "b", "b1")
	c.AbsenceChecksum = absenceChecksumOf(words)
	if err := s.Apply(c, pos); err == nil {
		t.Error("a roll was taken")
	}
}

// TestRollStaysTheSame: logs have such sums, and every later version must come to them.
func TestRollStaysTheSame(t *testing.T) {
	want := Roll{Hosts: 2, Sum: "a69af25d93997a730758f3dc159f02d90353cb7265488aa1d80f57e5e5ba9905"}
	if got := absenceChecksumOf([]Absence{not("b", "b1"), not("c", "c1")}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
