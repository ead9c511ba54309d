package fence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/storagebeat"
)

func TestOnlyTheLastAgentOfABootAnnouncesAPowerOff(t *testing.T) {
	heartbeat := func(boot haven.BootID, n haven.Incarnation, off bool) storagebeat.View {
		return storagebeat.View{Heartbeat: storagebeat.Heartbeat{Writer: storagebeat.WriterAgent, Boot: boot, Incarnation: n, PoweringOff: off}}
	}
	report := &evidence.HostReport{Boot: "a2", Incarnation: 5, PoweringOff: true}
	for name, tt := range map[string]struct {
		report     *evidence.HostReport
		heartbeats []storagebeat.View
		want       bool
	}{
		"no evidence":          {},
		"only a report":        {report: report, want: true},
		"only a heartbeat":     {heartbeats: []storagebeat.View{heartbeat("a2", 5, true)}, want: true},
		"one store lags":       {heartbeats: []storagebeat.View{heartbeat("a2", 5, true), heartbeat("a2", 5, false)}, want: true},
		"an earlier boot":      {heartbeats: []storagebeat.View{heartbeat("a1", 4, true)}},
		"the agent runs again": {report: report, heartbeats: []storagebeat.View{heartbeat("a2", 6, false), heartbeat("a2", 5, true)}},
	} {
		if got := announcedOff("a2", tt.report, tt.heartbeats); got != tt.want {
			t.Errorf("%s: announced is %t, want %t", name, got, tt.want)
		}
	}
}

func TestOnlyABootAfterTheProofEndsAPowerOn(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	h := &ledger.Host{Boot: "a2", PastBoots: []haven.BootID{"a1"}}
	for name, tt := range map[string]struct {
		boot                 haven.BootID
		age                  time.Duration
		undated, begun, want bool
	}{
		"no heartbeat":                            {begun: true},
		"the fenced boot":                         {boot: "a2", begun: true},
		"an earlier boot":                         {boot: "a1", begun: true},
		"a boot before the power-off":             {boot: "a3", age: 6 * time.Minute, begun: true},
		"a boot after it":                         {boot: "a3", age: time.Minute, want: true},
		"undated, before any power-on":            {boot: "a3", undated: true},
		"undated, read before the power-on began": {boot: "a3", age: 2 * time.Second, undated: true, begun: true},
		"undated, during a power-on":              {boot: "a3", undated: true, begun: true, want: true},
	} {
		in := &ledger.Incident{Proof: &haven.Proof{At: now.Add(-5 * time.Minute)}}
		if tt.begun {
			in.PowerOn = &ledger.PowerOn{BegunAt: now.Add(-time.Second)}
		}
		heartbeat := knowledge.Heartbeat{Boot: tt.boot, Listed: knowledge.Span{Latest: now.Add(-tt.age)}}
		if !tt.undated {
			heartbeat.AppearedAt = heartbeat.Listed.Latest
		}
		known := &knowledge.Host{Ledger: h, Observed: knowledge.Observations{Heartbeats: []knowledge.Heartbeat{heartbeat}}}
		if got := bootedSince(known, in); got != tt.want {
			t.Errorf("%s: booted is %t, want %t", name, got, tt.want)
		}
	}
}
