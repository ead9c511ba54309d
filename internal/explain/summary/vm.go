package summary

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// OfVM summarises a VM. latest is the newest incident that affected it, if any.
func (f Facts) OfVM(v client.VM, latest *client.Incident) client.Summary {
	s := client.Summary{Of: "vm", Host: v.Owner}
	var a advice
	s.Title, s.Affected, a = f.vmState(v)
	s.Happened = fmt.Sprintf("Haven has no record of an incident that affected %s.", v.Name)
	if (v.State == haven.VMUnknown || v.Reason == client.ReasonHeartbeat) && v.Phase == "owned" {
		s.Happened = fmt.Sprintf("Haven has no current report from %s.", v.Owner)
	}
	if v.FirmwareWarning != "" && a.severity == client.SeverityOK {
		a = advise(client.SeverityWarning, "Its UEFI and TPM state was replaced. For details, run:").withCommand("haven vms %s", plain.ShellQuote(v.Name))
	}
	if v.Hold.Reason != "" {
		s.Happened = holdSentence(v.Hold.Reason, plain.Hold(v.Hold, f.Names))
		a = f.forVMHold(v.Hold, v.Owner, v.Name)
		if work, found := f.plannedWorkSummary(f.host(v.Owner)); found && v.Hold.Reason == haven.HoldMaintenance {
			s.Happened = work.Happened
		}
	}
	if latest != nil && (v.Hold.Reason == "" || latest.Step != haven.StepClosed) {
		about := f.OfIncident(*latest)
		s.Incident, s.Happened = latest.ID, about.Happened
		for _, w := range latest.VMs {
			switch k := fateOf(*latest, w); {
			case w.VM != v.VM:
			case k == fateRestarted:
				s.Happened += fmt.Sprintf(" %s was %s.", v.Name, VMState(*latest, w))
			case k == fateOnHost:
				t := f.currentVerdictText(latest.Host, currentVerdict(*latest, f.host(latest.Host)))
				state, _ := t.vmPredicates(f.conditionOf(v.Owner, v.Name))
				s.Affected = fmt.Sprintf("%s %s.", v.Name, state)
				a = adviceOf(about)
			}
		}
	}
	if t, ok := f.ofTrouble(v); ok && (a.severity == client.SeverityOK || faultComesFirst(v)) {
		s, a = t, adviceOf(t)
	} else if v.Crashes != nil {
		s.Happened += fmt.Sprintf(" %s %s.", v.Name, f.CrashClause(*v.Crashes))
	}
	if f.hasClusterHold(haven.HoldStorageOutage) && v.State.Present() {
		t := f.clusterHold(haven.HoldStorageOutage)
		s.Title = t.title
		s.Happened = fmt.Sprintf(t.happened, "")
		a = t.advice
		if u, found := f.unmountedStore(v.Owner); found { // A repair of the server is not enough.
			mount := f.ofMount(u)
			s.Title = mount.Title
			s.Happened = mount.Happened
			a = adviceOf(mount)
		}
		s.Affected = fmt.Sprintf("%s is still on %s, and may hang or pause if its disks are on that storage.", v.Name, v.Owner)
	}
	for _, r := range f.Actions {
		if slices.ContainsFunc(r.VMs, func(w client.NamedVM) bool { return w.VM == v.VM }) {
			a, s.Host = f.forAction(r), r.Host
		}
	}
	if a.severity == client.SeverityOK && v.Readiness != nil && v.Readiness.Hang == haven.No {
		a = advise(client.SeverityWarning, "It would not be restarted if %s hung now. For the cause and its fix, run:", v.Owner).withCommand("haven status --verbose")
	}
	if a.severity == client.SeverityOK {
		a = cmp.Or(forIdleVM(v), a)
	}
	if f.Stale {
		a = restoreMaster()
	}
	return a.applyTo(s)
}

// faultComesFirst reports whether a VM does not work, and neither an incident nor a hold says more about that.
func faultComesFirst(v client.VM) bool {
	fails := v.Guest.Fails() || v.StorageProblem != "" || v.NetworkProblem != ""
	heldForCrashes := v.Hold.Reason == haven.HoldCrashes || (v.Hold.Reason == haven.HoldNeedsOperator && v.Phase == "freed")
	return fails && v.Incident == "" && (v.Hold.Reason == "" || heldForCrashes)
}

// forIdleVM says how to get a paused or stopped VM running, if neither Haven nor a cloud manager will do that.
func forIdleVM(v client.VM) advice {
	info := haven.VMInfo{Name: v.Name, State: v.State, Reason: v.Reason}
	restarts := v.Protected && v.Desired != "stopped" && v.Priority != haven.PriorityOff
	staysOff := !v.State.Present() && !restarts
	if v.Manager != "" || v.Owner == "" {
		return advice{}
	}
	if v.State != haven.VMPaused && !staysOff {
		return advice{}
	}
	step := plain.StateAdvice(info, v.Owner)
	return advise(client.SeverityOK, "%s:", step.Text).withCommand("%s", step.Command)
}

