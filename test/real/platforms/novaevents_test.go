package platforms

import (
	"errors"
	"net/http"
	"testing"

	"github.com/haven-ha/haven/vmrestart"
)

func TestNovaRepeatsOnlyWhatHasEnded(t *testing.T) {
	const conductor, target = "rebuild_server", "compute_rebuild_instance"
	gaveUp, sent := novaEvent(conductor, "Error", "nova/scheduler/rpcapi.py"), novaEvent(conductor, "Success", "")
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	for _, tt := range []struct {
		name, record    string
		evacuations     [][]object // the events of each, oldest first
		repeat, stalled bool
	}{
		{"the conductor gave up", "accepted", [][]object{{gaveUp}}, true, false},
		{"it gave up twice", "accepted", [][]object{{gaveUp}, {gaveUp}}, true, false},
		{"the target failed before its claim", "accepted", [][]object{{sent, novaEvent(target, "Error", "")}}, true, false},
		{"the target failed after its claim", "pre-migrating", [][]object{{sent, novaEvent(target, "Error", "")}}, false, true},
		{"the target works", "accepted", [][]object{{gaveUp, novaEvent(target, "", "")}}, false, false},
		{"on its way to the target", "accepted", [][]object{{sent}}, false, true},
		{"the conductor failed while sending", "accepted", [][]object{{novaEvent(conductor, "Error", "nova/compute/rpcapi.py")}}, false, true},
		{"policy hides the traceback", "accepted", [][]object{{novaEvent(conductor, "Error", "")}}, false, true},
		{"delivered twice", "accepted", [][]object{{novaEvent(conductor, "", ""), gaveUp}}, false, true},
		{"an older one is on its way", "accepted", [][]object{{sent}, {gaveUp}}, false, true},
		{"a newer one is on its way", "accepted", [][]object{{gaveUp}, {}}, false, true},
	} {
		id := n.boot(tt.name, "c1")
		fake.change(id, func(server *novaServer) {
			server.task = "rebuilding"
			for _, events := range tt.evacuations {
				fake.addEvacuation(server, tt.record, events...)
			}
		})
		if p := s.progress(t, vmrestart.Guest{ID: id}, "c1", ""); (p.Next != "") != tt.repeat || p.Stalled != tt.stalled {
			t.Errorf("%s: %+v", tt.name, p)
		}
	}

	id := n.boot("evacuated again between the reads", "c1")
	fake.change(id, func(server *novaServer) {
		fake.addEvacuation(server, "accepted", gaveUp)
		server.stages = []func(){func() {}, func() { fake.addEvacuation(server, "accepted") }}
	})
	if p := s.progress(t, vmrestart.Guest{ID: id}, "c1", ""); p.Next != "" {
		t.Errorf("with a new evacuation: %+v", p)
	}
}

func TestNovaOmitsTheServersOwnCell(t *testing.T) {
	fake, n := newFakeNova(t)
	id := n.boot("web", "c1")
	n.off("other-cell")
	fake.change(id, func(server *novaServer) {
		fake.addEvacuation(server, "pre-migrating")
		fake.records = nil
	})
	_, err := n.asAdmin(t).Progress(t.Context(), vmrestart.Guest{ID: id}, "c1", "")
	wantError(t, err, "check its cell's database")
}

func TestNovaPike(t *testing.T) {
	fake, n := newFakeNova(t)
	fake.change("", func(*novaServer) { fake.newest = "2.53" })
	s := n.asAdmin(t)
	conform(t, s)
	s.wire.once("os-server-groups", reply(http.StatusInternalServerError, "", ""))
	if g := s.guests(t, "c2")["bystander"]; len(g.Groups) != 1 {
		t.Errorf("a server whose groups are unknown must wait for its turn: %+v", g)
	}
}

func TestNovaRestartsNoServerWithoutItsPort(t *testing.T) {
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	n.off("neutron-agent")
	for want, profile := range map[string]object{"check Neutron's agent": nil, "PCI device": {"pci_slot": "0000:03:10.1"}} {
		g := vmrestart.Guest{ID: n.bootVolume("web", "c1")}
		fake.change(g.ID, func(server *novaServer) {
			fake.addEvacuation(server, "failed")
			server.state, server.ports[0]["binding:host_id"], server.ports[0]["binding:profile"] = "error", "c2", profile
		})
		for range 2 { // The first call leaves the port on c1, but not bound.
			_, err := s.Send(t.Context(), vmrestart.Call{Step: vmrestart.StepRestart, Host: "c1", Guest: g})
			if wantError(t, err, want); !errors.Is(err, vmrestart.ErrNotSent) || s.wire.count("reboot") != 0 {
				t.Errorf("got %v after %d reboots", err, s.wire.count("reboot"))
			}
		}
	}
}

func TestNovaFindsTPMsInImageProperties(t *testing.T) {
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	plain := n.bootVolume("plain", "c1")
	for _, id := range []string{n.boot("image", "c1"), n.bootVolume("volume", "c1")} {
		fake.change(id, func(server *novaServer) { server.properties = object{"hw_tpm_version": "2.0"} })
	}
	for _, cinder := range []bool{false, true, true} {
		fake.change("", func(*novaServer) { fake.off["cinder-api"] = !cinder })
		if g := s.guests(t, "c1"); g["image"].Skip == "" || (g["volume"].Skip != "") != cinder || g["plain"].Skip != "" {
			t.Errorf("with Cinder %t: %+v", cinder, g)
		}
	}
	if n := s.wire.count("volumes/" + plain); n != 2 {
		t.Errorf("%d reads of a volume, want none after the first that succeeded", n)
	}
}
