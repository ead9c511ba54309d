//go:build lab && openstack

package scenarios

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
	"github.com/haven-ha/haven/test/real/openstack"
)

// novaSite is a cluster whose hosts are also the compute hosts of a real Nova.
type novaSite struct {
	*site
	cloud *openstack.Cloud
	// evacuations has each request that Haven has sent, once Nova has answered it.
	evacuations chan openstack.Evacuation
	// doomed names a host whose agent is killed before it gets the next such answer.
	doomed chan *lab.Host
	// volumes has the boot volume of each server that has one.
	volumes map[string]string
}

// TestOpenStack: Haven proves hosts dead, and Nova evacuates their servers, each exactly once.
func TestOpenStack(t *testing.T) {
	s := newNovaSite(t)
	s.powerCut()
	host := s.masterKilled()
	id := s.server("new", host)
	s.crash(id, host)
	if n := len(s.evacuations); n != 0 {
		t.Errorf("Haven asked for %d evacuations too many", n)
	}
	s.schedulerDown(id, host)
}

func newNovaSite(t *testing.T) *novaSite {
	s := &novaSite{cloud: openstack.Start(t), evacuations: make(chan openstack.Evacuation, 100), doomed: make(chan *lab.Host, 1)}
	s.volumes = map[string]string{}
	s.site = newSite(t, options{action: "reboot", level: "info", moreFor: func(hosts []lab.HostInfo) string {
		for _, h := range hosts {
			if err := os.WriteFile(filepath.Join(h.ConfigDir, "clouds.yaml"), []byte(openstack.CloudsYAML("admin", "secret")), 0o600); err != nil {
				t.Error(err)
			}
		}
		return "platform: {type: nova, clouds_file: /etc/haven/clouds.yaml, image_disks: shared}"
	}})
	s.cloud.Attach(s.lab, func(e openstack.Evacuation) {
		select {
		case h := <-s.doomed:
			if err := h.Kill(t.Context(), "havend"); err != nil {
				t.Error(err)
			}
		default:
		}
		s.evacuations <- e
	})
	return s
}

// powerCut loses a host with a plain VM and a server that has a boot volume and a port, and measures what Haven adds.
func (s *novaSite) powerCut() {
	victim, master := s.slave(), s.master()
	volume := s.cloud.Volume("{}")
	web := s.cloud.BootVolume("web", victim.Name, volume)
	s.volumes[web] = volume
	s.awaitWrites(volume)
	plain := s.guest(victim, lab.GuestConfig{Name: "plain", Slow: true})
	s.protected(victim, plain)
	s.listed(web)
	s.haven(master, "vms")
	s.haven(master, "drill", "--fail", victim.Name)
	before, plainBefore := s.journal(web), s.nonce(plain)

	cut := time.Now()
	s.ok(victim.CutPower(s.t.Context()))
	s.cloud.Kill(victim.Name)
	request := s.evacuation()
	active := s.moved(web, victim, before)
	s.elsewhere(time.Minute, plain, plainBefore)
	incident := s.recovered(victim, web)
	s.t.Logf("power cut to proof %.1f s; proof to the evacuate request (Haven's share, with Nova's answers to it) %.1f s; Nova's evacuation %.1f s",
		incident.Proof.At.Sub(cut).Seconds(), request.Sent.Sub(incident.Proof.At).Seconds(), active.Sub(request.Sent).Seconds())
	s.haven(master, "explain", string(incident.ID), "--verbose")

	s.ok(victim.PowerOn(s.t.Context())) // The power is back.
	s.returns(victim)
	s.once(2, plain)
	s.movedOnce(web)
	host := []string{s.cloud.Server(web).Host}
	if port, disk := s.cloud.PortHosts(web), s.cloud.VolumeHosts(volume); !slices.Equal(port, host) || !slices.Equal(disk, host) {
		s.t.Errorf("the server is on %q, its port on %q and its volume on %q", host, port, disk)
	}
}

