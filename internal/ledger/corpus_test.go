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
	"reflect"
	"strings"
	"testing"
	"time"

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
	if mayUpdate(t) {
		writeCorpus(t)
	}
	files, err := filepath.Glob(filepath.Join(*corpus, "*.jsonl.gz"))
	if err != nil || len(files) < 2 {
		t.Fatalf("%d histories, %v", len(files), err)
	}
	for _, path := range files {
		t.Run(filepath.Base(path), func(t *testing.T) { replayHistory(t, path, func(*Store, written) {}) })
	}
}

// TestCorpusUsesNewFields fails when no history of a level sets a field that the level introduced.
// TestCorpus would not notice a change in what that field does.
func TestCorpusUsesNewFields(t *testing.T) {
	race.Skip(t)
	for level := powerEventsLevel; level <= Newest; level++ { // The histories of earlier levels lack some.
		used := map[string]bool{}
		files, err := filepath.Glob(filepath.Join("testdata", "corpus", fmt.Sprintf("level-%d-*.jsonl.gz", level)))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range files {
			replayHistory(t, path, func(st *Store, w written) {
				if !w.Taken || st.Level() != level {
					return
				}
				commands, err := Decode(w.Entry)
				if err != nil {
					t.Fatal(err)
				}
				addSetFields(used, reflect.ValueOf(commands))
				addSetFields(used, reflect.ValueOf(st.state))
			})
		}
		s := &schema{t: t, level: level, types: map[string]string{}}
		s.add(reflect.TypeFor[State]())
		for _, c := range everyCommand() {
			s.add(reflect.TypeOf(c))
		}
		for _, field := range s.added {
			if !used[field] {
				t.Errorf("no history of level %d sets %s: add it to a history in corpus_test.go, and run the test with -update", level, field)
			}
		}
	}
}

// addSetFields adds each field in v that is not zero to set, as Type.Field.
func addSetFields(set map[string]bool, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		addSetFields(set, v.Elem())
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			addSetFields(set, element)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !value.IsZero() {
				set[v.Type().String()+"."+field.Name] = true
				addSetFields(set, value)
			}
		}
	default:
	}
}

// replayHistory checks a history, and calls applied after each of its entries.
func replayHistory(t *testing.T, path string, applied func(*Store, written)) {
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
		applied(st, last)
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

// writeCorpus rewrites the histories of the newest level: the scripted ones, and each random one in
// which a command is taken for the first time. Histories of earlier levels stay.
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
	scripted := [][]happened{revisionHistory(), scriptedHistory(), powerEventsHistory(), leaseHistory(), arrivalHistory(), evidenceHistory()}
	scripted = append(scripted, nfsLookupHistory(), handStartHistory(), plannedWorkHistory(), unreportedStartHistory())
	scripted = append(scripted, recordedHistory(), verificationHistory(), deletionHistory(), outageHistory())
	scripted = append(scripted, rulesHistory())
	for seed := -len(scripted); seed < 3000 && (seed < 0 || len(missing) > 0); seed++ {
		var history []happened
		if seed < 0 {
			history = scripted[len(scripted)+seed]
		} else {
			history = rapid.Custom(randomHistory).Example(seed + 1)
		}
		keep := seed < 0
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
				keep = true
				delete(missing, Kind(h.c))
			}
			line, err := json.Marshal(written{h.at.Index, h.at.Term, data, errs[0] == nil, sum})
			if err != nil {
				t.Fatal(err)
			}
			lines.Write(append(line, '\n'))
		}
		if !keep {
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
		RaiseLevel{Level: joinShutdownLevel, At: stamp},
		JoinShutdown{Begun: stamp, Host: "b", Boot: "b1"},
		AdvanceRoll{"r", RollProgress{Revision: 3, State: RollCancelled, Host: "b", Step: RollDrain, Since: stamp}},
		AdvanceShutdown{Begun: stamp, From: ShutdownStopping, To: ShutdownOver, At: stamp},
		RevokeCertificates{List: pki.Revocations{{Name: "n", HostOnly: true, Key: "k", At: stamp, Until: stamp}}},
	)...) {
		all = append(all, happened{c, Position{Index: uint64(len(all) + 1), Term: pos.Term}})
	}
	for _, c := range with(operatedHistory(), RaiseLevel{Level: trustRequestLevel, At: stamp},
		RequestTrust{Host: "x", Request: TrustRequest{By: "op", GUID: "g"}, Reason: "why", At: stamp}) {
		all = append(all, happened{c, Position{Index: uint64(len(all) + 1), Term: pos.Term}})
	}
	return all
}

