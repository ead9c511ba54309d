package world_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const (
	web haven.VMID = "00000000-0000-4000-8000-000000000001"
	app haven.VMID = "00000000-0000-4000-8000-000000000002"
)

// site has two machines. The first runs web, and has an observer that watches it.
type site struct {
	*world.World
	t             *testing.T
	first, second *world.Machine
	observer      *world.GuestObserver
}

func onSite(t *testing.T, g world.Guest, test func(*site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{World: world.New(nil), t: t}
		s.first = s.Add("kvm-1", 4096)
		s.second = s.Add("kvm-2", 4096)
		s.first.PowerOn()
		s.second.PowerOn()
		s.SetGuest(web, g)
		s.start(s.first, web)
		s.observer = s.first.GuestObserver()
		if s.sampleAfter(0).Interfaces[0].Watched {
			t.Error("the first sample has watched the past")
		}
		test(s)
	})
}

func (s *site) start(m *world.Machine, id haven.VMID) {
	if _, err := m.UserStart(world.WithInterface(world.XML(id, string(id), 512), id, "br0", "")); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) sampleAfter(d time.Duration) gueststatus.Sample {
	time.Sleep(d)
	var local []string
	for _, id := range s.first.Present() {
		local = append(local, world.MAC(id))
	}
	return s.observer.Sample(s.t.Context(), []haven.VMID{web}, local)[web]
}

func (s *site) trafficIn(d time.Duration) gueststatus.Traffic {
	return s.sampleAfter(d).Interfaces[0].Traffic
}

func familiesOf(peers []gueststatus.Peer) (all []gueststatus.Family) {
	for _, p := range peers {
		all = append(all, p.Family)
	}
	return all
}

func TestGuestBootsBeforeItsClientsReturn(t *testing.T) {
	g := world.Guest{Firmware: 20 * time.Second, Services: 30 * time.Second, Clients: []world.Client{{}}}
	onSite(t, g, func(s *site) {
		if got := s.trafficIn(19 * time.Second); got.Sent || len(got.ReceivedFrom) > 0 {
			s.t.Errorf("in the firmware: %+v", got)
		}
		if got := s.trafficIn(30 * time.Second); !got.SentARP || len(got.ReceivedFrom) > 0 {
			s.t.Errorf("before the services: %+v", got)
		}
		if got := s.trafficIn(5 * time.Second); len(got.ReceivedFrom) != 1 || !slices.Equal(got.SentTo, got.ReceivedFrom) {
			s.t.Errorf("after the boot: %+v", got)
		}
	})
}

func TestBridgeFaults(t *testing.T) {
	for fault, want := range map[world.BridgeFault]struct {
		arrives    []gueststatus.Family
		answersARP bool
	}{
		"":              {arrives: []gueststatus.Family{gueststatus.IPv4, gueststatus.IPv6}},
		world.DropsIP:   {answersARP: true},
		world.DropsIPv4: {arrives: []gueststatus.Family{gueststatus.IPv6}, answersARP: true},
		world.LacksVLAN: {},
	} {
		onSite(t, world.Guest{Clients: []world.Client{{}, {IPv6: true}}}, func(s *site) {
			s.sampleAfter(time.Minute)
			s.first.BreakBridge(fault)
			got := s.trafficIn(time.Minute)
			if !slices.Equal(familiesOf(got.ReceivedFrom), want.arrives) || got.SentARP != want.answersARP {
				s.t.Errorf("a bridge that %q: %+v", fault, got)
			}
			if answered := s.Ping(web, gueststatus.IPv4); answered != (fault == "") {
				s.t.Errorf("a bridge that %q: the ping is answered: %t", fault, answered)
			}
		})
	}
}

func TestClientVMCountsOnlyFromAnotherHost(t *testing.T) {
	onSite(t, world.Guest{Clients: []world.Client{{VM: app}}}, func(s *site) {
		s.start(s.first, app)
		if got := s.trafficIn(time.Minute); len(got.ReceivedFrom) > 0 {
			s.t.Errorf("on one host: %+v", got)
		}
		if err := s.Migrate(app, s.first, s.second, time.Second, 0); err != nil {
			s.t.Fatal(err)
		}
		if got := s.trafficIn(5 * time.Second); len(got.ReceivedFrom) != 1 || got.ReceivedFrom[0].MAC != world.MAC(app) {
			s.t.Errorf("on two hosts: %+v", got)
		}
		s.second.PowerOff()
		if got := s.trafficIn(5 * time.Second); got.Sent || len(got.ReceivedFrom) > 0 {
			s.t.Errorf("without the client: %+v", got)
		}
	})
}

func TestDetachedTapStaysOnItsHost(t *testing.T) {
	onSite(t, world.Guest{}, func(s *site) {
		s.first.DetachTaps(true)
		if got := s.sampleAfter(time.Minute).Interfaces[0]; got.Attached != haven.No || got.Fix == "" {
			s.t.Errorf("interface: %+v", got)
		}
		if err := s.Migrate(web, s.first, s.second, time.Second, 0); err != nil {
			s.t.Fatal(err)
		}
		if !s.Ping(web, gueststatus.IPv4) {
			s.t.Error("the guest does not answer on its new host")
		}
	})
}

func TestResetsAndHangs(t *testing.T) {
	onSite(t, world.Guest{ResetsAfter: 4 * time.Second}, func(s *site) {
		if got := s.sampleAfter(20 * time.Second); got.Resets != 5 || got.QEMUAnswers != haven.Yes {
			s.t.Errorf("in the loop: %+v", got)
		}
		s.first.HangQEMU(web, true)
		if got := s.sampleAfter(10 * time.Second); got.Resets != 0 || got.QEMUAnswers != haven.No {
			s.t.Errorf("while QEMU hangs: %+v", got)
		}
	})
}
