package platforms

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/test/real/openstack"
	"github.com/haven-ha/haven/vmrestart"
)

// outage is the failure of c1 while parts of the control plane fail too.
type outage struct {
	subject
	nova novaSite
}

// testNovaOutages holds for the fake and the real Nova.
func testNovaOutages(t *testing.T, n novaSite) {
	o := outage{n.asAdmin(t), n}
	o.bringBack(t, "c1")
	var made struct {
		Group struct{ ID string } `json:"server_group"`
	}
	n.Call("POST", openstack.Nova+"/os-server-groups", `{"server_group": {"name": "cell", "policies": ["anti-affinity"]}}`, &made)
	n.Boot("cell", "c1", made.Group.ID, nil)
	n.boot("scheduler", "c1")
	n.boot("given up", "c1")
	n.boot("broker", "c1")
	n.bootVolume("neutron", "c1")
	n.bootVolume("cinder", "c1")
	n.off("c1")

	guests := o.otherCellIsDown(t, made.Group.ID)
	o.schedulerIsDown(t, guests["scheduler"], guests["given up"])
	o.neutronIsDown(t, guests["neutron"])
	o.cinderIsDown(t, guests["cinder"])
	o.brokerLosesTheRequest(t, guests["broker"])
}

// testNovaReturn recovers the servers that testNovaOutages has left on c1.
func testNovaReturn(t *testing.T, n novaSite) {
	o := outage{n.asAdmin(t), n}
	guests := o.guests(t, "c1")
	n.Call("POST", openstack.Nova+"/servers/"+guests["broker"].ID+"/action", `{"evacuate": {}}`, nil) // as an operator
	o.recovers(t, guests["broker"], 2)
	o.hostReturns(t)
	if p := o.progress(t, guests["given up"], "c1", ""); p.BeforeRestart == "" {
		t.Errorf("after one start of c1, the server still has its task state, but is %+v", p)
	}
	n.off("c1")
	o.bringBack(t, "c1")
	if p := o.progress(t, guests["given up"], "c1", ""); p.BeforeRestart != "" || p.Next == "" {
		t.Errorf("the second start of c1 has reset the server, but it is %+v", p)
	}
	for _, name := range []string{"cinder", "given up"} {
		o.send(t, vmrestart.StepRestart, "c1", guests[name])
		openstack.Until(t, name+" to run on c1", func() bool { return n.runsOn(guests[name].ID) == "c1" })
	}
	if on := n.PortHosts(guests["cinder"].ID); !slices.Equal(on, []string{"c1"}) {
		t.Errorf("the server runs on c1 again, with its port on %q", on)
	}
}

func (o outage) otherCellIsDown(t *testing.T, group string) map[string]vmrestart.Guest {
	o.nova.off("other-cell")
	o.wire.once("os-server-groups", reply(http.StatusInternalServerError, "", "")) // as if that cell had a member
	guests := o.guests(t, "c1")
	if !slices.Equal(guests["cell"].Groups, []string{group}) || len(guests["broker"].Groups) != 0 {
		t.Errorf("listed as %+v", guests)
	}
	o.markDown(t, "c1")
	o.follow(t, guests["cell"], "c1")
	if h := o.host(t, "c1"); h.UpStep != "" {
		t.Errorf("before its cleanup, c1 is %+v", h)
	}
	if o.wire.count("os-services/force-down") != 1 || o.wire.count("os-migrations.*marker") == 0 {
		t.Error("the cell's outage had no effect")
	}
	o.nova.on("other-cell")
	o.recovers(t, guests["cell"], 1)
	return guests
}

func (o outage) schedulerIsDown(t *testing.T, g, givenUp vmrestart.Guest) {
	o.nova.off("nova-scheduler")
	o.send(t, "evacuate", "c1", g)
	o.stalls(t, g, "nova-scheduler")
	o.send(t, "evacuate", "c1", givenUp)
	next := o.fails(t, g, "nova-scheduler")
	o.fails(t, givenUp, "nova-scheduler")
	o.nova.on("nova-scheduler")
	o.send(t, next, "c1", g)
	o.recovers(t, g, 2)
}