// powerEventsHistory fences one host in each of the ways that decide whether it may be powered on again.
func powerEventsHistory() (all []happened) {
	add := func(commands ...Command) {
		for _, c := range commands {
			all = append(all, happened{c, Position{Index: uint64(len(all) + 1), Term: pos.Term}})
		}
	}
	boot := func(host haven.HostID, n haven.Incarnation) RegisterHost {
		r := register(host, haven.BootID(fmt.Sprint(host, n)), haven.StateID("s"+host), n)
		r.Level = Newest
		return r
	}
	fence := func(id haven.IncidentID, host haven.HostID, boot haven.BootID) {
		begin := beginFence(id, 1)
		begin.Attempt.Unsent = true
		add(opened(id, host, boot), note(id, haven.StepConfirmed), begin)
	}
	sending := func(id haven.IncidentID) Command { return NoteIncident{ID: id, SendingAttempt: 1} }
	ended := func(id haven.IncidentID, stillOn bool) Command {
		return EndFence{ID: id, N: 1, Proved: !stillOn, StillOn: stillOn, At: stamp}
	}
	proof := func(id haven.IncidentID, host haven.HostID, kind haven.ProofKind, after time.Duration) Command {
		p := proved(id, host, haven.BootID(host+"1"))
		p.Proof.Kind, p.Proof.At = kind, stamp.Add(after)
		return p
	}
	powerOn := func(id haven.IncidentID) Command {
		return BeginOn{ID: id, On: PowerOn{Term: haven.Term{Generation: 1, Term: pos.Term}, By: "g", BegunAt: stamp}}
	}

	add(Found{Cluster: "c", Generation: 1, By: "op", At: stamp})
	for _, host := range []haven.HostID{"a", "b", "c", "d", "e", "f", "g"} {
		add(boot(host, 1))
	}
	add(RaiseLevel{Level: Newest, At: stamp}, protect(vm1, "g", "g1"), StopVM{VM: vm1, Epoch: 1, By: "op", At: stamp})

	// The BMC of a falls silent with it and returns. The host is found off, so it is not powered on.
	fence("i1", "a", "a1")
	add(NoteIncident{ID: "i1", BMCLost: true}, NoteIncident{ID: "i1", BMCBack: true, Entry: line("its BMC is back")},
		NoteIncident{ID: "i1", BMCBack: true, Entry: Entry{At: stamp.Add(time.Minute)}}, NoteIncident{ID: "i1", BMCOutageOver: true},
		ended("i1", false), proved("i1", "a", "a1"), powerOn("i1"))

	// The power-on of b removes the reason to stay off, and a later reason is ignored.
	fence("i2", "b", "b1")
	staysOff := NoteIncident{ID: "i2", StaysOff: "recovery is disarmed by op"}
	add(sending("i2"), ended("i2", false), proved("i2", "b", "b1"), staysOff, powerOn("i2"), staysOff, EndOn{ID: "i2", Detail: "on", At: stamp})

	// Two BMCs are still on after the command. Only c goes off soon enough for the command to be the cause.
	fence("i3", "c", "c1")
	add(sending("i3"), ended("i3", true), proof("i3", "c", haven.ProofPowerOff, 29*time.Second), powerOn("i3"))
	fence("i4", "d", "d1")
	add(sending("i4"), ended("i4", true), proof("i4", "d", haven.ProofPowerOff, 30*time.Second), powerOn("i4"))

	// A crash dump of e overtakes the BMC.
	fence("i5", "e", "e1")
	add(sending("i5"), proof("i5", "e", haven.ProofKdump, 0), ended("i5", false), powerOn("i5"))

	// The command for the first boot of f switches off its second one.
	fence("i6", "f", "f1")
	add(sending("i6"), ended("i6", true), boot("f", 2), CloseIncident{ID: "i6", Outcome: "rebooted", Entry: line("closed")})
	add(NoteIncident{ID: "i6", Entry: line("refused")}, NoteIncident{ID: "i6", Entry: line("locks released"), EvenIfClosed: true})
	add(opened("i7", "f", "f2"), note("i7", haven.StepConfirmed), proved("i7", "f", "f2"), powerOn("i7"))

	// A VM crashes, and an operator shuts it down before its restart.
	add(protect(vm2, "g", "g1"), FreeVM{VM: vm2, Epoch: 1, Host: "g", Boot: "g1", At: stamp})
	add(StopVM{VM: vm2, Epoch: 1, By: "op", At: stamp.Add(time.Second)})

	// A host overheats, and an operator accepts that.
	add(overheats("g", 1), AcknowledgeFaults{Host: "g", Revision: 1, By: "op", Reason: "why", At: stamp})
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
