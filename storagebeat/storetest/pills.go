package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// pill returns a pill for the n-th host, from 1.
func pill(id storagebeat.StoreID, n int, term, attempt uint64) storagebeat.Pill {
	return storagebeat.Pill{
		Store: id, Host: hosts(n)[n-1], Boot: "boot", Incident: "0102-150405-kvm", Attempt: uint32(attempt),
		Term: haven.Term{Generation: 1, Term: term}, By: "kvm-09",
	}
}

func rawPill(t testing.TB, p storagebeat.Pill) storagebeat.RawPill {
	t.Helper()
	data, err := storagebeat.EncodePill(p)
	if err != nil {
		t.Fatal(err)
	}
	return storagebeat.RawPill{Host: p.Host, Data: data}
}

func writePill(t testing.TB, s storagebeat.Backend, p storagebeat.Pill) {
	t.Helper()
	if err := s.WritePill(t.Context(), rawPill(t, p)); err != nil {
		t.Fatalf("write pill for %s: %v", p.Host, err)
	}
}

// readMailboxes reads the store and summarizes each used mailbox as "term/attempt/withdrawn",
// or as "bad" if it holds no valid pill.
func readMailboxes(t testing.TB, s storagebeat.Backend) map[haven.HostID]string {
	t.Helper()
	c, err := s.ReadAll(t.Context())
	if err != nil {
		t.Fatalf("read: %v", err)
	}
	if c.NoMailbox != "" {
		t.Fatalf("no mailbox: %s", c.NoMailbox)
	}
	got := map[haven.HostID]string{}
	for _, r := range c.Pills {
		if _, twice := got[r.Host]; twice {
			t.Fatalf("mailbox of %s comes twice", r.Host)
		}
		p, err := storagebeat.DecodePillAt(c.Identity.ID, r)
		switch {
		case errors.Is(err, storagebeat.ErrBlank):
		case err != nil:
			got[r.Host] = "bad"
		default:
			got[r.Host] = fmt.Sprintf("%d/%d/%t", p.Term.Term, p.Attempt, p.Withdrawn)
		}
	}
	return got
}

func requireMailbox(t testing.TB, s storagebeat.Backend, host haven.HostID, want string) {
	t.Helper()
	if got := readMailboxes(t, s)[host]; got != want {
		t.Fatalf("mailbox of %s holds %q, want %q", host, got, want)
	}
}

// members returns two backends that have each written for one host, and a third that only reads.
func (p Place) members(t testing.TB, id storagebeat.StoreID) (a, b, reader storagebeat.Backend) {
	t.Helper()
	a, b, reader = p.open(t), p.open(t), p.open(t)
	writeHeartbeat(t, a, id, 1, storagebeat.WriterAgent, 1)
	writeHeartbeat(t, b, id, 2, storagebeat.WriterAgent, 1)
	writeHeartbeat(t, b, id, 2, storagebeat.WriterHelper, 7)
	return a, b, reader
}

// testMailboxes checks that each host reads its own pill, and that pills do not affect heartbeats.
func testMailboxes(t *testing.T, p Place) {
	id := p.create(t)
	a, b, reader := p.members(t, id.ID)
	heartbeats := map[key]uint64{agent(1): 1, agent(2): 1, helper(2): 7}
	for _, s := range []storagebeat.Backend{a, b, reader} {
		if got := readMailboxes(t, s); len(got) > 0 {
			t.Fatalf("before any was written: %v", got)
		}
	}
	for n := uint64(1); n <= 4; n++ {
		writePill(t, a, pill(id.ID, 2, 3, n))
		requireMailbox(t, b, hosts(2)[1], fmt.Sprintf("3/%d/false", n))
		if got := readMailboxes(t, reader); !maps.Equal(got, map[haven.HostID]string{hosts(2)[1]: fmt.Sprintf("3/%d/false", n)}) {
			t.Fatalf("all mailboxes: %v", got)
		}
		if got := readMailboxes(t, a)[hosts(1)[0]]; got != "" {
			t.Fatalf("the other host's mailbox holds %q", got)
		}
		requireSequences(t, sequences(t, reader), heartbeats)
		empty := pill(id.ID, 2, 3, n)
		empty.Withdrawn = true
		writePill(t, a, empty)
		requireMailbox(t, b, hosts(2)[1], fmt.Sprintf("3/%d/true", n))
		// Heartbeats continue meanwhile.
		writeHeartbeat(t, b, id.ID, 2, storagebeat.WriterAgent, 1+n)
		heartbeats[agent(2)] = 1 + n
	}
	writePill(t, b, pill(id.ID, 1, 3, 1))
	requireMailbox(t, a, hosts(1)[0], "3/1/false")
	requireMailbox(t, b, hosts(2)[1], "3/4/true")
	requireMailbox(t, p.open(t), hosts(2)[1], "3/4/true")
	requireSequences(t, sequences(t, p.open(t)), heartbeats)
}

