package ledger

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// grown stands for a command of today that got fields later.
type grown struct {
	Name  string  `json:"name"`
	Parts []part2 `json:"parts,omitempty"`
	Why   string  `json:"why,omitempty" level:"2"`
	Deep  *part2  `json:"deep,omitempty"`
}

type part2 struct {
	N    int    `json:"n"`
	Unit string `json:"unit,omitempty" level:"3"`
}

func (grown) kind() string                     { return "grown" }
func (grown) apply(s *State, _ Position) error { s.Cluster = "grown"; return nil }

// young stands for a command that came with level 2.
type young struct{ grown }

func (young) kind() string { return "young" }
func (young) since() int   { return 2 }

// A master writes what every agent understands, and no more.
func TestEncodeAtALevel(t *testing.T) {
	c := grown{Name: "a", Why: "w", Parts: []part2{{1, "MiB"}, {2, ""}}, Deep: &part2{3, "GiB"}}
	for _, tt := range []struct {
		level int
		want  string
	}{
		{1, `{"name":"a","parts":[{"n":1},{"n":2}],"deep":{"n":3}}`},
		{2, `{"name":"a","parts":[{"n":1},{"n":2}],"why":"w","deep":{"n":3}}`},
		{3, `{"name":"a","parts":[{"n":1,"unit":"MiB"},{"n":2}],"why":"w","deep":{"n":3,"unit":"GiB"}}`},
	} {
		data, err := EncodeAt(tt.level, c)
		if want := `[{"kind":"grown","body":` + tt.want + `}]`; err != nil || string(data) != want {
			t.Errorf("at level %d: %s, %v; want %s", tt.level, data, err, want)
		}
	}
	if c.Parts[0].Unit != "MiB" || c.Deep.Unit != "GiB" {
		t.Errorf("the caller's command was changed: %+v", c)
	}
	if data, err := EncodeAt(1, young{}); !errors.Is(err, ErrLevel) {
		t.Errorf("a command of level 2 was written at level 1: %s, %v", data, err)
	}
	if _, err := EncodeAt(2, young{}); err != nil {
		t.Error(err)
	}
}

// Whoever replays the log applies a command by the level in force there, not by what
// it understands itself.
func TestCommandsWaitForTheirLevel(t *testing.T) {
	s := New("c")
	if err := s.Apply(young{}, pos); !errors.Is(err, ErrRejected) || s.Cluster != "c" {
		t.Errorf("a command of level 2 at level 1: %v", err)
	}
	s.Level = 2
	if err := s.Apply(young{}, pos); err != nil || s.Cluster != "grown" {
		t.Errorf("a command of level 2 at level 2: %v", err)
	}
}

func TestRaiseLevel(t *testing.T) {
	at := func(host haven.HostID, inc haven.Incarnation, level int) RegisterHost {
		c := register(host, haven.BootID(host+"1"), haven.StateID("s"+host), inc)
		c.Level, c.Version = level, "v"
		return c
	}
	s := New("c")
	for i, step := range []struct {
		name  string
		c     Command
		taken bool
		level int
	}{
		{"a host that tells no level has the first", at("a", 1, 0), true, 1},
		{"a newer one", at("b", 1, 3), true, 1},
		{"too early", RaiseLevel{Level: 2}, false, 1},
		{"the last one is upgraded", at("a", 2, 2), true, 1},
		{"higher than one understands", RaiseLevel{Level: 3}, false, 1},
		{"now", RaiseLevel{Level: 2}, true, 2},
		{"again", RaiseLevel{Level: 2}, true, 2},
		{"never back", RaiseLevel{Level: 1}, true, 2},
		{"an old agent comes back", at("a", 3, 1), false, 2},
		{"and is upgraded", at("a", 4, 2), true, 2},
		{"an old agent joins", at("c", 1, 0), false, 2},
	} {
		if err := s.Apply(step.c, Position{Index: uint64(i + 1)}); (err == nil) != step.taken || s.Level != step.level {
			t.Errorf("%s: %v, level %d; want taken %v, level %d", step.name, err, s.Level, step.taken, step.level)
		}
	}
	if h := s.Hosts["a"]; h.Level != 2 || h.Version != "v" {
		t.Errorf("host is %+v", h)
	}
}

