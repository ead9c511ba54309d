package keyring

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// ringHost is a host in a rotation, with its keys on disk and in use.
type ringHost struct {
	ring []markedKey
	down bool
}

func ringOf(id haven.HostID, h *ringHost) client.HostKeys {
	v := client.HostKeys{Host: id}
	for i, k := range h.ring {
		v.Keys = append(v.Keys, client.GossipKey{Fingerprint: k.ID(), Encrypts: i == 0, Mark: k.Mark})
	}
	v.Begins = h.ring[0].ID()
	if h.down {
		v.Keys, v.Trouble = nil, "it does not answer"
	}
	return v
}

// A rotation that is interrupted repeatedly, at any step, still finishes. No host ever encrypts with a key that
// another host lacks.
func TestInterruptedRotationFinishesSafely(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 5).Draw(t, "hosts")
		first := cluster.Key(bytes.Repeat([]byte{1}, 32))
		hosts, lastKey := make([]*ringHost, n), 1
		for i := range hosts {
			hosts[i] = &ringHost{ring: []markedKey{{Key: first}}}
		}
		listKeys := func() (all []client.HostKeys) {
			for i, h := range hosts {
				all = append(all, ringOf(haven.HostID(fmt.Sprintf("kvm-%02d", i+1)), h))
			}
			return all
		}
		ended := false
		for turn := 0; !ended; turn++ {
			if turn > 400 {
				t.Fatalf("the rotation does not finish: %+v", listKeys())
			}
			faultFree := turn > 200
			for _, h := range hosts {
				h.down = !faultFree && rapid.IntRange(0, 9).Draw(t, "down") == 0
			}
			step := NextStep(listKeys())
			if step.Do == "" {
				if !slices.ContainsFunc(hosts, func(h *ringHost) bool { return h.down }) {
					t.Fatalf("%s: %+v", step.Why, listKeys())
				}
				continue
			}
			q := peer.KeyChange{Step: step.Do, Fingerprint: step.Fingerprint}
			if step.Do == client.KeyStepAdd {
				lastKey++
				q.Key = bytes.Repeat([]byte{byte(lastKey)}, 32)
				q.Fingerprint = cluster.Key(q.Key).ID()
			}
			reachedAll := true
			for _, h := range hosts { // The step may miss some hosts.
				if !faultFree && rapid.IntRange(0, 4).Draw(t, "cut off") == 0 {
					reachedAll = false
					continue
				}
				next, err := changeRing(h.ring, q)
				if err != nil {
					t.Fatal(err)
				}
				h.ring = next
			}
			ended = step.Ends && reachedAll
			for _, sender := range hosts {
				for _, receiver := range hosts {
					if !slices.ContainsFunc(receiver.ring, func(k markedKey) bool { return k.ID() == sender.ring[0].ID() }) {
						t.Fatalf("after %+v a host cannot decrypt another's messages: %+v", step, listKeys())
					}
				}
			}
		}
		for _, h := range hosts {
			if len(h.ring) != 1 || h.ring[0].ID() == first.ID() {
				t.Fatalf("it ended with %+v", listKeys())
			}
		}
	})
}

// A step that would cut a host off is refused, with the reason.
func TestUnsafeKeyStepIsRefused(t *testing.T) {
	one, two := cluster.Key(bytes.Repeat([]byte{1}, 32)), cluster.Key(bytes.Repeat([]byte{2}, 32))
	host := func(id haven.HostID, keys ...markedKey) client.HostKeys {
		return ringOf(id, &ringHost{ring: keys})
	}
	a, b, c := host("a", markedKey{Key: one}, markedKey{Key: two, Mark: client.KeyNew}), host("b", markedKey{Key: one}), host("c", markedKey{Key: two}, markedKey{Key: one})
	silent := client.HostKeys{Host: "d", Trouble: "it does not answer"}
	dead := client.HostKeys{Host: "d", Trouble: "it does not answer", Out: "it is proved dead"}
	fixed := host("e", markedKey{Key: two}, markedKey{Key: one})
	fixed.Fixed, fixed.Begins, fixed.File = true, one.ID(), "/run/credentials/x"
	for _, tt := range []struct {
		name  string
		do    string
		key   cluster.Key
		hosts []client.HostKeys
		want  string
	}{
		{"use a key that one host lacks", client.KeyStepUse, two, []client.HostKeys{a, b}, "b would lose contact with the other hosts"},
		{"use a key that all hosts have", client.KeyStepUse, two, []client.HostKeys{a, c}, ""},
		{"use a key that no host has", client.KeyStepUse, cluster.Key("x"), []client.HostKeys{a, c}, "no host has"},
		{"remove a key that one host uses", client.KeyStepRemove, one, []client.HostKeys{b, c}, "host b encrypts"},
		{"remove a key that no host uses", client.KeyStepRemove, one, []client.HostKeys{c}, ""},
		{"remove a key that one host would use after a restart", client.KeyStepRemove, one, []client.HostKeys{c, fixed}, "would encrypt with key"},
		{"with a silent host", client.KeyStepAdd, two, []client.HostKeys{a, silent}, "does not answer"},
		{"with a dead host", client.KeyStepUse, two, []client.HostKeys{a, dead}, ""},
	} {
		if got := whyStepUnsafe(tt.do, tt.key.ID(), tt.hosts); tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
	if step := NextStep([]client.HostKeys{c, c}); step.Do != "" || !strings.Contains(step.Why, "was not installed by a rotation") {
		t.Errorf("a key that was added manually: %+v", step)
	}
}
