package kdump

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/recovery"
)

const stock = "\x40\x2a\x30\x1b\x01\x00\x00\x00"

var key = []byte("second key")

func newListener(trust bool) *Listener {
	cfg := config.Default(config.ProfileNormal)
	cfg.Fencing.Kdump.Enabled, cfg.Fencing.Kdump.TrustNetwork = true, trust
	boots := map[haven.HostID]haven.BootID{"a": "boot-2", "b": "boot-2"}
	for id, address := range map[haven.HostID]string{"a": "127.0.0.1", "b": "127.0.0.2"} {
		cfg.Hosts[id] = config.Host{ID: id, Address: netip.MustParseAddr(address), Role: haven.RoleHypervisor}
	}
	return New(Deps{
		Config: config.NewLive(cfg), Host: "b", Log: slog.New(slog.DiscardHandler), Throttle: obs.NewThrottle(),
		BootOf: func(id haven.HostID) haven.BootID { return boots[id] }, Keys: func() [][]byte { return [][]byte{[]byte("first key"), key} },
	})
}

func failedHost() recovery.HostView {
	return recovery.HostView{Boot: "boot-2", Verdict: haven.VerdictFailed, SuspectedFor: time.Minute}
}

// P2: a message proves that host a is dumping only if it is authentic and recent, and nothing shows that the host
// is alive.
func TestOnlyAuthenticRecentMessageIsAProof(t *testing.T) {
	const s, own, other = time.Second, "127.0.0.1", "127.0.0.2"
	token := Token(key, "a", "boot-2")
	evidence := func(kind haven.EvidenceKind, value haven.Tri, age time.Duration) func(*recovery.HostView) {
		return func(v *recovery.HostView) {
			v.Verdict, v.Evidence = haven.VerdictAgentDown, []haven.Evidence{{Kind: kind, Value: value, Age: age}}
		}
	}
	for name, tt := range map[string]struct {
		data, from string
		trust      bool
		age        time.Duration
		view       func(*recovery.HostView)
		want       string
	}{
		"stock":                    {data: stock, from: own, want: "writing"},
		"stock, trusted":           {data: stock, from: own, trust: true, want: "proof"},
		"stock, big-endian":        {data: "\x1b\x30\x2a\x40\x00\x00\x00\x01", from: own, want: "writing"},
		"stock from another host":  {data: stock, from: other, trust: true},
		"stock from elsewhere":     {data: stock, from: "127.0.0.9", trust: true},
		"too long":                 {data: stock + "x", from: own, trust: true},
		"empty":                    {from: own, trust: true},
		"token":                    {data: token, from: "127.0.0.9", want: "proof"},
		"token of an earlier boot": {data: Token(key, "a", "boot-1"), from: own, trust: true, want: "writing"},
		"token of another key":     {data: Token([]byte("x"), "a", "boot-2"), from: other},
		"token of another host":    {data: Token(key, "b", "boot-2"), from: own},
		"renamed token":            {data: tokenPrefix + "a" + Token(key, "b", "boot-2")[len(tokenPrefix)+1:], from: other},
		"unknown host":             {data: tokenPrefix + ":", from: "127.0.0.9"},
		"20 s old":                 {data: token, from: own, age: 20 * s, want: "writing"},
		"40 s old":                 {data: token, from: own, age: 40 * s},
		"before the silence":       {data: stock, from: own, trust: true, age: 10 * s, view: func(v *recovery.HostView) { v.SuspectedFor = 9 * s }},
		"the host has rebooted":    {data: token, from: own, view: func(v *recovery.HostView) { v.Boot = "boot-3" }},
		"partitioned":              {data: token, from: own, view: func(v *recovery.HostView) { v.Verdict = haven.VerdictPartitioned }, want: "writing"},
		"refused connections":      {data: token, from: own, view: evidence(haven.EvidenceProbeTCP, haven.Yes, 0), want: "proof"},
		"its helper answers":       {data: token, from: own, view: evidence(haven.EvidenceProbeHelper, haven.Yes, 2*s), want: "writing"},
		"its disks change":         {data: token, from: own, view: evidence(haven.EvidenceDisk, haven.Yes, 2*s), want: "writing"},
		"a later heartbeat":        {data: token, from: own, age: 12 * s, view: evidence(haven.EvidenceHelperHeartbeat, haven.No, 10*s), want: "writing"},
	} {
		l, now, v := newListener(tt.trust), time.Now(), failedHost()
		if tt.view != nil {
			tt.view(&v)
		}
		l.receive(t.Context(), now.Add(-tt.age), netip.MustParseAddr(tt.from), []byte(tt.data))
		got := ""
		if d := l.Dump(now, "a", &v); d.Proof != "" {
			got = "proof"
		} else if d.Writing {
			got = "writing"
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
