//go:build lab

package scenarios

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// guestNetworks waits until a host has count networks, all in one state.
func (s *site) guestNetworks(h *lab.Host, count int, state, detail string) {
	ask(s, time.Minute, "/v1/hosts/"+h.Name, "guest networks "+state+": "+detail, func(v client.Host) bool {
		return len(v.GuestNetworks) == count && !slices.ContainsFunc(v.GuestNetworks, func(n client.GuestNetwork) bool {
			return n.State != state || !strings.Contains(n.Detail, detail)
		})
	})
}

// TestLostUplink: a guest whose uplink fails is moved live and answers pings again. So it is when the
// link stays up and the switch drops its frames.
func TestLostUplink(t *testing.T) {
	t.Parallel()
	const address = "10.80.0.10"
	s := newSite(t, options{more: "response: {network_lost: {action: migrate, delay: 10s, probe: true}}\n"})
	s.ok(s.lab.ConnectGuests(t.Context()))
	first := s.slave()
	g := s.guest(first, lab.GuestConfig{Name: "web", Linux: &lab.Linux{Address: address, AgentAfter: lab.Never}})
	s.protected(first, g)
	answers := func(but ...*lab.Host) (at *lab.Host) {
		s.vm(3*time.Minute, g, "to answer pings", func(v client.VM) bool {
			hosts := s.but(but...)
			i := slices.IndexFunc(hosts, func(h *lab.Host) bool { return h.Name == string(v.Owner) })
			at = hosts[max(i, 0)]
			return i >= 0 && v.State == haven.VMRunning && s.lab.Ping(t.Context(), address) == nil
		})
		return at
	}
	cut := func(err error) {
		if s.ok(err); s.lab.Ping(t.Context(), address) == nil {
			t.Fatal("the guest answers without its uplink")
		}
	}
	answers()
	cut(first.CutUplink())
	second := answers(first)

	s.ok(first.HealUplink(t.Context()))
	s.guestNetworks(first, 1, "up", "hears the probes")
	cut(second.BlockUplink(t.Context()))
	answers(first, second)
	s.guestNetworks(second, 1, "down", "does not hear the probes")
	s.says(first, "Haven migrated web from "+second.Name, "audit")
	s.alone(1, g)
	s.noPowerCommands()
}

// TestFailoverAvoidsLostUplink: with default settings, a lost uplink is reported, and a VM restarts
// on the other host although it prefers that one.
func TestFailoverAvoidsLostUplink(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.ok(s.lab.ConnectGuests(t.Context()))
	victim, bad := s.master(), s.slave()
	good := s.but(victim, bad)[0]
	const nic = "<interface type='bridge'><source bridge='" + lab.GuestBridge + "'/><model type='virtio'/><rom enabled='no'/></interface>"
	web, db := s.guest(victim, lab.GuestConfig{Name: "web", Devices: nic}), s.guest(bad, lab.GuestConfig{Name: "db", Devices: nic})
	s.protected(victim, web)
	s.protected(bad, db)
	s.says(good, "web", "vm", "set", "web", "preferred_hosts="+bad.Name)
	s.guestNetworks(bad, 1, "up", "has a carrier")

	s.ok(bad.CutUplink())
	s.vm(time.Minute, db, "to be cut off", func(v client.VM) bool { return v.NetworkProblem != "" })
	if out, _ := s.haven(good, "status"); !strings.Contains(strings.Join(strings.Fields(out), " "), "which cuts off db") {
		t.Errorf("the status does not name the VM: %s", out)
	}
	before := s.nonce(web)
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, web, before)
	s.vm(time.Minute, web, "on "+good.Name, func(v client.VM) bool { return string(v.Owner) == good.Name }, victim)
	s.alone(1, db)
}

// TestProbeOfVLANAndGateway probes a macvtap's parent, and a VLAN of a libvirt network. With one
// other host left, only the gateway shows which of the two is cut off, and it is not in that VLAN.
func TestProbeOfVLANAndGateway(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{more: "response: {network_lost: {probe: true, gateways: [" + lab.GuestGateway + "]}}\n"})
	s.ok(s.lab.ConnectGuests(t.Context()))
	hosts := s.lab.Hosts()
	for _, h := range hosts {
		s.shellOn(h, `echo "<network><name>lan</name><forward mode='bridge'/><bridge name='`+lab.GuestBridge+`'/>
			<virtualport type='openvswitch'/><vlan><tag id='20'/></vlan></network>" >/run/lan.xml && virsh net-define /run/lan.xml`)
	}
	s.protected(hosts[0], s.guests(hosts[0], "web")...)
	// Only the definition gets them: libvirt 9 cannot tag a port of a Linux bridge.
	s.virsh(hosts[0], "attach-interface", "web", "network", "lan", "--config")
	s.virsh(hosts[0], "attach-interface", "web", "direct", "up0", "--config")
	for _, h := range hosts {
		s.guestNetworks(h, 2, "up", "hears the probes")
	}
	s.shellOn(hosts[2], "ip link set up0 down")
	s.guestNetworks(hosts[2], 2, "down", "administratively down")
	s.ok(hosts[0].BlockUplink(t.Context()))
	ask(s, time.Minute, "/v1/hosts/"+hosts[0].Name, "the gateway to decide", func(v client.Host) bool {
		n := v.GuestNetworks
		return len(n) == 2 && strings.Contains(n[0].Detail, "does not reach the gateway") && n[1].State == "unknown"
	})
}