func TestCommonLevel(t *testing.T) {
	s := New("c")
	if got := s.CommonLevel(); got != Newest {
		t.Errorf("without hosts: %d, this program has %d", got, Newest)
	}
	s.Hosts["a"] = &Host{ID: "a", Level: Newest + 1}
	s.Hosts["b"] = &Host{ID: "b", Level: firstLevel, Proof: &haven.Proof{}}
	if got := s.CommonLevel(); got != firstLevel {
		t.Errorf("%d, and a dead host that may come back understands %d", got, firstLevel)
	}
}

// A dead host with an old version blocks RaiseLevel, but not the snapshot, which must change nothing else.
func TestSnapshotAtMinLevelChangesOnlyTheLevel(t *testing.T) {
	old := &Store{state: build(t, dead()...), at: Position{Index: 40, Term: 7}}
	if err := copyOf(old.state).Apply(RaiseLevel{Level: MinLevel}, pos); !errors.Is(err, ErrRejected) {
		t.Fatalf("raising the level beside old hosts: %v", err)
	}
	data, err := old.SnapshotAtMinLevel()
	if err != nil {
		t.Fatal(err)
	}
	got, at, err := ReadSnapshot(data)
	if err != nil {
		t.Fatal(err)
	}
	want := copyOf(old.state)
	want.Level = MinLevel
	for _, h := range want.Hosts {
		h.MayHaveUnlistedDefinitions = true // The first level did not record where VMs left their definitions.
	}
	if text(t, got) != text(t, want) || at != old.at || old.Level() != firstLevel {
		t.Errorf("at %v, with the store at level %d:\n%s\nwant:\n%s", at, old.Level(), text(t, got), text(t, want))
	}
	if !got.IsLeftoverDefinition(got.VMs[vm1], "b") {
		t.Error("a definition that an old version left on another host no longer counts as left over")
	}
}

// An agent that is too old for what is in the log stops there: it applies nothing
// after it, and leaves no snapshot that a newer agent would trust.
func TestAnOldAgentStops(t *testing.T) {
	tooHigh := RegisterHost{Host: "a", Boot: "a1", State: "sa", Incarnation: 1, Level: Newest + 1, At: stamp}
	for name, entry := range map[string]string{
		"a command that is not known":  `[{"kind":"dance","body":{}}]`,
		"a level that is not known":    mustText(t, RaiseLevel{Level: Newest + 1, At: stamp}),
		"a field that is not known":    `[{"kind":"set-armed","body":{"how":"well"}}]`,
		"a level among other commands": mustText(t, SetArmed{By: "op", At: stamp}, RaiseLevel{Level: Newest + 1, At: stamp}),
	} {
		t.Run(name, func(t *testing.T) {
			st := NewStore()
			for i, data := range []string{mustText(t, Found{Cluster: "c", Generation: 1}, tooHigh), entry, mustText(t, Found{Cluster: "c", Generation: 2})} {
				_, taken := st.Apply(uint64(i+1), 1, []byte(data)).([]error)
				if taken != (i == 0) {
					t.Errorf("entry %d was taken: %v", i+1, taken)
				}
			}
			if st.Generation() != 1 || st.Broken() == nil {
				t.Errorf("generation %d, broken: %v", st.Generation(), st.Broken())
			}
			if _, err := st.Snapshot(); err == nil {
				t.Error("it gives a snapshot")
			}
		})
	}
}

func mustText(t *testing.T, cmds ...Command) string {
	t.Helper()
	data, err := Encode(cmds...)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// A snapshot of a newer level is refused by its level, whatever else is not known in
// it, and no older one is taken in its place: the log behind that may be gone.
func TestSnapshotOfANewerLevel(t *testing.T) {
	old, err := fullStore(t).Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range []string{"", "mood"} {
		from := fullStore(t)
		from.state.Level = Newest + 1
		data, err := json.Marshal(snapshot{snapshotVersion, from.at, from.state})
		if err != nil {
			t.Fatal(err)
		}
		if field != "" {
			data = []byte(strings.Replace(string(data), `"state":{`, `"state":{"`+field+`":"good",`, 1))
		}
		st := NewStore()
		if err := st.Restore(pack(t, data)); !errors.Is(err, ErrLevel) || !strings.Contains(err.Error(), "install the version") {
			t.Errorf("with a new field %q: %v", field, err)
		}
		if err := st.Restore(old); !errors.Is(err, ErrLevel) {
			t.Errorf("with a new field %q, an older snapshot is taken: %v", field, err)
		}
	}
}
