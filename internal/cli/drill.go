package cli

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func (a *app) drill() *cobra.Command {
	cmd := &cobra.Command{
		Use: "drill --fail HOST", Short: "Simulate the failure of a host without touching it", Args: cobra.NoArgs,
		Long: `Simulate the failure of a host. The drill sends real, read-only queries to the
other hosts, the stores and the fence devices, and times them. It then runs
detection and recovery on a copy of the ledger, once for a power loss and once
for a hang.

Nothing is powered off, committed or started.`,
		Example: "  haven drill --fail kvm-03\n  haven drill --fail kvm-03 -o json",
	}
	to := a.target(cmd)
	fail := cmd.Flags().String("fail", "", "the `host` whose failure to simulate")
	must(cmd.RegisterFlagCompletionFunc("fail", a.completeHosts(to)))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *fail == "" {
			return usagef("--fail HOST is missing")
		}
		if _, err := haven.ParseHostID(*fail); err != nil {
			return usageError{err}
		}
		return view(a, cmd, to, "/v1/drill?fail="+url.QueryEscape(*fail), a.showDrill)
	}
	return cmd
}

func (a *app) showDrill(d client.Drill) {
	a.wrapped("", fmt.Sprintf("What the failure of %s needs, as %s finds it now:", d.Host, d.By))
	a.printf("\n")
	t := newTable("ASKED", "OF", "TOOK", "ANSWER")
	for _, p := range d.Asked {
		answer, note := p.Answer, ""
		if !p.OK {
			answer, note = "NO", p.Answer
		}
		t.row([]string{p.What, p.Of, precise(p.Took.Duration()), answer}, note)
	}
	a.show(t)
	if len(d.Locks) > 0 {
		a.printf("\n")
		a.showLocks(d.Locks)
	}
	for _, w := range d.Walks {
		a.printf("\n")
		a.showWalk(d, w)
	}
}

func (a *app) showWalk(d client.Drill, w client.DrillWalk) {
	cause := map[string]string{"power-lost": "loses its power", "hung": "hangs, with its power on"}[w.Cause]
	runs, managed := 0, 0
	for _, vm := range w.VMs {
		if vm.To != "" {
			runs++
		} else if vm.RecoveredBy != "" {
			managed++
		}
	}
	say := fmt.Sprintf("If %s %s: %d of %s run again", d.Host, orDash(cause), runs+managed, count(len(w.VMs), "VM"))
	if runs > 0 {
		say += fmt.Sprintf(", the last after about %s%s", roughly(w.Total), plusUnknownWait(d.Locks))
	}
	if managed > 0 {
		say += fmt.Sprintf("; the cloud manager recovers %d of them, in its own time", managed)
	}
	a.wrapped("", say+".")
	if w.Slowest != "" {
		a.wrapped("", "Most of that is the wait for: "+w.Slowest)
	}
	for _, h := range w.Held {
		a.wrapped("", "It would be HELD. "+h)
	}
	a.printf("\n")
	for _, s := range w.Steps {
		a.hanging(fmt.Sprintf("  %7.1fs  ", s.After.Duration().Seconds()), s.What)
	}
	for _, vm := range w.VMs {
		switch {
		case vm.To != "":
			a.hanging(fmt.Sprintf("  %7.1fs  ", vm.Runs.Duration().Seconds()), fmt.Sprintf("%s runs on %s", vm.Name, vm.To))
		case vm.RecoveredBy != "":
			a.hanging("        -   ", fmt.Sprintf("%s is recovered by %s", vm.Name, vm.RecoveredBy.Title()))
		default:
			a.hanging("        -   ", fmt.Sprintf("%s waits: %s", vm.Name, orDash(vm.Hold)))
		}
		for _, note := range append([]string{vm.Why}, vm.Notes...) {
			if note != "" && !strings.Contains(vm.Hold, note) {
				a.wrapped("              ", note)
			}
		}
	}
}