// testNewerPill checks that a deposed master cannot overwrite its successor's pill.
func testNewerPill(t *testing.T, p Place) {
	id := p.create(t)
	a, b, _ := p.members(t, id.ID)
	host := hosts(2)[1]
	writePill(t, a, pill(id.ID, 2, 5, 1))
	for _, s := range []storagebeat.Backend{a, b, p.open(t)} {
		for _, withdrawn := range []bool{false, true} {
			old := pill(id.ID, 2, 4, 9)
			old.Withdrawn = withdrawn
			if err := s.WritePill(t.Context(), rawPill(t, old)); !errors.Is(err, storagebeat.ErrNewerPill) {
				t.Fatalf("an older one: %v", err)
			}
			requireMailbox(t, b, host, "5/1/false")
		}
	}
	writePill(t, b, pill(id.ID, 2, 5, 2))
	requireMailbox(t, b, host, "5/2/false")
	newer := pill(id.ID, 2, 1, 1)
	newer.Term.Generation = 2
	writePill(t, a, newer)
	requireMailbox(t, b, host, "1/1/false")
	if err := a.WritePill(t.Context(), rawPill(t, pill(id.ID, 2, 9, 1))); !errors.Is(err, storagebeat.ErrNewerPill) {
		t.Fatalf("one of an older generation: %v", err)
	}
}

func testPillsElsewhere(t *testing.T, p Place) {
	if err := p.open(t).WritePill(t.Context(), rawPill(t, pill(storagebeat.StoreID{1}, 1, 1, 1))); !errors.Is(err, storagebeat.ErrNoIdentity) {
		t.Fatalf("where there is no store: %v", err)
	}
	id := p.create(t)
	a, _, _ := p.members(t, id.ID)
	good := rawPill(t, pill(id.ID, 2, 1, 1))
	for _, tc := range []struct {
		name string
		raw  storagebeat.RawPill
		want error
	}{
		{"for another store", rawPill(t, pill(storagebeat.StoreID{9}, 2, 1, 1)), storagebeat.ErrForeign},
		{"under another name", storagebeat.RawPill{Host: "kvm-01", Data: good.Data}, storagebeat.ErrForeign},
		{"a path instead of a name", storagebeat.RawPill{Host: "../../x", Data: good.Data}, storagebeat.ErrForeign},
		{"a beat", storagebeat.RawPill{Host: "kvm-02", Data: raw(t, 2, heartbeat(id.ID, 2, storagebeat.WriterAgent, 1)).Data}, storagebeat.ErrForeign},
		{"nothing", storagebeat.RawPill{Host: "kvm-02", Data: make([]byte, storagebeat.RecordSize)}, storagebeat.ErrBlank},
		{"no record", storagebeat.RawPill{Host: "kvm-02"}, storagebeat.ErrTorn},
	} {
		if err := a.WritePill(t.Context(), tc.raw); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, err, tc.want)
		}
	}
	// A pill is also rejected as a heartbeat.
	if err := a.Write(t.Context(), storagebeat.RawHeartbeat{Host: "kvm-02", Writer: storagebeat.WriterAgent, Slot: 2, Data: good.Data}); !errors.Is(err, storagebeat.ErrForeign) {
		t.Errorf("a pill as a beat: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.WritePill(ended, good); !errors.Is(err, context.Canceled) {
		t.Errorf("an ended context: %v", err)
	}
	other := p.openAs(t, "lab")
	if err := other.WritePill(t.Context(), good); !errors.Is(err, storagebeat.ErrForeign) {
		t.Errorf("of another cluster: %v", err)
	}
	if got := readMailboxes(t, p.open(t)); len(got) > 0 {
		t.Errorf("left behind: %v", got)
	}
	requireSequences(t, sequences(t, p.open(t)), map[key]uint64{agent(1): 1, agent(2): 1, helper(2): 7})
}

