package summary

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// CrashClause describes a VM's crashes, as a clause that follows its name.
func (f Facts) CrashClause(c client.Crashes) string {
	if c.Count == 1 {
		return fmt.Sprintf("crashed on %s%s", c.Host, f.ago(c.Last))
	}
	times := fmt.Sprintf("%d times", c.Count)
	if c.More {
		times = "at least " + times
	}
	return fmt.Sprintf("crashed %s in %s, last on %s%s", times, plain.Duration(max(c.Last.Sub(c.First), time.Second)), c.Host, f.ago(c.Last))
}

// runsAfterCrashes reports whether a VM crashed recently and now looks healthy.
func runsAfterCrashes(v client.VM) bool {
	return v.Crashes != nil && v.State == haven.VMRunning && v.Hold.Reason == ""
}

func (f Facts) ofCrashes(v client.VM) client.Summary {
	s := client.Summary{
		Of: "vm", Host: v.Owner, Title: v.Name + " crashed repeatedly", Subject: client.TopicVMStops.Of(string(v.VM)),
		Happened: v.Name + " " + f.CrashClause(*v.Crashes) + ".", Affected: fmt.Sprintf("%s is running again on %s.", v.Name, v.Owner),
	}
	return advise(client.SeverityWarning, "Look for the cause in the kernel log of %s, and there in QEMU's log:", v.Crashes.Host).
		withCommand("tail -n 50 %s", qemuLog(v.Name)).applyTo(s)
}

// OfRestart summarises an outage of one VM, whose host did not fail, once it is over. how is a predicate that says how the VM stopped.
func (f Facts) OfRestart(v client.IncidentVM, host haven.HostID, how string) client.Summary {
	in := client.Incident{Step: haven.StepClosed, VMs: []client.IncidentVM{v}}
	return advise(client.SeverityOK, "Nothing. For details, run:").withCommand("haven explain %s", plain.ShellQuote(v.Name)).applyTo(client.Summary{
		Of: "vm", Host: host, Subject: client.TopicVMStops.Of(string(v.VM)), Title: v.Name + " was down, and runs again",
		Happened: fmt.Sprintf("%s on %s %s.", v.Name, host, how), Affected: fmt.Sprintf("It was %s.", VMState(in, v)),
	})
}

// OfLeftSaved summarises a VM whose LeftSaved is set.
func (f Facts) OfLeftSaved(v client.VM) client.Summary {
	s := client.Summary{
		Of: "vm", Host: v.Owner, Incident: v.Incident, Title: v.Name + " was left saved and is not running", Subject: client.TopicHeldVMs.Of(string(v.VM)),
		Happened: fmt.Sprintf("%s was saved, as for a cold backup, when %s went down%s.", v.Name, v.Owner, f.ago(v.LeftSaved.Since)),
		Affected: v.Name + " stays off: Haven does not start a saved VM, because a backup may still be reading its disks.",
	}
	a := advise(client.SeverityWarning, "Check that no backup is running. To boot it on another host, without its saved memory, run:").
		withCommand("haven vm start %s", plain.ShellQuote(v.Name))
	if v.LeftSaved.HostBack {
		a = advise(client.SeverityWarning, "Check that no backup is running. To start it, run on %s:", v.Owner).withCommand("virsh start %s", plain.ShellQuote(v.Name))
	}
	return a.applyTo(s)
}

func ofStorageProblem(v client.VM) client.Summary {
	return advise(client.SeverityCritical, "On %s, %s.", v.Owner, v.StorageFix).applyTo(client.Summary{
		Of: "vm", Host: v.Owner, Title: v.Name + " cannot use its disks", Happened: fmt.Sprintf("On %s, %s.", v.Owner, v.StorageProblem),
		Affected: v.Name + " may hang or see I/O errors. Haven does not stop it because of this.", Subject: client.TopicVMDisks.Of(string(v.VM)),
	})
}

// ofTrouble summarises a VM that does not work, was left saved, or runs after more than one crash.
func (f Facts) ofTrouble(v client.VM) (client.Summary, bool) {
	guest, guestFails := f.ofGuest(v)
	switch {
	case f.Stale:
	case v.StorageProblem != "":
		return ofStorageProblem(v), true
	case v.NetworkProblem != "":
		return ofNetworkProblem(v), true
	case guestFails:
		return guest, true
	case v.LeftSaved != nil:
		return f.OfLeftSaved(v), true
	case runsAfterCrashes(v) && v.Crashes.Count > 1:
		return f.ofCrashes(v), true
	}
	return client.Summary{}, false
}

// alsoAffected returns clauses about an incident's stopped VMs, and about those that crashed since.
func (f Facts) alsoAffected(in client.Incident) (parts []string) {
	names := map[bool][]string{}
	var asked []string
	for _, v := range in.Stopped {
		if v.StopRequested {
			asked = append(asked, v.Name)
			continue
		}
		names[v.Saved] = append(names[v.Saved], v.Name)
	}
	if len(asked) > 0 {
		parts = append(parts, vmClause(asked, len(asked), "was", "were")+" not restarted, because an operator had asked for a shutdown")
	}
	if saved := names[true]; len(saved) > 0 {
		parts = append(parts, vmClause(saved, len(saved), "was", "were")+" saved at the time, as for a cold backup, and not restarted")
	}
	if off := names[false]; len(off) > 0 {
		parts = append(parts, vmClause(off, len(off), "was", "were")+" shut off at the time, and not restarted")
	}
	for _, v := range in.VMs {
		if v.Crashes != nil && len(parts) < namedItems {
			parts = append(parts, v.Name+" then "+f.CrashClause(*v.Crashes))
		}
	}
	return parts
}
