package ledger

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

var update = flag.Bool("update", false, "rewrite the golden files of the newest level, unless it is closed")

// closedLevel returns the newest level that the former version has. The upgrade test compares the two.
func closedLevel(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "closed.txt"))
	if err != nil {
		t.Fatal(err)
	}
	level, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return level
}

// mayUpdate reports whether the golden files of the newest level are to be rewritten. Those of a closed
// level never are, so a change to it fails the tests also with -update.
func mayUpdate(t *testing.T) bool {
	t.Helper()
	return *update && Newest > closedLevel(t)
}

// schema writes down everything that a program of one level reads and writes:
// commands, the state, and all types in them, with the names that they have in JSON.
type schema struct {
	t     *testing.T
	level int
	types map[string]string
	added []string // the fields that this level introduced, as Type.Field
}

func (s *schema) add(v reflect.Type) string {
	switch v.Kind() {
	case reflect.Pointer:
		return s.add(v.Elem())
	case reflect.Slice:
		return "[]" + s.add(v.Elem())
	case reflect.Array:
		return fmt.Sprintf("[%d]%s", v.Len(), s.add(v.Elem()))
	case reflect.Map:
		return "map[" + s.add(v.Key()) + "]" + s.add(v.Elem())
	case reflect.Struct:
		if v.PkgPath() == "time" {
			return v.String()
		}
		if _, known := s.types[v.String()]; !known {
			s.types[v.String()] = "" // it may have itself in it
			s.types[v.String()] = s.fields(v)
		}
		return v.String()
	default:
		return v.Kind().String()
	}
}

func (s *schema) fields(v reflect.Type) string {
	var b strings.Builder
	for f := range v.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		level := fieldLevel(f)
		switch {
		case !f.IsExported() || name == "-":
			continue
		case f.Anonymous && f.Type == reflect.TypeFor[ReportedVM](): // JSON has its fields in the command itself.
			b.WriteString(s.fields(f.Type))
			continue
		case level > Newest:
			s.t.Errorf("%s.%s came with level %q, and the newest is %d", v, f.Name, f.Tag.Get(levelTag), Newest)
		case level > firstLevel && !strings.Contains(options, "omitempty") && !strings.Contains(options, "omitzero"):
			s.t.Errorf("%s.%s came with level %d: an agent before that must not see it; add omitempty or omitzero", v, f.Name, level)
		}
		if level > s.level {
			continue
		}
		if level == s.level {
			s.added = append(s.added, v.String()+"."+f.Name)
		}
		fmt.Fprintf(&b, "  %s %s", name, s.add(f.Type))
		if options != "" {
			fmt.Fprintf(&b, " %s", options)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func schemaAt(t *testing.T, level int) string {
	s := &schema{t: t, level: level, types: map[string]string{}}
	var b strings.Builder
	var kinds []string
	for _, c := range everyCommand() {
		if commandLevel(c) <= level {
			kinds = append(kinds, fmt.Sprintf("%s %s\n", c.kind(), s.add(reflect.TypeOf(c))))
		}
	}
	slices.Sort(kinds)
	b.WriteString("commands\n" + strings.Join(kinds, "") + "\nstate " + s.add(reflect.TypeFor[State]()) + "\n")
	var names []string
	for name := range s.types {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		fmt.Fprintf(&b, "\n%s\n%s", name, s.types[name])
	}
	return b.String()
}

// TestPolicyWords fails when a policy may say something that it could not before, or when
// something else counts that is not said. No level of the schema shows that.
func TestPolicyWords(t *testing.T) {
	path := filepath.Join("testdata", "policy.txt")
	got := valuesOfPolicy()
	if mayUpdate(t) {
		if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || got != string(want) {
		t.Errorf("agents of two versions would not take the same policies: %s (%v).\n"+
			"Have the commands refuse what is new below a level that is higher than %d, see docs/dev/compatibility.md; then run the test with -update.", firstDifference(got, string(want)), err, closedLevel(t))
	}
}

// valuesOfPolicy has the ledger say which words and numbers it takes, and which count when
// nothing is said: agents that differ in them keep different ledgers.
func valuesOfPolicy() string {
	one := -1
	wrong := haven.Policy{
		Priority: "?", StorageLost: "?", Isolation: "?", IOError: "?", Heartbeat: "?", Failback: "?", RestartsInPlace: &one,
		Groups:     []haven.Group{{Name: "g", Rule: "?", Strength: "?"}},
		StartAfter: []haven.StartAfter{{VM: "a", Ready: "?", TimeoutS: -1}},
	}
	unsaid := haven.MergePolicies(haven.Policy{}, haven.Policy{}).Policy
	words, err := json.Marshal(unsaid)
	if err != nil {
		panic(err) // plain strings and numbers
	}
	return fmt.Sprintf("what a policy may say\n  %s\n\nwhat counts when nothing is said\n  %s\n", strings.ReplaceAll(wrong.Validate().Error(), "\n", "\n  "), words)
}

// TestSchema fails when a command, the state, or anything in them is changed without
// a level. Agents of two versions work together because of it; docs/dev/compatibility.md says
// what to do.
func TestSchema(t *testing.T) {
	for level := firstLevel; level <= Newest; level++ {
		path := filepath.Join("testdata", fmt.Sprintf("level-%d.txt", level))
		got := schemaAt(t, level)
		if level == Newest && mayUpdate(t) {
			if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if got != string(want) {
			t.Errorf("agents of level %d would not understand this ledger any more, or not alike: %s.\n"+
				"The levels up to %d are closed. Put the change into a higher one, see docs/dev/compatibility.md; then run the test with -update.", level, firstDifference(got, string(want)), closedLevel(t))
		}
	}
}

func firstDifference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	within := ""
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return fmt.Sprintf("line %d, in %q, is %q and was %q", i+1, within, g[i], w[i])
		}
		if !strings.HasPrefix(g[i], " ") && g[i] != "" {
			within = g[i]
		}
	}
	return fmt.Sprintf("it has %d lines and had %d", len(g), len(w))
}

// Fields that came later are left out of commands for older agents. That does not
// look into maps, so no command may have one.
func TestCommandsHaveNoMaps(t *testing.T) {
	var look func(path string, v reflect.Type)
	look = func(path string, v reflect.Type) {
		switch v.Kind() {
		case reflect.Map, reflect.Interface:
			t.Errorf("%s is a %s", path, v.Kind())
		case reflect.Pointer, reflect.Slice, reflect.Array:
			look(path, v.Elem())
		case reflect.Struct:
			for f := range v.Fields() {
				if f.IsExported() {
					look(path+"."+f.Name, f.Type)
				}
			}
		default:
		}
	}
	for _, c := range everyCommand() {
		look(c.kind(), reflect.TypeOf(c))
	}
}