// masterKilled hangs a host, and kills the master after Nova has accepted the first
// evacuation and before the answer arrives. Haven then powers the host on itself.
func (s *novaSite) masterKilled() *lab.Host {
	victim, master := s.slave(), s.master()
	db := s.server("db", victim)
	s.listed(db)
	servers := s.cloud.ServersOn(victim.Name)
	before := map[string]guestos.Journal{}
	for _, id := range servers {
		before[id] = s.journal(id)
	}
	boot, err := victim.BootID()
	s.ok(err)

	s.doomed <- master
	s.ok(victim.Hang(s.t.Context()))
	s.cloud.Kill(victim.Name)
	for range servers {
		s.evacuation()
	}
	for _, id := range servers {
		s.moved(id, victim, before[id])
	}
	incident := s.recovered(victim, servers...)
	s.haven(master, "explain", string(incident.ID), "--verbose")
	if first, last := incident.Timeline[0], incident.Timeline[len(incident.Timeline)-1]; first.Term == last.Term {
		s.t.Errorf("one master term saw the whole incident: %+v", incident.Timeline)
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	s.ok(victim.WaitNewBoot(ctx, boot))
	s.returns(victim)
	s.movedOnce(db)
	return victim
}

// schedulerDown loses the scheduler together with a host that has one server. Haven says so,
// and repeats the evacuation once Nova has given up.
func (s *novaSite) schedulerDown(id string, victim *lab.Host) {
	before := s.journal(id)
	s.cloud.Kill("nova-scheduler")
	s.ok(victim.CutPower(s.t.Context()))
	s.cloud.Kill(victim.Name)
	s.evacuation()
	incident := string(s.incident(victim, victim).ID)
	ask(s.site, time.Minute, "/v1/incidents/"+incident, "a hold that names the scheduler", func(in client.Incident) bool {
		return strings.Contains(in.Hold.Detail, "nova-scheduler")
	}, victim)
	s.cloud.AwaitFailedAction(id)
	s.cloud.Restart("nova-scheduler")
	s.evacuation()
	s.recovered(victim, id)
	s.moved(id, victim, before)

	s.ok(victim.PowerOn(s.t.Context()))
	s.ok(victim.WaitReady(s.t.Context()))
	// Each start of nova-compute completes one of the server's records.
	open := slices.DeleteFunc(s.cloud.Evacuations(id), func(status string) bool { return status == "error" })
	for range len(open) - 1 {
		s.cloud.Restart(victim.Name)
		ask(s.site, 3*time.Minute, "/v1/status", "the advice to restart nova-compute", func(st client.Status) bool {
			return st.Readiness != nil && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
				return strings.Contains(p.Fix, "restart nova-compute")
			})
		})
		s.haven(s.master(), "status")
		s.cloud.Kill(victim.Name)
	}
	s.haven(s.master(), "explain", incident, "--verbose")
	s.returns(victim)
}

// crash kills a server's QEMU on a healthy host.
func (s *novaSite) crash(id string, h *lab.Host) {
	s.listed(id)
	pid, err := os.ReadFile(h.Path("/run/libvirt/qemu/" + s.cloud.Server(id).Domain + ".pid"))
	s.ok(err)
	_, err = h.Exec(s.t.Context(), "kill", "-KILL", strings.TrimSpace(string(pid)))
	s.ok(err)
	openstack.Until(s.t, "the crashed server to boot again", func() bool { return s.journal(id).Boots == 2 })
	if server := s.cloud.Await(id, "ACTIVE"); server.Host != h.Name || len(s.cloud.Evacuations(id)) != 0 {
		s.t.Errorf("the crashed server is %+v", server)
	}
}

// server boots a server on a host and waits until it writes to its disk.
func (s *novaSite) server(name string, h *lab.Host) string {
	id := s.cloud.Boot(name, h.Name, "", nil)
	s.awaitWrites(id)
	return id
}

