package ledger

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// ChangeSettings creates a new version of the settings, if Base is still the current version.
//
// It is linked to the other commands of its log entry, except audit entries. If the change is invalid,
// none of them is applied. Once any command is rejected, so are all that follow it.
type ChangeSettings struct {
	Base Stamp `json:"base"`
	// KeepStamp is set for settings that hosts already have in their caches. They keep that stamp.
	KeepStamp Stamp     `json:"as,omitzero"`
	Kind      string    `json:"kind"`
	By        string    `json:"by"`
	Reason    string    `json:"reason,omitempty"`
	At        time.Time `json:"at"`
	SettingsEdit
	// Packed replaces a large SettingsEdit, as gzipped JSON.
	Packed []byte `json:"packed,omitempty"`
}

// SettingsEdit lists new values. An empty one removes the key or secret.
type SettingsEdit struct {
	Values  []NewValue  `json:"values,omitempty"`
	Secrets []NewSecret `json:"secrets,omitempty"`
}

// NewValue is the new value of a key.
type NewValue struct {
	Key   string `json:"key"`
	Value string `json:"value,omitempty"`
}

// NewSecret is the new, sealed value of a secret.
type NewSecret struct {
	Name string `json:"name"`
	Data []byte `json:"data,omitempty"`
}

func (ChangeSettings) kind() string { return "change-settings" }
func (ChangeSettings) since() int   { return settingsLevel }

// maxPlainEdit is the size above which an edit is compressed.
const maxPlainEdit = 32 << 10

