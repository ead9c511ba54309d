package summary

import (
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
	failoverWorks := ready && st.Armed && len(st.Holds) == 0
	allUp := st.VMsUp >= st.VMs && st.HostsUp >= st.Hosts
	return !st.Stale && allUp && failoverWorks
}

// Headline returns the first line of a status that has its summaries: the worst problem, and how
// many VMs are down.
func (f Facts) Headline(st client.Status) string {
	live := slices.DeleteFunc(slices.Clone(st.Summaries), func(s client.Summary) bool {
		worksNow := s.Of == "host" && s.Severity != client.SeverityCritical && f.host(s.Host).Verdict == haven.VerdictHealthy
		isOver := worksNow || s.Severity == client.SeverityOK
		hasOwnSentence := s.Subject.Topic == client.TopicHardware || s.Of == "vm" || s.Of == "readiness"
		return isOver || hasOwnSentence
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
	case len(live) > 0 && slices.ContainsFunc(f.Unmounted, f.pausesFailover):
		return live[0].Title + "; failover is paused."
	case len(st.Holds) > 0 && st.Holds[0].Reason == haven.HoldStorageOutage && f.storageMayResume():
		return "Failover is paused until the shared storage answers again."
	case len(st.Holds) > 0:
		return fmt.Sprintf("Failover is paused: %s.", plain.HoldTitle(st.Holds[0].Reason))
	case len(live) > 0 && live[0].Of == OfPlanned:
		if p, found := AbsenceIn(st).Unexplained(st.Readiness); found {
			return problemSentence(p) + " " + live[0].Title + "."
		}
		return live[0].Title + "; " + allRun(st) + "."
	case st.HostsUp < st.Hosts && len(live) > 0:
		if h := f.host(live[0].Host); h.Verdict == haven.VerdictStorageLost && h.VMs > 0 && f.mismatchedStore(h.Host) == "" {
			return fmt.Sprintf("%s; %s there may hang.", live[0].Title, plain.Count(h.VMs, "VM"))
		}
		return live[0].Title + "; " + allRun(st) + "."
	case st.HostsUp < st.Hosts:
		return fmt.Sprintf("%d of %s %s healthy; %s.", st.HostsUp, plain.Count(st.Hosts, "host"), plain.SingularOrPlural(st.HostsUp, "is", "are"), allRun(st))
	case !Healthy(st):
		return st.Readiness.Summary
	}
	hosts := plain.SingularOrPlural(st.Hosts, "The only host is healthy", fmt.Sprintf("All %d hosts are healthy", st.Hosts))
	if st.VMs == 0 {
		return hosts + ". No VMs are protected yet."
	}
	return hosts + " and " + allRun(st) + "."
}

func allRun(st client.Status) string {
	if st.VMs == 0 {
		return "no protected VM is affected"
	}
	return plain.SingularOrPlural(st.VMs, "the protected VM runs", fmt.Sprintf("all %d protected VMs run", st.VMs))
}

// namedCauses is how many causes a headline names. The VMs of any others are only counted.
const namedCauses = 2

// outageHeadline has a sentence for each cause of VMs that do not run, and then what stops their recovery.
func (f Facts) outageHeadline(st client.Status, live []client.Summary) string {
	var rest []ProtectedVM
	for _, host := range slices.Sorted(maps.Keys(f.protected())) {
		rest = append(rest, f.protected()[host]...)
	}
	rest = slices.DeleteFunc(rest, func(vm ProtectedVM) bool { return vm.Condition == Running })
	var sentences, named []string
	for _, s := range live {
		explained := func(vm ProtectedVM) bool { return f.explainsVM(s, vm) }
		if s.Subject.Topic == client.TopicMount { // It is named as the reason why the VMs do not start.
			continue
		}
		if len(named) == namedCauses || !slices.ContainsFunc(rest, explained) {
			continue
		}
		count, worst := countVMs(slices.DeleteFunc(slices.Clone(rest), func(vm ProtectedVM) bool { return !explained(vm) }))
		if worst.Hold != "" && s.Of != OfPlanned && !followsFromHost(worst.Hold) {
			count += ": " + f.whyNotRunning(worst)
		}
		sentences, named = append(sentences, s.Title+"; "+count+"."), append(named, s.Title)
		rest = slices.DeleteFunc(rest, explained)
	}
	if count, worst := countVMs(rest); len(named) > 0 && len(rest) > 0 {
		sentences = append(sentences, "Besides, "+count+": "+f.whyNotRunning(worst)+".")
	} else if len(rest) > 0 {
		sentences = append(sentences, count+": "+f.whyNotRunning(worst)+".")
	}
	if len(live) > 0 && live[0].Severity == client.SeverityCritical && !strings.Contains(strings.Join(sentences, " "), live[0].Title) {
		sentences = append(sentences, live[0].Title+".")
	}
	if !st.Armed {
		sentences = append(sentences, fmt.Sprintf("Recovery is disarmed by %s.", st.DisarmedBy))
	}
	return strings.Join(sentences, " ")
}

// whyNotRunning returns a clause about a VM's own trouble.
func (f Facts) whyNotRunning(vm ProtectedVM) string {
	switch u, unmounted := f.mountThatKeepsDown(vm.Name); {
	case unmounted:
		return u.title()
	case f.keepsCrashing(vm.Name) && (vm.Hold == "" || vm.Hold == haven.HoldNeedsOperator):
		return vm.Name + " keeps crashing"
	case vm.Hold != "":
		return strings.Replace(plain.VMHoldTitle(vm.Hold), "the VM", vm.Name, 1)
	case vm.Condition == Starting:
		return vm.Name
	case !f.host(vm.Host).Connected:
		return fmt.Sprintf("%s does not report", vm.Host)
	case vm.Condition == Unknown:
		return fmt.Sprintf("libvirt on %s does not know whether %s runs", vm.Host, vm.Name)
	case vm.Condition == Paused:
		return fmt.Sprintf("libvirt on %s reports %s as paused", vm.Host, vm.Name)
	}
	return fmt.Sprintf("%s stopped on %s", vm.Name, vm.Host)
}

// followsFromHost reports whether a VM's hold says no more than the rest of the headline.
func followsFromHost(reason string) bool {
	return reason == haven.HoldHostShutDown || reason == haven.HoldMaybeElsewhere || reason == haven.HoldDisarmed
}

// countVMs returns a clause such as "3 VMs are down and 1 is starting", and the VM that shows the cause best.
func countVMs(vms []ProtectedVM) (clause string, worst ProtectedVM) {
	var counts [conditionCount]int
	worst.Condition = Running
	for _, vm := range vms {
		counts[vm.Condition]++
		if vm.Condition < worst.Condition || (vm.Condition == worst.Condition && worst.Hold == "" && vm.Hold != "") {
			worst = vm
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
		parts = append(parts, subject+plain.SingularOrPlural(n, " is ", " are ")+state)
	}
	return plain.List(parts), worst
}

// explainsVM reports whether a summary is about the reason why a VM does not run.
func (f Facts) explainsVM(s client.Summary, vm ProtectedVM) bool {
	switch {
	case vm.Condition == Running, s.Subject.Topic == client.TopicHardware:
		return false
	case f.isSiteWide(s):
		return true
	case s.Host != vm.Host:
		return false
	case s.Of == OfPlanned:
		return vm.Condition != Paused && (vm.Hold == "" || vm.Hold == haven.HoldMaintenance || vm.Hold == haven.HoldDisarmed)
	}
	return s.Of != "host" || f.host(s.Host).Verdict != haven.VerdictHealthy
}

// isSiteWide reports whether a summary is about a shutdown or an open outage of the whole cluster.
func (f Facts) isSiteWide(s client.Summary) bool {
	return (s.Of == OfPlanned && s.Host == "") || (s.Incident != "" && slices.Contains(f.Outages, s.Incident))
}

// explainsOutage reports whether a summary is about the reason why some VM does not run.
func (f Facts) explainsOutage(s client.Summary) bool {
	return f.isSiteWide(s) || slices.ContainsFunc(f.protected()[s.Host], func(vm ProtectedVM) bool { return f.explainsVM(s, vm) })
}
