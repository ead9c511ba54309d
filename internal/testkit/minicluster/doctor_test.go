package minicluster_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// answerTime is more than an agent takes at most for an answer.
const answerTime = 20 * time.Second

// TestDoctorAndDrill guards that both tell the truth about a real cluster and touch
// nothing: every host tells of itself and reaches the others, a host without power is
// found, and a failure that was played through goes as it was played.
func TestDoctorAndDrill(t *testing.T) {
	c := start(t, 3)
	st := until(t, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == 3 })
	victim := c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *minicluster.Host) bool { return h.ID != st.Master })]
	if _, err := victim.Machine.UserStart(world.XML(vmID(1), "vm1", 512)); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/vms", "a protected VM", func(vms []client.VM) bool { return len(vms) == 1 && vms[0].Protected })
	until(t, c, "/v1/hosts", "boards that were read", func(all []client.Host) bool {
		return len(all) == 3 && !slices.ContainsFunc(all, func(h client.Host) bool { return h.Power.State != "on" || h.PowerGUID == "" || !h.PowerTrusted })
	})
	until(t, c, "/v1/status", "no hold", func(s client.Status) bool { return len(s.Holds) == 0 })

	untilWithin(t, c, "/v1/doctor", "no failure, with three hosts that reach each other", answerTime, func(r doctor.Report) bool {
		reach := slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
			return f.Weight == doctor.OK && f.Check == "ports" && len(f.Hosts) == 3
		})
		for _, f := range r.Findings {
			t.Logf("%s %s %v: %s", f.Weight, f.Check, f.Hosts, f.Found)
		}
		return len(r.Hosts) == 3 && reach && r.Worst() != doctor.Fail
	})

	plan := untilWithin(t, c, "/v1/drill?fail="+string(victim.ID), "a drill that goes through", answerTime, func(d client.Drill) bool {
		return len(d.Walks) == 2 && !slices.ContainsFunc(d.Walks, func(w client.DrillWalk) bool {
			return len(w.Held) > 0 || len(w.VMs) != 1 || w.VMs[0].To == ""
		})
	})
	for _, w := range plan.Walks {
		for _, s := range w.Steps {
			t.Logf("%s %6dms %s", w.Cause, s.After, s.What)
		}
	}
	for _, p := range plan.Asked {
		t.Logf("asked %+v", p)
	}
	lost, hung := plan.Walks[0], plan.Walks[1]
	if lost.Cause != "power-lost" || hung.Cause != "hung" || lost.Total >= hung.Total {
		t.Errorf("a host that must be fenced first takes longer: %+v, %+v", lost, hung)
	}
	for _, what := range []string{"master", "neighbour", "store", "power", "inventory"} {
		if !slices.ContainsFunc(plan.Asked, func(p client.DrillProbe) bool { return p.What == what && p.OK }) {
			t.Errorf("no good answer of a %s: %+v", what, plan.Asked)
		}
	}
	if cmds := victim.BMC.Commands(); len(cmds) > 0 {
		t.Errorf("a drill sent the BMC %v", cmds)
	}
	if at := c.World.RunsOn(vmID(1)); len(at) != 1 || at[0] != victim.ID {
		t.Errorf("after the drill vm1 runs on %v", at)
	}
	until(t, c, "/v1/incidents", "no incident in which anything was done", func(all []client.Incident) bool {
		return !slices.ContainsFunc(all, func(in client.Incident) bool { return in.Proof != nil || len(in.Attempts)+len(in.VMs) > 0 })
	})

	victim.PowerOff()
	until(t, c, "/v1/vms", "the VM where the drill had it", func(vms []client.VM) bool {
		return vms[0].Phase == "owned" && vms[0].Owner == lost.VMs[0].To && vms[0].State == haven.VMRunning
	})
	untilWithin(t, c, "/v1/doctor", "the host that is away", answerTime, func(r doctor.Report) bool {
		return slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
			return f.Weight == doctor.Fail && f.Check == "agent" && slices.Equal(f.Hosts, []haven.HostID{victim.ID}) && strings.Contains(f.Found, "did not respond")
		})
	})

	// The demo's page asks through the gateway, which must wait as long as the doctor does.
	gateway, err := c.Gateway("maria", pki.RoleViewer)
	if err != nil {
		t.Fatal(err)
	}
	answer := httptest.NewRecorder()
	gateway.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/doctor", nil))
	if answer.Code != http.StatusOK {
		t.Errorf("the doctor through the gateway: %d %s", answer.Code, answer.Body)
	}
}