func (s *novaSite) awaitWrites(id string) {
	openstack.Until(s.t, "writes to "+id, func() bool {
		j, err := openstack.Journal(s.lab, id)
		return err == nil && len(j.Entries) > 1
	})
}

func (s *novaSite) journal(id string) guestos.Journal {
	j, err := openstack.Journal(s.lab, cmp.Or(s.volumes[id], id))
	s.ok(err)
	return j
}

// listed waits until Haven shows a server under Nova's name, as one that it would recover.
func (s *novaSite) listed(id string) {
	name := s.cloud.Server(id).Name
	ask(s.site, 2*time.Minute, "/v1/vms", name+" to be listed", func(vms []client.VM) bool {
		return slices.ContainsFunc(vms, func(v client.VM) bool {
			return string(v.VM) == id && v.Name == name && v.RecoveredBy == haven.ManagerNova && v.State == haven.VMRunning
		})
	})
}

func (s *novaSite) evacuation() (e openstack.Evacuation) {
	select {
	case e = <-s.evacuations:
	case <-time.After(2 * time.Minute):
		s.t.Fatal("Haven did not ask for an evacuation")
	}
	return e
}

// moved returns when a server became active on another host, and checks that it continues
// the journal on its disk.
func (s *novaSite) moved(id string, from *lab.Host, before guestos.Journal) time.Time {
	openstack.Until(s.t, "the server to leave "+from.Name, func() bool {
		server := s.cloud.Server(id)
		return server.Host != from.Name || server.Status == "ERROR"
	})
	s.cloud.Await(id, "ACTIVE")
	active := time.Now()
	var after guestos.Journal
	openstack.Until(s.t, "the server to write again", func() bool {
		after = s.journal(id)
		return after.Nonce != before.Nonce
	})
	if after.Boots != before.Boots+1 || after.SecondWriters() != 0 || !slices.Equal(after.Entries[:len(before.Entries)], before.Entries) {
		s.t.Errorf("the disk is not intact: it had %+v, and has %+v", before.Runs(), after.Runs())
	}
	return active
}

// movedOnce checks, after the old host has cleaned up, that a server was evacuated once and still writes.
func (s *novaSite) movedOnce(id string) {
	j := s.journal(id)
	if records := s.cloud.Evacuations(id); !slices.Equal(records, []string{"completed"}) || j.Boots != 2 || j.SecondWriters() != 0 {
		s.t.Errorf("Nova has the evacuations %q, and the disk the writers %+v", records, j.Runs())
	}
	openstack.Until(s.t, "the server to go on writing", func() bool { return s.journal(id).Seq > j.Seq })
}

// recovered waits until a host's incident has the result of each server, and returns it.
func (s *novaSite) recovered(h *lab.Host, ids ...string) client.Incident {
	path := "/v1/incidents/" + string(s.incident(h, h).ID)
	return ask(s.site, time.Minute, path, "the servers' results", func(in client.Incident) bool {
		return !slices.ContainsFunc(ids, func(id string) bool {
			return !slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool { return string(v.VM) == id && v.Phase == "recovered" })
		})
	}, h)
}

// returns starts a host's nova-compute, as its init would, and waits until Haven has put the
// host back into service.
func (s *novaSite) returns(h *lab.Host) {
	s.ok(h.WaitReady(s.t.Context()))
	if !s.cloud.Service(h.Name).ForcedDown {
		s.t.Errorf("%s is not forced down before it has cleaned up", h.Name)
	}
	s.cloud.StartCompute(h.Name)
	openstack.Until(s.t, "Nova to have "+h.Name+" up", func() bool {
		service := s.cloud.Service(h.Name)
		return !service.ForcedDown && service.State == "up"
	})
	s.whole()
	if out, err := h.Virsh(s.t.Context(), "list", "--all", "--name"); err != nil || strings.Contains(out, "instance-") {
		s.t.Errorf("%s still has %q (%v)", h.Name, out, err)
	}
}
