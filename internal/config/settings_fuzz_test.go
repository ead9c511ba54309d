package config

import (
	"maps"
	"testing"
)

// Whatever Set accepts is stored in one spelling, and survives Apply and the YAML form.
func FuzzSet(f *testing.F) {
	for _, key := range []string{"notify.email.0.subject", "fencing.devices.x.command.arguments", `fencing.devices."a.b".command.options."<<"`, "hosts.no.zone", "hosts.h1", "lock_release"} {
		for _, value := range []string{"null", "~", " a ", "1e3", "*a", `"`, "é\u2028\u0085", "a\xff", `[" a", "\\", 'b"', "\ufeff"]`, "{}", "[]", "[{name: a}, {}]", "{zone: y}"} {
			f.Add(key, value)
		}
	}
	f.Add("fencing.devices.x.command.options.\"\xf2", "a")
	f.Add(`fencing.devices.x.command.options."\xf2"`, "a")
	base, err := ParseSettings("varied.yaml", []byte(varied))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		s, err := base.Set(key, value)
		if err != nil {
			return
		}
		if applied, err := base.Apply(base.Diff(s)); err != nil || !maps.Equal(applied, s) {
			t.Errorf("%q applied: %q, %v", base.Diff(s), s.Diff(applied), err)
		}
		if read, err := ParseSettings("out.yaml", s.YAML()); err != nil || !maps.Equal(read, s) {
			t.Errorf("%q read back: %q, %v", base.Diff(s), s.Diff(read), err)
		}
	})
}
