package knowledge

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

var now = time.Unix(1e9, 0)

func ago(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }

func hostWith(verdict haven.Verdict, heartbeats ...Heartbeat) *Host {
	return &Host{
		ID: "a", Ledger: &ledger.Host{ID: "a", Boot: "now", PastBoots: []haven.BootID{"past"}}, At: now, Liveness: 4 * time.Second,
		Boot: "now", Verdict: verdict, Observed: Observations{Heartbeats: heartbeats},
	}
}

// P1, P5: only a list that is complete and known to be new enough rules a VM out.
func TestOnlyACompleteRecentListRulesOutAVM(t *testing.T) {
	web := []haven.VMID{"web"}
	dated := func(boot haven.BootID, age time.Duration, vms []haven.VMID) Heartbeat {
		return Heartbeat{Boot: boot, Complete: true, VMs: vms, Advancing: true, Listed: Span{ago(age), ago(age - 4)}, AppearedAt: ago(age - 4)}
	}
	undated := func(boot haven.BootID, vms []haven.VMID) Heartbeat {
		return Heartbeat{Boot: boot, Complete: true, VMs: vms, Listed: Span{Latest: now}}
	}
	incomplete, final := dated("now", 5, nil), undated("now", nil)
	incomplete.Complete, final.Final, final.ByAgent = false, true, true
	finalWithWeb := final
	finalWithWeb.VMs = web
	reported := hostWith(haven.VerdictSuspect)
	reported.RawInventory.Processes = web
	reportedAt := func(age time.Duration) *Host {
		h := hostWith(haven.VerdictSuspect, dated("now", 5, nil))
		h.RawInventory.Processes, h.Observed.ReportAt = web, ago(age)
		return h
	}

	const down, off = haven.VerdictAgentDown, haven.VerdictShutdown
	unknown, listed := Answer{haven.Unknown, NotObserved}, Answer{haven.Unknown, Listed}
	for name, c := range map[string]struct {
		host *Host
		want Answer
	}{
		"no heartbeat":                             {hostWith(down), unknown},
		"a new list has it":                        {hostWith(down, dated("now", 5, web)), Answer{haven.Yes, ByHeartbeat}},
		"a new list omits it":                      {hostWith(down, dated("now", 5, nil)), Answer{haven.No, ByHeartbeat}},
		"the newer of two lists omits it":          {hostWith(down, dated("now", 7, web), dated("now", 5, nil)), Answer{haven.No, ByHeartbeat}},
		"a list that may be older omits it":        {hostWith(down, dated("now", 11, nil)), unknown},
		"a list that may be older has it":          {hostWith(down, dated("now", 11, web)), listed},
		"an undated list omits it":                 {hostWith(down, undated("now", nil)), unknown},
		"an undated list has it":                   {hostWith(down, undated("now", web)), listed},
		"an incomplete list omits it":              {hostWith(down, incomplete), unknown},
		"a list of another boot omits it":          {hostWith(down, dated("next", 5, nil)), unknown},
		"an unregistered boot has it":              {hostWith(down, dated("next", 5, web)), listed},
		"a boot that has ended had it":             {hostWith(down, undated("past", web)), unknown},
		"the last report has it":                   {reported, listed},
		"a report has it, and may be newer":        {reportedAt(4), listed},
		"a report had it before a list omitted it": {reportedAt(6), Answer{haven.No, ByHeartbeat}},
		"the final list omits it":                  {hostWith(off, final), Answer{haven.No, ByFinalHeartbeat}},
		"the final list has it":                    {hostWith(off, finalWithWeb), listed},
		"the host is alive after that list":        {hostWith(down, final), unknown},
		"a helper writes after that list":          {hostWith(off, final, Heartbeat{Boot: "next", Advancing: true}), unknown},
		"a later boot had it, and has ended":       {hostWith(off, final, undated("next", web)), listed},
	} {
		if got := c.host.HadVM("now", "web", ago(10)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// P5: a host counts as inactive only if another host has probed it.
func TestHostIsInactiveOnlyAfterFailedProbes(t *testing.T) {
	failedProbes := []haven.Evidence{
		{Kind: haven.EvidenceProbeAgent, Observer: "b", Value: haven.No}, {Kind: haven.EvidenceProbeTCP, Observer: "b", Value: haven.No},
	}
	sees := func(kind haven.EvidenceKind, age time.Duration) func(*Host) {
		return func(h *Host) {
			h.Evidence = append(h.Evidence, haven.Evidence{Kind: kind, Observer: "c", Value: haven.Yes, Age: age * time.Second})
		}
	}
	for name, c := range map[string]struct {
		change      func(*Host)
		host, agent haven.Tri
	}{
		"probes fail":                 {func(*Host) {}, haven.No, haven.No},
		"not probed":                  {func(h *Host) { h.Evidence = nil }, haven.Unknown, haven.Unknown},
		"probed too long ago":         {func(h *Host) { h.Evidence[0].Age = time.Minute }, haven.Unknown, haven.Unknown},
		"it reports":                  {func(h *Host) { h.Connected = true }, haven.Yes, haven.Yes},
		"its reports are rejected":    {func(h *Host) { h.Observed.RejectedVMs = make([]haven.VMInfo, 1) }, haven.Unknown, haven.Unknown},
		"the detector is late":        {func(h *Host) { h.Observed.VerdictOutdated = true }, haven.Unknown, haven.Unknown},
		"its helper answers":          {sees(haven.EvidenceProbeHelper, 1), haven.Yes, haven.No},
		"its helper answered earlier": {sees(haven.EvidenceProbeHelper, 9), haven.No, haven.No},
		"its heartbeat advances":      {sees(haven.EvidenceHelperHeartbeat, 1), haven.Yes, haven.Yes},
		"its heartbeat is not stale":  {sees(haven.EvidenceHelperHeartbeat, 9), haven.Unknown, haven.Unknown},
		"its BMC reports on":          {sees(haven.EvidencePower, 0), haven.No, haven.No},
	} {
		h := hostWith(haven.VerdictSuspect)
		h.Evidence = append(h.Evidence, failedProbes...)
		c.change(h)
		if host, agent := h.AliveAfter(ago(4)).Is, h.AgentAliveAfter(ago(4)).Is; host != c.host || agent != c.agent {
			t.Errorf("%s: the host is alive: %v, its agent: %v; want %v and %v", name, host, agent, c.host, c.agent)
		}
	}
}

func TestHeartbeatOfANewBootCountsWithoutAList(t *testing.T) {
	for name, c := range map[string]struct {
		heartbeat Heartbeat
		want      haven.Tri
	}{
		"it advances":          {Heartbeat{Boot: "next", Advancing: true, AppearedAt: now}, haven.Yes},
		"it has no date":       {Heartbeat{Boot: "next", Advancing: true}, haven.Unknown},
		"it has stopped":       {Heartbeat{Boot: "next", AppearedAt: ago(60)}, haven.No},
		"its boot is the same": {Heartbeat{Boot: "now", Advancing: true, AppearedAt: now}, haven.No},
	} {
		if got := hostWith(haven.VerdictDead, c.heartbeat).RunsUnregistered().Is; got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestOnlyFreshEvidenceShowsActivity guards P1 and P7: fresh evidence of liveness blocks an operator's confirmation.
// Old, lagging or unrelated evidence does not, or confirming a hung host would need --force.
func TestOnlyFreshEvidenceShowsActivity(t *testing.T) {
	const fresh = 4 * time.Second
	recentActivity := func(evidence []haven.Evidence) (haven.Evidence, bool) {
		return (&Host{At: now, Liveness: fresh, Evidence: evidence}).RecentSignOfLife()
	}
	for kind, showsActivity := range map[haven.EvidenceKind]bool{
		haven.EvidenceProbeAgent: true, haven.EvidenceProbeHelper: true, haven.EvidenceProbeTCP: true,
		haven.EvidenceAgentHeartbeat: true, haven.EvidenceHelperHeartbeat: true, haven.EvidenceDisk: true,
		haven.EvidenceReport: false, haven.EvidenceGossip: false, haven.EvidencePower: false,
		haven.EvidenceLeft: false, haven.EvidenceIsolated: false, haven.EvidenceObserver: false,
	} {
		others := []haven.Evidence{{Kind: kind, Value: haven.No}, {Kind: kind}, {Kind: kind, Value: haven.Yes, Age: fresh + 1}}
		if e, active := recentActivity(others); active {
			t.Errorf("%s counts as activity", e)
		}
		if _, active := recentActivity(append(others, haven.Evidence{Kind: kind, Value: haven.Yes, Age: fresh})); active != showsActivity {
			t.Errorf("a fresh yes of %s counts as activity: %t", kind, active)
		}
	}
}