// vmState describes what a VM is doing now.
func (f Facts) vmState(v client.VM) (title, state string, a advice) {
	a = advise(client.SeverityOK, "Nothing.")
	is := fmt.Sprintf("is %s on %s", v.State, v.Owner)
	switch {
	case v.Starting && v.Phase != "ordered":
		is, a = "is starting", waitFor("the start is in progress.")
	case v.Protected && v.Desired == "stopped":
		return v.Name + " is stopped", v.Name + " was stopped by its user, so Haven does not restart it.", a
	case v.Phase == "freed":
		is, a = "is down", f.forVMHold(haven.Hold{}, v.Owner, v.Name)
	case v.Phase == "ordered":
		is, a = "is starting on "+string(v.Owner), f.forVMHold(haven.Hold{}, v.Owner, v.Name)
	case v.Owner == "":
		is = "is on no host that reports"
	case v.State == haven.VMUnknown:
		is = "was last seen on " + string(v.Owner)
	case v.State == haven.VMShutOff:
		is = "is shut off on " + string(v.Owner)
	}
	if a.severity == client.SeverityOK && v.Owner != "" && (v.State == haven.VMUnknown || v.Reason == client.ReasonHeartbeat) {
		a = advise(client.SeverityWarning, "Its host does not report. To see why, run:").withCommand("haven explain %s", v.Owner)
	}
	title = v.Name + " " + is
	switch {
	case v.Protected && v.Priority == haven.PriorityOff:
		return title, title + ", and its priority is \"off\", so Haven does not restart it.", a
	case v.StopRequested:
		return title, title + ", and was asked to shut down, so Haven does not restart it.", a
	case v.RecoveredBy != "":
		return title, fmt.Sprintf("%s; if its host fails, Haven has %s recover it.", title, v.RecoveredBy.Title()), a
	case !v.Protected:
		return title, fmt.Sprintf("%s, and is not protected: %s.", title, v.Why), a
	case v.Phase == "freed" && v.Hold.Reason != "":
		return title, fmt.Sprintf("%s: %s.", title, plain.HoldTitle(v.Hold.Reason)), a
	case a.severity == client.SeverityOK && v.Failover == client.FailoverBlocked:
		return title, title + ", but no other host could start it.", advise(client.SeverityWarning, "To see what the other hosts lack, run:").withCommand("haven vms")
	}
	return title, title + ", and is protected.", a
}

// ofAction summarises something that waits for an operator outside an incident.
func (f Facts) ofAction(a client.ActionRequired) client.Summary {
	var names []string
	for _, v := range a.VMs {
		names = append(names, v.Name)
	}
	one, many := "needs an operator", "need an operator"
	if a.Down {
		one, many = "is down", "are down"
	}
	s := client.Summary{
		Of: "vm", Host: a.Host, Incident: a.Incident, Title: plain.Count(a.Count, "VM") + " " + plain.SingularOrPlural(a.Count, one, many),
		Happened: holdSentence(a.Reason, cmp.Or(a.Why, a.Summary)), Affected: vmClause(names, a.Count, one, many) + ".",
		Subject: client.TopicHeldVMs.Of(strings.Join([]string{a.Reason, string(a.Host), a.Command}, " ")), VMsDown: a.Down,
	}
	if a.Count == 1 && len(names) == 1 {
		s.Title = names[0] + " " + one
	}
	if a.Reason == haven.HoldHostShutDown {
		s.Of = "host"
		s.Title = fmt.Sprintf("%s was shut down", a.Host)
		s.Subject = client.TopicHost.Of(string(a.Host))
		if showsLife(f.host(a.Host)) && a.Step == holds.StepConfirmOff {
			s.Happened = fmt.Sprintf("%s announced a shutdown. It is up, but its agent does not report.", a.Host)
		}
	}
	return f.forAction(a).applyTo(s)
}

// ofHeldVMs summarises VMs that are held for one reason.
func (f Facts) ofHeldVMs(h client.Held) client.Summary {
	staysOffByPolicy := h.Hold.Reason == haven.HoldActionNone
	down := f.anyVM(func(vm ProtectedVM) bool { return vm.Hold == h.Hold.Reason && vm.Condition.isDown() })
	return f.forVMHold(h.Hold, h.Host, h.VMs[0]).applyTo(client.Summary{
		Subject: client.TopicHeldVMs.Of(h.Hold.Reason), VMsDown: down && !staysOffByPolicy,
		Of: "vm", Host: h.Host, Title: plain.Count(h.Count, "VM") + plain.SingularOrPlural(h.Count, " is waiting", " are waiting"),
		Happened: holdSentence(h.Hold.Reason, plain.Hold(h.Hold, f.Names)), Affected: vmClause(h.VMs, h.Count, "is affected.", "are affected."),
	})
}

// holdSentence returns the details of a hold as a sentence. Details stored by older versions may suggest "haven
// fence confirm" even for a running host, so such details are replaced by the hold's title.
func holdSentence(reason, details string) string {
	switch {
	case strings.Contains(details, "fence confirm"):
		details = plain.HoldTitle(reason)
	case strings.HasSuffix(details, "."): // It is a sentence already, and may begin with a name.
		return details
	}
	return plain.Sentence(details)
}
