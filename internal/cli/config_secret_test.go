package cli

import (
	"context"
	"maps"
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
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
		a := &app{Terminal: &typed{entries: c.entries}}
		if got, err := a.secretFrom(t.Context(), "bmc", ""); got.Reveal() != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%q gives %q, %v", c.entries, got.Reveal(), err)
		}
	}
}

func TestApplyAsksOnlyForNewSecrets(t *testing.T) {
	a := &app{Terminal: &typed{entries: []string{"typed", "typed"}}}
	d := &draft{
		base:    client.Settings{Secrets: []client.StoredSecret{{Name: "stored"}}},
		next:    config.Settings{},
		secrets: map[string]string{"given": "by flag"},
	}
	for _, name := range []string{"stored", "given", "new"} {
		d.next["fencing.devices."+name+".password_file"] = config.SecretPrefix + name
	}
	if err := a.askNewSecrets(t.Context(), d); err != nil || !maps.Equal(d.secrets, map[string]string{"given": "by flag", "new": "typed"}) {
		t.Errorf("the secrets are %v: %v", d.secrets, err)
	}
}
