package settings

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

func threeHosts(t *testing.T) *config.Config {
	t.Helper()
	cfg, err := config.Parse("haven.yaml", []byte(`
cluster: c
gossip: {key_file: /k}
api: {ca_file: /ca, cert_file: /cert, key_file: /key}
helper: {plain: true}
heartbeat: {stores: [{name: nfs1, type: dir, path: /mnt/nfs1}]}
fencing: {action: none}
hosts: {a: {address: 10.0.0.1}, b: {address: 10.0.0.2}, c: {address: 10.0.0.3}}
`))
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestDropHostsRemovesOnlyOtherListedHosts(t *testing.T) {
	cfg := threeHosts(t)
	cache := config.Cache{Version: 4, Generation: 1, Settings: cfg.Settings(), Secrets: map[string][]byte{"bmc": {1}}}
	got, err := DropHosts(cfg, cache, "a", []haven.HostID{"b", "c"})
	if err != nil || !slices.Equal(got.Settings.Hosts(), []haven.HostID{"a"}) || got.Secrets["bmc"] == nil {
		t.Fatalf("%+v, %v", got, err)
	}
	if id := newDocument(got).id; !id.After(ledger.Stamp{Generation: 1, Version: 1000}) {
		t.Errorf("a dropped host may have a newer version than %v", id)
	}
	for host, want := range map[haven.HostID]string{"a": "is this host", "d": "not in the host list"} {
		if _, err := DropHosts(cfg, cache, "a", []haven.HostID{host}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("dropping %s: %v", host, err)
		}
	}
}

func TestDifferenceLeadsToTheSameVersion(t *testing.T) {
	base := newDocument(config.Cache{Version: 1, Seed: true, Settings: config.Settings{"a": "1", "b": "2", "c": "3"}, Secrets: map[string][]byte{"old": {1}}})
	next := newDocument(config.Cache{Version: 2, Generation: 1, Settings: config.Settings{"a": "1", "b": "9"}, Secrets: map[string][]byte{"new": {2}}})
	m := next.message(base)
	if !maps.Equal(m.Values, map[string]string{"b": "9", "c": ""}) {
		t.Errorf("the difference is %v", m.Values)
	}
	if documentFromMessage(m, base).identity() != next.id || documentFromMessage(next.message(nil), base).identity() != next.id {
		t.Error("the message leads to other settings")
	}
	if other := newDocument(config.Cache{Version: 1, Settings: config.Settings{"a": "7"}}); documentFromMessage(m, other) != nil {
		t.Error("a difference was applied to another base")
	}
}

func TestRollbackKeepsTheHostList(t *testing.T) {
	cfg := threeHosts(t)
	now := cfg.Settings()
	now["hosts.a.zone"], now["hosts.c.zone"] = "east", "west"
	source := &ledger.Settings{Version: 2, Values: now, History: []ledger.Revision{{Version: 1}, {Version: 2, From: 1, Changes: []ledger.SettingChange{
		{Key: "hosts.a.zone", New: "east"}, {Key: "hosts.c.address", New: "10.0.0.3"}, {Key: "hosts.c.zone", New: "west"}, {Key: "hosts.gone.address", Old: "10.0.0.9"},
	}}}}
	p := &Proposal{rollback: 1, Old: cfg, base: &document{source: source}}
	got, err := p.rolledBack()
	if want := []config.Change{{Key: "hosts.a.zone", Old: "east"}}; err != nil || !slices.Equal(now.Diff(got), want) || len(p.Warnings) != 1 {
		t.Errorf("the rollback changes %v, with warnings %q: %v", now.Diff(got), p.Warnings, err)
	}
}

func TestNewKeysNeedTheirLedgerLevel(t *testing.T) {
	for _, tt := range []struct {
		change  client.SettingChange
		level   int
		refused bool
	}{
		{client.SettingChange{Key: "fencing.pulled_plug", New: "operator"}, ledger.PulledPlugLevel - 1, true},
		{client.SettingChange{Key: "fencing.pulled_plug", New: "operator"}, ledger.PulledPlugLevel, false},
		{client.SettingChange{Key: "fencing.pulled_plug", Old: "operator"}, ledger.PulledPlugLevel - 1, false},
		{client.SettingChange{Key: "fencing.lease", New: "true"}, ledger.MinLevel, false},
	} {
		if err := checkKeyLevels([]client.SettingChange{tt.change}, tt.level); (err != nil) != tt.refused {
			t.Errorf("%+v at level %d: %v", tt.change, tt.level, err)
		}
	}
}
