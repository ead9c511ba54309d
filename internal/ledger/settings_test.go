package ledger

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
)

func changeSettings(base Stamp, pairs ...string) ChangeSettings {
	c := ChangeSettings{Base: base, Kind: RevisionChange, By: "op", At: stamp.Add(time.Duration(base.Version) * time.Second)}
	for i := 0; i < len(pairs); i += 2 {
		c.Values = append(c.Values, NewValue{pairs[i], pairs[i+1]})
	}
	return c
}

// settingsStore returns a ledger whose settings are a=1, b=2 at version 1.
func settingsStore(t *testing.T) *Store {
	t.Helper()
	st := NewStore()
	for _, c := range []Command{Found{Cluster: "c", Generation: 1, By: "op"}, RaiseLevel{Level: settingsLevel}, changeSettings(Stamp{}, "a", "1", "b", "2")} {
		if err := applyEntry(t, st, c)[0]; err != nil {
			t.Fatal(err)
		}
	}
	return st
}

func applyEntry(t *testing.T, st *Store, cmds ...Command) []error {
	t.Helper()
	data, err := Encode(cmds...)
	if err != nil {
		t.Fatal(err)
	}
	errs, ok := st.Apply(st.at.Index+1, 1, data).([]error)
	if !ok {
		t.Fatal(st.Broken())
	}
	return errs
}

func TestSettingsChangeByCompareAndSet(t *testing.T) {
	st := settingsStore(t)
	first := st.state.Settings
	change := changeSettings(first.Stamp(), "a", "", "c", "3")
	for range 2 { // A repeated command changes nothing.
		if err := applyEntry(t, st, change)[0]; err != nil {
			t.Fatal(err)
		}
	}
	recovered := changeSettings(Stamp{1, 2}, "b", "9")
	recovered.KeepStamp = Stamp{1, 2}
	for name, c := range map[string]ChangeSettings{
		"concurrent":       changeSettings(first.Stamp(), "b", "9"),
		"other generation": changeSettings(Stamp{2, 2}, "b", "9"),
		"unsorted":         changeSettings(Stamp{1, 2}, "b", "9", "a", "9"),
		"too large":        changeSettings(Stamp{1, 2}, "b", strings.Repeat("x", MaxSettingsBytes)),
		"not newer":        recovered,
		"damaged":          {Base: Stamp{1, 2}, Kind: RevisionChange, By: "op", Packed: []byte("no gzip")},
	} {
		if err := applyEntry(t, st, c)[0]; !errors.Is(err, ErrRejected) {
			t.Errorf("%s: %v", name, err)
		}
	}
	now := st.state.Settings
	if !maps.Equal(now.Values, map[string]string{"b": "2", "c": "3"}) || now.Version != 2 || len(now.History) != 2 {
		t.Errorf("the settings are %+v", now)
	}
	if !maps.Equal(first.Values, map[string]string{"a": "1", "b": "2"}) {
		t.Errorf("version 1 was modified: %v", first.Values)
	}
}

func TestSettingsShareTheFateOfTheirEntry(t *testing.T) {
	st := settingsStore(t)
	disarm, unknown := SetArmed{By: "op", At: stamp}, ReleaseHost{Host: "nobody", By: "op"}
	audit := RecordAct{By: "op", What: "POST /v1/config", At: stamp}
	if errs := applyEntry(t, st, audit, disarm, changeSettings(Stamp{1, 7}, "a", "9")); errs[0] != nil || errs[1] == nil || st.state.Disarm != nil {
		t.Errorf("a command was applied beside a stale change: %v", errs)
	}
	if got := st.state.AuditLog[0].Outcome; got != OutcomeRefused {
		t.Errorf("the audit entry says %q", got)
	}
	if errs := applyEntry(t, st, unknown, changeSettings(Stamp{1, 1}, "a", "9")); errs[1] == nil || st.state.Settings.Version != 1 {
		t.Errorf("a change was applied after a rejected command: %v", errs)
	}
	if err := errors.Join(applyEntry(t, st, disarm, changeSettings(Stamp{1, 1}, "a", "9"))...); err != nil || st.state.Disarm == nil {
		t.Errorf("a valid entry: %v", err)
	}
}

func TestSettingsHistoryIsBounded(t *testing.T) {
	st := settingsStore(t)
	const last = MaxRevisions + 20
	for v := uint64(1); v < last; v++ {
		applyEntry(t, st, changeSettings(Stamp{1, v}, "a", strconv.FormatUint(v+1, 10)))
	}
	s := st.state.Settings
	if len(s.History) != MaxRevisions || s.Oldest() != last-MaxRevisions {
		t.Fatalf("%d revisions from version %d", len(s.History), s.Oldest())
	}
	for v := range uint64(last + 2) {
		values, ok := s.ValuesAt(v)
		if want := v >= s.Oldest() && v <= last; ok != want || ok && !maps.Equal(values, map[string]string{"a": strconv.FormatUint(v, 10), "b": "2"}) {
			t.Errorf("version %d: %v, %v", v, values, ok)
		}
	}
	for i, letter := range []string{"x", "y", "z"} {
		applyEntry(t, st, changeSettings(Stamp{1, last + uint64(i)}, "a", strings.Repeat(letter, maxHistoryBytes/3)))
	}
	if n := len(st.state.Settings.History); n != 1 {
		t.Errorf("%d revisions are kept of large changes", n)
	}
}

func TestSettingsOfTheLargestClusterFitIntoOneEntry(t *testing.T) {
	c := changeSettings(Stamp{1, 1})
	for i := range MaxHosts {
		for k := range 12 {
			c.Values = append(c.Values, NewValue{fmt.Sprintf("hosts.kvm-%04d.fencing.devices.bmc.key%02d", i, k), fmt.Sprintf("10.1.%d.%d", i/250, i%250)})
		}
	}
	packed, err := c.Pack()
	if err != nil {
		t.Fatal(err)
	}
	if data, err := Encode(packed); err != nil || len(data) > 512<<10 {
		t.Fatalf("%d bytes, %v", len(data), err)
	}
	a, b := settingsStore(t), settingsStore(t)
	if err := errors.Join(applyEntry(t, a, c)[0], applyEntry(t, b, packed)[0]); err != nil || !reflect.DeepEqual(a.state, b.state) {
		t.Errorf("the packed command has another effect: %v", err)
	}
}

func TestRestoreKeepsThePresentSettings(t *testing.T) {
	st := settingsStore(t)
	backup, err := st.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	applyEntry(t, st, changeSettings(Stamp{1, 1}, "a", "9"))
	for want, present := range map[string]*State{"9": st.state, "1": New("c")} {
		_, s, err := Renew(backup, Renewal{By: "op", At: stamp, CurrentLedger: present})
		if err != nil || s.Settings.Values["a"] != want {
			t.Fatalf("restored are %+v, %v; want a=%s", s.Settings, err, want)
		}
		// What comes from the backup must yield to newer caches, until it is changed.
		if prevails := s.Settings.Stamp().After(Stamp{1, 1000}); prevails != (want == "9") {
			t.Errorf("with a=%s, the stamp is %v", want, s.Settings.Stamp())
		}
		if err := s.Apply(changeSettings(s.Settings.Stamp(), "b", "3"), Position{}); err != nil || !s.Settings.Stamp().After(Stamp{1, 1000}) {
			t.Errorf("a change after the restore has stamp %v: %v", s.Settings.Stamp(), err)
		}
	}
}