// Pack compresses a large edit, so that the settings of the largest cluster fit into one log entry.
func (c ChangeSettings) Pack() (ChangeSettings, error) {
	plain, err := json.Marshal(c.SettingsEdit)
	if err != nil || len(plain) <= maxPlainEdit {
		return c, err
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(plain); err != nil {
		return c, fmt.Errorf("compress settings: %w", err)
	}
	if err := w.Close(); err != nil {
		return c, fmt.Errorf("compress settings: %w", err)
	}
	if b.Len() > MaxPackedBytes {
		return c, fmt.Errorf("the change takes %d KiB compressed, and the limit is %d KiB: make it in several steps", b.Len()>>10+1, MaxPackedBytes>>10)
	}
	c.SettingsEdit, c.Packed = SettingsEdit{}, b.Bytes()
	return c, nil
}

func (c ChangeSettings) edit() (e SettingsEdit, err error) {
	if len(c.Packed) == 0 {
		return c.SettingsEdit, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(c.Packed))
	if err == nil {
		err = decodeStrict(io.LimitReader(r, 4*MaxSettingsBytes), &e)
	}
	if err != nil {
		return e, reject("the compressed settings are damaged") // The library's text may differ between agents.
	}
	return e, nil
}

func (c ChangeSettings) apply(s *State, _ Position) error {
	next, err := c.next(s)
	if err == nil {
		s.Settings = next
	}
	return err
}

// next returns the settings after the command. For a repeated command they are the present ones.
func (c ChangeSettings) next(s *State) (*Settings, error) {
	old := s.Settings
	switch now := old.Stamp(); {
	case c.By == "" || c.Kind == "":
		return nil, reject("no operator or no kind of change is named")
	case c.repeats(old):
		return old, nil
	case c.Base != now:
		return nil, reject("the settings are at version %d, and this change was made for version %d: review them and try again", now.Version, c.Base.Version)
	case c.KeepStamp != Stamp{} && (c.KeepStamp.Version == 0 || !c.KeepStamp.After(now)):
		return nil, reject("version %d of the settings is not newer than version %d", c.KeepStamp.Version, now.Version)
	case old == nil:
		old = &Settings{}
	}
	edit, err := c.edit()
	if err != nil {
		return nil, err
	}
	next := &Settings{Version: old.Version + 1, Generation: max(old.Generation, s.Generation), Values: maps.Clone(old.Values), Secrets: maps.Clone(old.Secrets)}
	if c.KeepStamp.Version != 0 {
		next.Version, next.Generation = c.KeepStamp.Version, c.KeepStamp.Generation
	}
	r := Revision{Version: next.Version, From: old.Version, Kind: c.Kind, By: c.By, Reason: c.Reason, At: c.At}
	if err := next.applyEdit(edit, &r); err != nil {
		return nil, err
	}
	if old.Version == 0 {
		r.Changes = nil
	}
	next.History = trimHistory(append(slices.Clone(old.History), r))
	return next, nil
}

// repeats reports whether this command made the present settings.
func (c ChangeSettings) repeats(s *Settings) bool {
	if s == nil || len(s.History) == 0 {
		return false
	}
	switch last := s.History[len(s.History)-1]; {
	case s.Stamp() == c.Base: // Nothing has changed since the command was made.
		return false
	case last.From != c.Base.Version: // The last change was made for another version.
		return false
	case last.Kind != c.Kind || last.By != c.By || !last.At.Equal(c.At): // It was another request.
		return false
	default: // One operator may have made two requests at the same time.
		return c.isIn(s)
	}
}

// isIn reports whether the settings have all the values that the command sets.
func (c ChangeSettings) isIn(s *Settings) bool {
	e, err := c.edit()
	return err == nil &&
		!slices.ContainsFunc(e.Values, func(v NewValue) bool { return s.Values[v.Key] != v.Value }) &&
		!slices.ContainsFunc(e.Secrets, func(v NewSecret) bool { return !bytes.Equal(s.Secrets[v.Name].Data, v.Data) })
}

// applyEdit changes settings that are not published yet, and lists the changes in r.
func (s *Settings) applyEdit(e SettingsEdit, r *Revision) error {
	for i, v := range e.Values {
		if v.Key == "" || (i > 0 && v.Key <= e.Values[i-1].Key) {
			return reject("the keys of a change must be sorted, and not empty or repeated")
		}
		if old := s.Values[v.Key]; old != v.Value {
			r.Changes = append(r.Changes, SettingChange{v.Key, old, v.Value})
			s.Values = setValue(s.Values, v.Key, v.Value)
		}
	}
	for _, v := range e.Secrets {
		if v.Name == "" {
			return reject("a secret has no name")
		}
		s.setSecret(v, r)
	}
	// Empty maps are nil after a snapshot was read.
	if len(s.Values) == 0 {
		s.Values = nil
	}
	if len(s.Secrets) == 0 {
		s.Secrets = nil
	}
	if n := s.size(); n > MaxSettingsBytes {
		return reject("the settings would take %d bytes, and the limit is %d", n, MaxSettingsBytes)
	}
	return nil
}

func (s *Settings) setSecret(v NewSecret, r *Revision) {
	version := s.Version
	if r.Kind == RevisionReseal {
		version = s.Secrets[v.Name].Version
	} else {
		r.Secrets = append(r.Secrets, v.Name)
	}
	if len(v.Data) == 0 {
		delete(s.Secrets, v.Name)
		return
	}
	if s.Secrets == nil {
		s.Secrets = map[string]SealedSecret{}
	}
	s.Secrets[v.Name] = SealedSecret{v.Data, version}
}

// linkedEntry applies the commands of one log entry, by the rule of [ChangeSettings] if it has one.
type linkedEntry struct {
	linked bool
	failed error
}

func (s *State) link(cmds []Command) (l linkedEntry) {
	for _, c := range cmds {
		if change, ok := c.(ChangeSettings); ok {
			probe := State{Level: s.Level, Generation: s.Generation, Settings: s.Settings}
			return linkedEntry{true, probe.Apply(change, Position{})}
		}
	}
	return l
}

func (l *linkedEntry) apply(s *State, c Command, at Position) error {
	if _, audit := c.(RecordAct); audit || !l.linked {
		return s.Apply(c, at)
	}
	if l.failed == nil {
		l.failed = s.Apply(c, at)
	}
	return l.failed
}
