package cli

import (
	"context"
	"testing"
)

// typed is a terminal at which these passwords are entered.
type typed struct {
	Terminal
	entries []string
}

func (t *typed) Password(context.Context, string) (string, error) {
	entry := t.entries[0]
	t.entries = t.entries[1:]
	return entry, nil
}

func TestASecretIsEnteredTwice(t *testing.T) {
	for _, c := range []struct {
		entries []string
		want    string
	}{{[]string{"one", "one"}, "one"}, {[]string{"one", "two"}, ""}, {[]string{""}, ""}} {
		a := &app{Env: Env{Terminal: &typed{entries: c.entries}}}
		if got, err := a.secretFrom(t.Context(), "bmc", ""); got.Reveal() != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%q gives %q, %v", c.entries, got.Reveal(), err)
		}
	}
}
