package ledger

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Agents of two versions must store the same bytes until the level is raised.
func TestStoredTextFollowsTheLevel(t *testing.T) {
	for level, want := range map[int][]string{
		3: {"no longer held, disarmed: after 2m5.112s", "host came back with a new boot: the old one is over"},
		4: {"hold ended after 125 s (was: disarmed)", "it rebooted and rejoined"},
	} {
		s := build(t, with(three(), opened("i1", "a", "a1"), NoteIncident{ID: "i1", Hold: &haven.Hold{Reason: haven.HoldDisarmed, Since: stamp}})...)
		s.Level = level
		reboot := register("a", "a2", "sa", 2)
		reboot.Level = level
		for _, c := range []Command{NoteIncident{ID: "i1", Hold: &haven.Hold{}, Entry: Entry{At: stamp.Add(125112 * time.Millisecond)}}, reboot} {
			if err := s.Apply(c, pos); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.Incidents["i1"].Timeline[1:]; !slices.EqualFunc(got, want, func(e Entry, text string) bool { return e.What == text }) {
			t.Errorf("level %d: got %+v, want %q", level, got, want)
		}
	}
}

func TestBothFormsOfASentenceTakeTheSameArguments(t *testing.T) {
	for _, s := range sentences {
		if s.old == "" || s.plain == "" || strings.Count(s.old, "%") != strings.Count(s.plain, "%") {
			t.Errorf("%+v", s)
		}
	}
}

// Lower levels store the text of a rejection. The file has every format of level 3.
func TestOldRejectionsAreKept(t *testing.T) {
	formats, err := os.ReadFile("testdata/rejections.txt")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob("*.go")
	var source strings.Builder
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(data)
	}
	for format := range strings.SplitSeq(strings.TrimSpace(string(formats)), "\n") {
		if !strings.Contains(source.String(), `"`+format+`"`) {
			t.Errorf("the format %q is gone: move it to text.go, and pass it to rejectReworded", format)
		}
	}
}

func TestStoredRejectionFollowsTheLevel(t *testing.T) {
	for level, want := range map[int]string{3: "set-maintenance: command rejected by the ledger: host x is not registered", 4: ""} {
		st := NewStore()
		together(t, st, 1, three()...)
		st.state.Level = level
		errs := together(t, st, 2, RecordAct{Act{By: "maria", At: stamp, What: "maintenance"}}, SetMaintenance{Host: "x", On: true, By: "maria", At: stamp})
		if a := st.state.AuditLog[0]; a.Outcome != OutcomeRefused || a.Detail != want || Reason(errs[1]) != "x has never joined the cluster" {
			t.Errorf("level %d: stored %+v for %v", level, a, errs[1])
		}
	}
}
