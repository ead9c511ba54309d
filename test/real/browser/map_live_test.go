package browser

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// guests are the VMs of the cluster whose map is watched, with their memory in GiB.
var guests = []struct {
	name string
	gib  uint64
}{
	{"db-01", 16},
	{"db-02", 16},
	{"erp", 12},
	{"gitlab", 12},
	{"mail", 8},
	{"web-01", 4},
	{"web-02", 4},
	{"web-03", 4},
	{"cache-01", 6},
	{"cache-02", 6},
	{"dns-01", 1},
	{"dns-02", 1},
	{"ldap", 2},
	{"vpn", 2},
	{"wiki", 4},
	{"ci-01", 8},
	{"ci-02", 8},
	{"metrics", 6},
}

func guestID(i int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", i+1)) }

// TestMapThroughRecovery asks what a host's failure would do, cuts its power, and watches that happen.
func TestMapThroughRecovery(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startZones(t)
	var st client.Status
	s.until(t, "the cluster is ready", func() (ok bool, why string) {
		st, _ = s.status(t) // An error leaves it unhealthy.
		return st.Healthy && st.VMsUp == len(guests) && st.Readiness.State == client.ReadinessReady, st.Sentence
	})
	host := s.cluster.Hosts()[1]
	if host.ID == st.Master {
		host = s.cluster.Hosts()[2]
	}
	its := map[string]haven.VMID{}
	for i, vm := range guests {
		if slices.Contains(s.cluster.World.RunsOn(guestID(i)), host.ID) {
			its[vm.name] = guestID(i)
		}
	}
	p := s.open(t, s.site(t, "maria", pki.RoleAdmin).URL)
	p.until("the map has both zones and every VM", has(2, ".zone")+" && "+has(len(guests), `#map .host .vm[data-state="running"]`))
	p.picture("map healthy")
	p.click(card(st.Master) + " .host-name")
	p.until("the master's failure includes an election", says("#what-if", "A new master is elected"))
	p.click(card(host.ID) + " .host-name")
	p.until("each of its VMs has a place", says("#what-if", string(host.ID))+" && "+has(len(its), ".planned")+" && "+says("#what-if", "BMC"))
	p.accessible()
	p.picture("what if")
	p.click("#close-host")

	eval[chromedp.Void](p, recordFlights)
	host.PowerOff()
	p.until("the host goes dark", has(1, card(host.ID)+".dark"))
	p.until("its BMC is not green", has(0, card(host.ID)+` [data-path="bmc"] .good`))
	p.until("its VMs run again", has(len(its), `#map .vm.moved[data-state="running"]`)+" && "+has(0, card(host.ID)+" .vm"))
	for name, vm := range its {
		at := s.cluster.World.RunsOn(vm)
		if len(at) != 1 {
			t.Fatalf("%s runs on %v", name, at)
		}
		p.until(name+" is drawn where it really runs", says(card(at[0]), name+" from "+string(host.ID)))
		p.until("it flew there", fmt.Sprintf(`window.flown.includes(%q)`, name))
	}
	p.until("the host says so", says(card(host.ID), fmt.Sprintf("%d VMs moved to other hosts", len(its))))
	p.until("the panel tells what happened", says(".news .summary", "restarted")+" && "+says(".tiles", "Open incidents 0"))
	p.until("none of its paths is green", has(0, card(host.ID)+" .good"))
	p.size(1280, 730)
	p.until("all is still", `document.getAnimations().length === 0`)
	p.picture("map after failover")
	p.dark(true)
	p.until("all is still", `document.getAnimations().length === 0`)
	p.picture("map after failover dark")
	p.dark(false)

	p.view("#/hosts", "Hosts")
	p.until("the host comes first in the list", says("tbody tr", string(host.ID))+" && "+says("tbody tr", "Confirmed off"))
	p.picture("hosts after failover")
	p.click(`[data-sort="Host"]`)
	p.until("the list sorts", says("tbody tr", "kvm-01"))
	p.write("#filter", "rack-b")
	p.until("and filters", has(2, "tbody tr"))
}

// startZones starts five hosts in two zones, with the guests.
func (s *suite) startZones(t *testing.T) {
	t.Helper()
	var err error
	s.cluster, err = minicluster.New(minicluster.Options{
		Hosts: 5, Dir: t.TempDir(), StoreChild: []string{"/proc/self/exe", storeChild}, Net: [2]byte{92, byte(os.Getpid())}, MemoryMiB: 64 << 10,
		OnEvent: func(world.Event) {},
		Log:     func(haven.HostID) *slog.Logger { return slog.New(slog.DiscardHandler) },
		Config: func(yaml string) string {
			yaml = regexp.MustCompile(`(kvm-0[123]: \{)`).ReplaceAllString(yaml, "${1}zone: rack-a, ")
			yaml = regexp.MustCompile(`(kvm-0[45]: \{)`).ReplaceAllString(yaml, "${1}zone: rack-b, ")
			return strings.Replace(yaml, "detection: {", "detection: {profile: calm, ", 1) // A browser keeps the machine busy.
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.cluster.Close)
	if s.client, err = s.cluster.Client(); err != nil {
		t.Fatal(err)
	}
	for i, vm := range guests {
		if _, err := s.cluster.Hosts()[i%5].Machine.UserStart(world.XML(guestID(i), vm.name, vm.gib<<10)); err != nil {
			t.Fatal(err)
		}
	}
}