func (o outage) neutronIsDown(t *testing.T, g vmrestart.Guest) {
	thaw := o.nova.freeze("nova-conductor")
	o.send(t, "evacuate", "c1", g)
	o.nova.off("neutron")
	thaw()
	o.nova.AwaitFailedAction(g.ID)
	_, err := o.Progress(t.Context(), g, "c1", "")
	wantError(t, err, "Neutron")
	o.nova.on("neutron")
	o.send(t, o.fails(t, g, "Neutron"), "c1", g)
	if host := o.recovers(t, g, 2); !slices.Equal(o.nova.PortHosts(g.ID), []string{host}) {
		t.Errorf("the server runs on %s, with its port on %q", host, o.nova.PortHosts(g.ID))
	}
}

// cinderIsDown fails an evacuation on its target, which keeps the server's port.
func (o outage) cinderIsDown(t *testing.T, g vmrestart.Guest) {
	o.nova.off("cinder-api")
	defer o.nova.on("cinder-api")
	o.send(t, "evacuate", "c1", g)
	o.nova.Await(g.ID, "ERROR")
	o.fails(t, g, "")
	if on := o.nova.PortHosts(g.ID); len(on) != 1 || on[0] == "c1" {
		t.Errorf("after the failure, the port is on %q", on)
	}
}

// brokerLosesTheRequest cannot be told from a late delivery, so only an operator may repeat the call.
func (o outage) brokerLosesTheRequest(t *testing.T, g vmrestart.Guest) {
	o.nova.off("nova-conductor")
	o.send(t, "evacuate", "c1", g)
	o.nova.off("rabbitmq")
	o.stalls(t, g, "message broker")
	o.nova.on("rabbitmq")
	o.nova.on("nova-conductor")
	o.stalls(t, g, "message broker")
	_, err := o.Send(t.Context(), vmrestart.Call{Step: "evacuate", Host: "c1", Guest: g})
	wantError(t, err, "not sent")
}

func (o outage) hostReturns(t *testing.T) {
	if problems, err := o.Check(t.Context(), []string{"c1"}); err != nil || len(problems) != 0 {
		t.Errorf("while c1 is off: %+v, %v", problems, err)
	}
	o.nova.on("c1")
	problems, err := o.Check(t.Context(), []string{"c1"})
	if h := o.host(t, "c1"); err != nil || len(problems) != 1 || problems[0].Fix != "restart nova-compute on c1" || h.UpStep != "" {
		t.Errorf("after one start, c1 is %+v: %+v, %v", h, problems, err)
	}
}

func (o outage) stalls(t *testing.T, g vmrestart.Guest, service string) {
	t.Helper()
	openstack.Until(t, g.Name+" to wait for "+service, func() bool {
		p := o.progress(t, g, "c1", "")
		if !p.Stalled || p.Next != "" {
			t.Fatalf("%s is %+v", g.Name, p)
		}
		return strings.Contains(p.Detail, service)
	})
}

func (o outage) fails(t *testing.T, g vmrestart.Guest, cause string) vmrestart.Step {
	t.Helper()
	p := o.follow(t, g, "c1")
	if p.Phase != vmrestart.PhaseFailed || p.Next == "" || !strings.Contains(p.Detail, cause) {
		t.Fatalf("%s is %+v, want a failure with %q", g.Name, p, cause)
	}
	t.Logf("%s: %s; Nova's records are %q", g.Name, p.Detail, o.nova.Evacuations(g.ID))
	return p.Next
}

// recovers checks that only one of the calls for a server has started it, and returns its new host.
func (o outage) recovers(t *testing.T, g vmrestart.Guest, calls int) string {
	t.Helper()
	p := o.follow(t, g, "c1")
	records := o.nova.Evacuations(g.ID)
	started := slices.DeleteFunc(slices.Clone(records), func(status string) bool { return status == "accepted" })
	if p.Phase != vmrestart.PhaseDone || o.runsOn(g.ID) != p.Host || len(records) != calls || len(started) != 1 {
		t.Fatalf("%s is %+v, with the records %q", g.Name, p, records)
	}
	return p.Host
}
