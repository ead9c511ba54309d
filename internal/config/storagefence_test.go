package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

const storageBase = `cluster: c
gossip: {key_file: /etc/haven/key}
api: {ca_file: /etc/haven/ca, cert_file: /etc/haven/crt, key_file: /etc/haven/tls}
helper: {plain: true}
hosts:
  a: {address: 10.0.0.1}
  b: {address: 10.0.0.2, fencing: {storage: []}}
  w: {address: 10.0.0.3, role: witness}
fencing:
  storage: [SAN]
  devices:
    san:
      driver: command
      command: {program: /bin/cut, arguments: ["{action}", "{host}"], exit_on: 10, exit_off: 11, proves: storage}
      covers: {paths: [/srv/vms/], rbd_pools: [vms]}
`

func TestStorageFencing(t *testing.T) {
	c, err := config.Parse("haven.yaml", []byte(storageBase))
	if err != nil {
		t.Fatal(err)
	}
	a := c.Hosts["a"].Fencing
	if covers := a.Devices["san"].Covers; !slices.Equal(a.Storage, []string{"san"}) || covers.Paths[0] != "/srv/vms" || covers.RBDPools[0] != "vms" {
		t.Errorf("host a has %v, which covers %v", a.Storage, covers)
	}
	if b, w := c.Hosts["b"].Fencing.Storage, c.Hosts["w"].Fencing.Storage; len(b)+len(w) > 0 {
		t.Errorf("the host that opts out has %v, the witness %v", b, w)
	}
	for _, w := range c.Warnings {
		if strings.Contains(w.Message, "never used") || strings.Contains(w.Message, "no fence device for a") {
			t.Errorf("warning: %v", w)
		}
	}
}

func TestStorageFencingRefused(t *testing.T) {
	for _, tt := range []struct{ old, new, want string }{
		{"[SAN]", "[san, San]", "twice"},
		{"[SAN]", "[san, nas]", `fencing.storage: there is no device "nas"`},
		{"[SAN]", "[san]\n  levels: [[san]]", "in a level and in storage"},
		{", proves: storage", "", "must cut storage"},
		{"proves: storage", `proves: storage, words: {on: ""}`, "cannot verify a cut and undo it"},
		{"proves: storage", "proves: storage, off_must_complete: true", "cannot verify a cut and undo it"},
		{"driver: command", "driver: ipmi", "switches power"},
		{"      covers: {paths: [/srv/vms/], rbd_pools: [vms]}\n", "", "does not say which storage"},
		{"[/srv/vms/]", "[/]", "covers every disk"},
		{"[/srv/vms/]", "[vms]", "not an absolute path"},
		{"[vms]", "[vms/image]", "not the name of a pool"},
	} {
		_, err := config.Parse("haven.yaml", []byte(strings.Replace(storageBase, tt.old, tt.new, 1)))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q for %q: got %v, want %q", tt.new, tt.old, err, tt.want)
		}
	}
}
