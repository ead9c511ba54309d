package ledger

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// The corpus in testdata/corpus is what versions before this one wrote: log entries,
// each with what became of the ledger, and a snapshot of the end. An upgraded agent
// replays such a log, beside others that applied it before.

var corpus = flag.String("corpus", filepath.Join("testdata", "corpus"), "`directory` of the histories that are replayed")

// written is one line of a history.
type written struct {
	Index uint64          `json:"index"`
	Term  uint64          `json:"term"`
	Entry json.RawMessage `json:"entry"`
	Taken bool            `json:"taken"`
	Sum   string          `json:"sum"` // of the ledger after it
}

// TestCorpus fails when a command does something else than it did in the version
// that wrote the corpus; docs/dev/compatibility.md says how to change one.
func TestCorpus(t *testing.T) {
	race.Skip(t)
	if *update {
		writeCorpus(t)
	}
	files, err := filepath.Glob(filepath.Join(*corpus, "*.jsonl.gz"))
	if err != nil || len(files) < 2 {
		t.Fatalf("%d histories, %v", len(files), err)
	}
	for _, path := range files {
		t.Run(filepath.Base(path), func(t *testing.T) { replayHistory(t, path) })
	}
}

func replayHistory(t *testing.T, path string) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	st, n := NewStore(), 0
	var last written
	scan := bufio.NewScanner(lines)
	for scan.Buffer(nil, 1<<20); scan.Scan(); n++ {
		last = written{}
		if err := json.Unmarshal(scan.Bytes(), &last); err != nil {
			t.Fatal(err)
		}
		errs, ok := st.Apply(last.Index, last.Term, last.Entry).([]error)
		if !ok {
			t.Fatalf("entry %d is not understood: %v: %s", last.Index, st.Broken(), last.Entry)
		}
		_, sum, err := st.Fingerprint()
		if taken := errs[0] == nil; err != nil || taken != last.Taken || sum != last.Sum {
			t.Fatalf("entry %d leads to another ledger than it did: taken %v, was %v (%v): %s", last.Index, taken, last.Taken, errors.Join(errs[0], err), last.Entry)
		}
	}
	if err := scan.Err(); err != nil || n < 10 {
		t.Fatalf("%d entries, %v", n, err)
	}
	snapshot, err := os.ReadFile(strings.TrimSuffix(path, ".jsonl.gz") + ".snapshot")
	if err != nil {
		t.Fatal(err)
	}
	from := NewStore()
	if err := from.Restore(snapshot); err != nil {
		t.Fatal(err)
	}
	if at, sum, err := from.Fingerprint(); err != nil || sum != last.Sum || at.Index != last.Index {
		t.Errorf("the snapshot of entry %d is another ledger: at %d, %v", last.Index, at.Index, err)
	}
}