// testDamagedPill checks that an invalid pill is reported as such, affects no heartbeat,
// and can be overwritten.
func testDamagedPill(t *testing.T, p Place) {
	id := p.create(t)
	a, b, reader := p.members(t, id.ID)
	host := hosts(2)[1]
	newer := rawPill(t, pill(id.ID, 2, 9, 1))
	torn := bytes.Clone(newer.Data[:100]) // only the start of the new pill is written
	for _, tc := range []struct {
		name, want string
		data       []byte
	}{
		{"torn", "bad", torn},
		{"garbage", "bad", bytes.Repeat([]byte{0xa5}, storagebeat.RecordSize)},
		{"of another store", "bad", rawPill(t, pill(storagebeat.StoreID{9}, 2, 9, 1)).Data},
		{"of another host", "bad", rawPill(t, pill(id.ID, 1, 9, 1)).Data},
		{"a beat of this host", "bad", raw(t, 2, heartbeat(id.ID, 2, storagebeat.WriterAgent, 77)).Data},
		{"zeros", "", make([]byte, storagebeat.RecordSize)},
	} {
		first := pill(id.ID, 2, 3, 1)
		first.Incident = "0102-150405-kvm-with-another-name"
		writePill(t, a, first)
		requireMailbox(t, b, host, "3/1/false")
		p.Spoil(t, host, tc.data)
		for name, s := range map[string]storagebeat.Backend{"its host": b, "a reader": reader, "a new reader": p.open(t)} {
			if got := readMailboxes(t, s)[host]; got != tc.want {
				t.Errorf("%s, read by %s: %q, want %q", tc.name, name, got, tc.want)
			}
			requireSequences(t, sequences(t, s), map[key]uint64{agent(1): 1, agent(2): 1, helper(2): 7})
		}
		writePill(t, a, pill(id.ID, 2, 3, 2))
		requireMailbox(t, b, host, "3/2/false")
	}
}

// testPillsReinit checks that a recreated store has no old pills.
func testPillsReinit(t *testing.T, p Place) {
	old := p.create(t)
	a, b, _ := p.members(t, old.ID)
	writePill(t, a, pill(old.ID, 2, 3, 1))
	requireMailbox(t, b, hosts(2)[1], "3/1/false")
	id, err := p.open(t).Init(t.Context(), storagebeat.InitOptions{Cluster: Cluster, Replace: Cluster})
	if err != nil {
		t.Fatal(err)
	}
	writeHeartbeat(t, b, id.ID, 2, storagebeat.WriterAgent, 2)
	for _, s := range []storagebeat.Backend{a, b, p.open(t)} {
		if got := readMailboxes(t, s); len(got) > 0 {
			t.Errorf("after the store was made anew: %v", got)
		}
	}
	if err := a.WritePill(t.Context(), rawPill(t, pill(old.ID, 2, 4, 1))); !errors.Is(err, storagebeat.ErrForeign) {
		t.Errorf("for the old store: %v", err)
	}
	writePill(t, a, pill(id.ID, 2, 1, 1))
	requireMailbox(t, b, hosts(2)[1], "1/1/false")
}
