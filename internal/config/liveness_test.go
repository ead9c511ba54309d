package config

import (
	"slices"
	"strings"
	"testing"
)

func TestEveryKeyHasAClass(t *testing.T) {
	var visit func(fields []field, path string)
	visit = func(fields []field, path string) {
		for _, f := range fields {
			key, rows := join(path, f.name), 0
			for _, k := range keyClasses() {
				if slices.Contains(strings.Fields(k.keys), key) {
					rows++
				}
			}
			switch {
			case rows > 1:
				t.Errorf("%s has %d classes", key, rows)
			case rows == 1:
			case f.inner == nil:
				t.Errorf("%s has no class: make running agents follow it, and add it to keyClasses", key)
			case key == "hosts":
				visit(f.inner(), key+".*")
			default:
				visit(f.inner(), key)
			}
		}
	}
	visit(Default(ProfileNormal).keys(), "")
}

func TestWhatCannotChangeIsRefused(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"":                              func(c *Config) { c.Heartbeat.Stores[0] = Store{Name: "b", Path: "/b"} },
		"cluster cannot change":         func(c *Config) { c.Cluster = "other" },
		"api.port cannot change":        func(c *Config) { c.API.Port++ },
		"gossip.port cannot change":     func(c *Config) { c.Gossip.Port++ },
		"helper.port cannot change":     func(c *Config) { c.Helper.Port++ },
		"helper.plain cannot change":    func(c *Config) { c.Helper.Plain = true },
		"give the new one another name": func(c *Config) { c.Heartbeat.Stores[0].Path = "/b" },
	} {
		next := withStores(ProfileNormal, "a")
		edit(next)
		err := CheckChange(withStores(ProfileNormal, "a"), next)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRaftTimingWaitsForARestartButTheLeaseShrinks(t *testing.T) {
	started := Default(ProfileNormal)
	l := NewLive(started)
	for _, p := range []Profile{ProfileCalm, ProfileFast} {
		next := Default(p)
		l.Set(next)
		want := started.Raft
		want.Lease = min(want.Lease, next.Raft.Lease)
		c := l.Current()
		if c.Raft != want || c.Gossip != started.Gossip || !slices.Contains(c.WaitsForRestart(), "raft.lease_timeout") {
			t.Errorf("%s: raft %+v, gossip %+v, waiting %v", p, c.Raft, c.Gossip, c.WaitsForRestart())
		}
		if c.Fingerprint() != next.Fingerprint() {
			t.Errorf("%s: the fingerprint is not that of the configured values", p)
		}
	}
	if l.Set(Default(ProfileNormal)); len(l.Current().WaitsForRestart()) > 0 {
		t.Errorf("after a rollback, %v still wait", l.Current().WaitsForRestart())
	}
}
