package summary

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Healthy reports whether all hosts and VMs are up, and a failover would work.
func Healthy(st client.Status) bool {
	ready := st.Readiness == nil || st.Readiness.State == client.ReadinessReady
	return ready && !st.Stale && st.Armed && len(st.Holds) == 0 && st.VMsUp >= st.VMs && st.HostsUp >= st.Hosts
}

// Headline returns the first line of a status that has its summaries: the worst problem, and how
// many VMs are down.
func (f Facts) Headline(st client.Status) string {
	live := slices.DeleteFunc(slices.Clone(st.Summaries), func(s client.Summary) bool {
		worksNow := s.Of == "host" && s.Severity != client.SeverityCritical && f.host(s.Host).Verdict == haven.VerdictHealthy
		return worksNow || s.Severity == client.SeverityOK || s.Of == "vm" || s.Of == "readiness"
	})
	switch {
	case st.Stale:
		return f.headlineWithoutMaster(st)
	case st.VMsUp < st.VMs:
		return f.outageHeadline(st, live)
	case f.Work.Shutdown != nil:
		return f.ofShutdown().Title + "."
	case !st.Armed && len(live) > 0 && live[0].Severity == client.SeverityCritical:
		return fmt.Sprintf("%s. Recovery is disarmed by %s.", live[0].Title, st.DisarmedBy)
	case !st.Armed && st.DisarmPending != "":
		return fmt.Sprintf("Recovery is disarmed by %s; pending: %s.", st.DisarmedBy, st.DisarmPending)
	case !st.Armed:
		return fmt.Sprintf("Recovery is disarmed by %s: nothing will be fenced or started.", st.DisarmedBy)
	case len(st.Holds) > 0:
		return fmt.Sprintf("Failover is paused: %s.", plain.HoldTitle(st.Holds[0].Reason))
	case len(live) > 0 && live[0].Of == OfPlanned:
		if p, found := unplannedProblem(st.Readiness); found {
			return fmt.Sprintf("Failover is at risk: %s. %s.", p.Text(), live[0].Title)
		}
		return live[0].Title + "; " + allRun(st) + "."
	case st.HostsUp < st.Hosts && len(live) > 0:
		if h := f.host(live[0].Host); h.Verdict == haven.VerdictStorageLost && h.VMs > 0 {
			return fmt.Sprintf("%s; %s there may hang.", live[0].Title, plain.Count(h.VMs, "VM"))
		}
		return live[0].Title + "; " + allRun(st) + "."
	case st.HostsUp < st.Hosts:
		return fmt.Sprintf("%d of %s %s healthy; %s.", st.HostsUp, plain.Count(st.Hosts, "host"), plain.Pick(st.HostsUp, "is", "are"), allRun(st))
	case !Healthy(st):
		return st.Readiness.Summary
	}
	hosts := plain.Pick(st.Hosts, "The only host is healthy", fmt.Sprintf("All %d hosts are healthy", st.Hosts))
	if st.VMs == 0 {
		return hosts + ". No VMs are protected yet."
	}
	return hosts + " and " + allRun(st) + "."
}

func allRun(st client.Status) string {
	if st.VMs == 0 {
		return "no protected VM is affected"
	}
	return plain.Pick(st.VMs, "the protected VM runs", fmt.Sprintf("all %d protected VMs run", st.VMs))
}

// outageHeadline names the cause, and counts the VMs that do not run.
func (f Facts) outageHeadline(st client.Status, live []client.Summary) string {
	count, worst := f.notRunning()
	hold := strings.Replace(plain.HoldTitle(worst.Hold), "the VM", worst.Name, 1)
	i := slices.IndexFunc(live, f.explainsOutage)
	switch {
	case i >= 0 && (worst.Hold == "" || live[i].Of == OfPlanned || followsFromHost(worst.Hold)):
		count = live[i].Title + "; " + count
	case i >= 0:
		count = live[i].Title + "; " + count + ": " + hold
	case worst.Hold != "":
		count += ": " + hold
	case len(st.Holds) > 0:
		return count + ": " + plain.HoldTitle(st.Holds[0].Reason) + "."
	case worst.Condition == Unknown:
		count += fmt.Sprintf(": %s does not list its VMs", worst.Host)
	case worst.Condition == Paused:
		count += fmt.Sprintf(": libvirt on %s reports %s as paused", worst.Host, worst.Name)
	default:
		count += fmt.Sprintf(": %s stopped on %s", worst.Name, worst.Host)
	}
	if len(live) > 0 && i != 0 && live[0].Severity == client.SeverityCritical {
		return count + ". " + live[0].Title + "."
	}
	return count + "."
}

// followsFromHost reports whether a VM's hold says no more than the summary of its host.
func followsFromHost(reason string) bool {
	return reason == haven.HoldHostShutDown || reason == haven.HoldMaybeElsewhere
}

// notRunning returns a clause such as "3 VMs are down and 1 is starting", and the VM that shows the cause best.
func (f Facts) notRunning() (clause string, worst ProtectedVM) {
	var counts [conditions]int
	worst.Condition = Running
	all := f.protected()
	for _, host := range slices.Sorted(maps.Keys(all)) {
		for _, vm := range all[host] {
			counts[vm.Condition]++
			if vm.Condition < worst.Condition || vm.Condition == worst.Condition && worst.Hold == "" && vm.Hold != "" {
				worst = vm
			}
		}
	}
	var parts []string
	for c, state := range [Running]string{"down", "presumed down", "starting", "paused", "in an unknown state"} {
		n := counts[c]
		if n == 0 {
			continue
		}
		subject := fmt.Sprint(n)
		if len(parts) == 0 {
			subject = plain.Count(n, "VM")
		}
		parts = append(parts, subject+plain.Pick(n, " is ", " are ")+state)
	}
	return cmp.Or(plain.List(parts), "no VM is down"), worst
}

// explainsOutage reports whether a summary is about the reason why some VM does not run.
func (f Facts) explainsOutage(s client.Summary) bool {
	if s.Host == "" { // a shutdown or an outage of the whole cluster
		return s.Of == OfPlanned || s.Of == "incident"
	}
	if s.Of == "host" && f.host(s.Host).Verdict == haven.VerdictHealthy {
		return false
	}
	return slices.ContainsFunc(f.protected()[s.Host], func(vm ProtectedVM) bool { return vm.Condition != Running })
}
