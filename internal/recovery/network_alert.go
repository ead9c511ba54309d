package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// networkAlertAfter is how long a network must be down before people are notified, unless it is flapping.
const networkAlertAfter = 5 * time.Second

// NetworkFault is a network that is down on a host.
type NetworkFault struct {
	Network haven.GuestNetwork
	// VMs has the names of the VMs there that it cuts off, sorted.
	VMs []string
}

// NetworkFaults returns the networks that are down on each host that reports, sorted by name.
func NetworkFaults(s *ledger.State, in *Input, cfg *Config) map[haven.HostID][]NetworkFault {
	if !in.Networks.HasFaults {
		return nil
	}
	all := map[haven.HostID][]NetworkFault{}
	for n, network := range in.Networks.Networks {
		for _, host := range network.Faulty {
			if network.Hosts[host].Works == haven.No && in.Hosts[host].Connected {
				all[host] = append(all[host], NetworkFault{Network: n})
			}
		}
	}
	for _, vm := range s.VMs {
		if faults := all[vm.Owner]; len(faults) > 0 {
			for _, n := range LostNetworks(s, vm, in, cfg) {
				f := &faults[slices.IndexFunc(faults, func(f NetworkFault) bool { return f.Network == n })]
				f.VMs = append(f.VMs, vm.Name)
			}
		}
	}
	for _, faults := range all {
		slices.SortFunc(faults, func(a, b NetworkFault) int { return cmp.Compare(a.Network.String(), b.Network.String()) })
		for _, f := range faults {
			slices.SortFunc(f.VMs, natural.Compare)
		}
	}
	return all
}

// networkAlerter sends one notification for each lost network and each VM that is cut off. It does not repeat that
// until the network has been working steadily again, so a flapping link causes only one notification.
type networkAlerter struct {
	*stepContext
	open map[haven.HostID]*networkAlert
}

// networkAlert is what has been reported about one host.
type networkAlert struct {
	since    time.Time
	sent     int
	repaired bool // one of the networks has become steady
	// networks has the names of the VMs that each lost network has cut off.
	networks map[haven.GuestNetwork]map[string]bool
}

func (na *networkAlerter) step(s *ledger.State) {
	faults := NetworkFaults(s, &na.in, &na.cfg)
	maps.DeleteFunc(na.open, func(id haven.HostID, _ *networkAlert) bool { return s.Hosts[id] == nil })
	for _, host := range na.hostIDs {
		if len(faults[host]) > 0 {
			na.raise(host, faults[host])
		}
		if na.open[host] != nil {
			na.end(host, len(faults[host]) > 0)
		}
	}
}

func (na *networkAlerter) raise(host haven.HostID, faults []NetworkFault) {
	a := na.open[host]
	if a == nil {
		a = &networkAlert{since: na.now, networks: map[haven.GuestNetwork]map[string]bool{}}
	}
	var down []haven.GuestNetwork
	var vms []string
	changed := false
	for _, f := range faults {
		if st := na.in.Networks.Of(f.Network, host); st.Failures <= 2 && na.now.Sub(st.Since) < networkAlertAfter {
			continue
		}
		down, vms = append(down, f.Network), append(vms, f.VMs...)
		if a.networks[f.Network] == nil {
			a.networks[f.Network], changed = map[string]bool{}, true
		}
		for _, name := range f.VMs {
			changed = changed || !a.networks[f.Network][name]
			a.networks[f.Network][name] = true
		}
	}
	if !changed {
		return
	}
	a.sent++
	na.open[host] = a
	n := Notice{Kind: "host-network-lost", Alarm: true, Host: host, DedupKey: fmt.Sprint(a.since.Unix(), a.sent)}
	effect := "No protected VM there uses it."
	if slices.SortFunc(vms, natural.Compare); len(vms) > 0 {
		n.Kind, effect = "vm-network-lost", "This cuts off "+SomeNames(slices.Compact(vms))+"."
	}
	n.Text = fmt.Sprintf("On %s, %s. %s", host, NetworkProblems(na.in.Networks, down, host), effect)
	na.notice(n)
}

// end forgets the networks that are steady or no longer watched, and closes the alert once none is
// left. anyDown keeps it open for a failure that is too recent to be reported.
func (na *networkAlerter) end(host haven.HostID, anyDown bool) {
	a := na.open[host]
	for n := range a.networks {
		if network, watched := na.in.Networks.Networks[n]; !watched || network.Hosts[host].Steady {
			delete(a.networks, n)
			a.repaired = a.repaired || watched
		}
	}
	if anyDown || len(a.networks) > 0 {
		return
	}
	if delete(na.open, host); a.repaired {
		na.notice(Notice{Kind: "host-network-back", Host: host, DedupKey: fmt.Sprint(a.since.Unix()), Text: fmt.Sprintf("The guests' networks work again on %s.", host)})
	}
}