// writeCorpus makes the histories of the newest level anew, by chance, and keeps those
// in which a command is taken for the first time. Histories of earlier levels stay.
func writeCorpus(t *testing.T) {
	dir := filepath.Join("testdata", "corpus")
	prefix := filepath.Join(dir, fmt.Sprintf("level-%d-", Newest))
	old, err := filepath.Glob(prefix + "*")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range old {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	missing := map[string]bool{}
	for _, c := range everyCommand() {
		missing[Kind(c)] = true
	}
	files := 0
	for seed := -1; seed <= 3000 && len(missing) > 0; seed++ {
		history := scriptedHistory()
		if seed < 0 {
			history = revisionHistory()
		} else if seed > 0 {
			history = rapid.Custom(randomHistory).Example(seed)
		}
		first := false
		st := NewStore()
		var lines bytes.Buffer
		for _, h := range history {
			data, err := Encode(h.c)
			if err != nil {
				t.Fatal(err)
			}
			errs := st.Apply(h.at.Index, h.at.Term, data).([]error)
			_, sum, err := st.Fingerprint()
			if err != nil {
				t.Fatal(err)
			}
			if errs[0] == nil && missing[Kind(h.c)] {
				first = true
				delete(missing, Kind(h.c))
			}
			line, err := json.Marshal(written{h.at.Index, h.at.Term, data, errs[0] == nil, sum})
			if err != nil {
				t.Fatal(err)
			}
			lines.Write(append(line, '\n'))
		}
		if !first {
			continue
		}
		files++
		snapshot, err := st.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprintf("%s%02d", prefix, files)
		if err := errors.Join(os.WriteFile(name+".jsonl.gz", pack(t, lines.Bytes()), 0o600), os.WriteFile(name+".snapshot", snapshot, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if len(missing) > 0 {
		t.Errorf("no history has these commands taken: %v", missing)
	}
}

// scriptedHistory has the commands that random histories do not draw.
func scriptedHistory() (all []happened) {
	for i, c := range with(firmwareFailover(), save("b", "", "d2"), ClearStale{VM: vm1, Host: "a", Epoch: 2},
		SetGuests{Host: "b", Boot: "b1", Guests: []Guest{{VM: "guest", SHA: "sha", Disks: []GuestDisk{{Path: "/srv/a"}}}}},
		opened("i2", "b", "b1"), note("i2", haven.StepConfirmed), BeginCut{ID: "i2", N: 1, Devices: []string{"ceph"}, Entry: line("cut")},
		NoteCut{Host: "b", N: 1, Device: "ceph", Verified: true}, freeFenced("i2", "b", "b1", FencedVM{vm1, 2}),
		ClearStaleCopies{Host: "b", Boot: "b1", Copies: []FencedVM{{vm1, 2}}}, BeginReadmit{Host: "b", Boot: "b1", N: 1}, EndCut{Host: "b", N: 1},
		invite("n", 1), use("n", 1, "k"), WithdrawJoin(use("n", 1, "k")), RevokeInvitation{Host: "n", Hash: inviteHash(1), By: "op", At: stamp},
		SetSigner{Signer{Chain: "chain", Sealed: []byte("sealed"), By: "op", At: stamp}},
		SetRemoval{Host: "c", On: true, Drain: true, By: "op", At: stamp}, RemoveHost{Host: "c", Boot: "c1", LeavesSettings: true, By: "op", At: stamp},
		changeSettings(Stamp{}, "a", "1"),
		TrustStorage{Host: "b", Device: "ceph", Fingerprint: "f"}) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	for _, c := range with(takeoverOf(RegisterHost{Host: "a", Boot: "a2", State: "new", Incarnation: 1, Level: Newest}), with(firmwareRestoreHistory(),
		BeginRoll{RollSpec{ID: "r", By: "op", At: stamp, Hosts: []haven.HostID{"b"}}},
		AdvanceRoll{"r", RollProgress{Revision: 1, State: RollRunning, Host: "b", Step: RollDrain, Since: stamp}},
		BeginShutdown{By: "op", At: stamp},
		RaiseLevel{Level: JoinShutdownLevel, At: stamp},
		JoinShutdown{Begun: stamp, Host: "b", Boot: "b1"},
		AdvanceRoll{"r", RollProgress{Revision: 3, State: RollCancelled, Host: "b", Step: RollDrain, Since: stamp}},
		AdvanceShutdown{Begun: stamp, From: ShutdownStopping, To: ShutdownOver, At: stamp},
		RevokeCertificates{List: pki.Revocations{{Name: "n", HostOnly: true, Key: "k", At: stamp, Until: stamp}}},
	)...) {
		all = append(all, happened{c, Position{Index: uint64(len(all) + 1), Term: pos.Term}})
	}
	for _, c := range with(operatedHistory(), RaiseLevel{Level: TrustRequestLevel, At: stamp},
		RequestTrust{Host: "x", Request: TrustRequest{By: "op", GUID: "g"}, Reason: "why", At: stamp}) {
		all = append(all, happened{c, Position{Index: uint64(len(all) + 1), Term: pos.Term}})
	}
	return all
}

// randomHistory is a log as TestTwin plays them.
func randomHistory(t *rapid.T) []happened {
	s := New("")
	w := newOutside(t, s)
	var all []happened
	step := func(c Command) {
		h := happened{c, Position{Index: uint64(len(all) + 1), Term: w.term}}
		all = append(all, h)
		_ = s.Apply(h.c, h.at) // what is rejected belongs to it
	}
	step(Found{Cluster: "c", Generation: 1, By: "op", At: stamp})
	for _, h := range w.hosts {
		role := haven.RoleHypervisor
		if h == "w" {
			role = haven.RoleWitness
		}
		step(RegisterHost{Host: h, Role: role, Boot: w.boot[h], State: w.state[h], Incarnation: w.inc[h], Version: "v1", Level: Newest, At: stamp})
	}
	if w.chance(40, "a power cycle") {
		for n := range 7 {
			step(w.cycle(n))
		}
	}
	for range rapid.IntRange(20, 160).Draw(t, "steps") {
		step(w.next())
	}
	return all
}
