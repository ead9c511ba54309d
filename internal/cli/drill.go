package cli

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

func (a *app) drill() *cobra.Command {
	cmd := &cobra.Command{
		Use: "drill --fail HOST", Short: "Simulate the failure of a host without touching it", Args: cobra.NoArgs,
		Long: `Simulate the failure of a host. The drill sends real, read-only queries to the
other hosts, the stores and the fence devices, and times them. It then shows
the plan for the failure step by step, once for a power loss and once for a
hang. If the host is the master, this includes the election of a new one.

Nothing is powered off or started. The audit log records the drill and its
result.`,
		Example: "  haven drill --fail kvm-03\n  haven drill --fail kvm-03 -o json",
	}
	to := a.addTargetFlags(cmd)
	fail := cmd.Flags().String("fail", "", "the `host` whose failure to simulate")
	must(cmd.RegisterFlagCompletionFunc("fail", a.completeHosts(to)))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *fail == "" {
			return usagef("--fail HOST is missing")
		}
		if _, err := haven.ParseHostID(*fail); err != nil {
			return usageError{err}
		}
		return printDocument(a, cmd, to, "/v1/drill?fail="+url.QueryEscape(*fail), a.showDrill)
	}
	return cmd
}

func (a *app) showDrill(d client.Drill) {
	a.printWrapped("", fmt.Sprintf("Drill for %s, run by %s. Nothing was changed.", d.Host, d.By))
	if d.Election > 0 {
		a.printWrapped("", fmt.Sprintf("%s is the master. Electing a new one takes %s, while detection goes on.", d.Host, summary.FormatEstimate(d.Election)))
	}
	a.printf("\n")
	t := newTable("CHECK", "TARGET", "TOOK", "RESULT")
	for _, p := range d.Asked {
		answer, note := p.Answer, ""
		if !p.OK {
			answer, note = "FAILED", p.Answer
		}
		t.row([]string{p.What, p.Of, precise(p.Took.Duration()), answer}, note)
	}
	a.printTable(t)
	if len(d.Locks) > 0 {
		a.printf("\n")
		a.showLocks(d.Locks)
	}
	for _, w := range d.Walks {
		a.printf("\n")
		a.showDrillScenario(d, w)
	}
}

func (a *app) showDrillScenario(d client.Drill, w client.DrillWalk) {
	a.printWrapped("", w.Summary)
	if d.Election > 0 && len(w.Held) == 0 {
		adds := "no time"
		if w.ElectionAdds > 0 {
			adds = formatEstimate(w.ElectionAdds)
		}
		a.printWrapped("", fmt.Sprintf("The election adds %s to this.", adds))
	}
	if i := slices.IndexFunc(w.Steps, func(s client.DrillStep) bool { return s.What == w.Slowest }); i >= 0 && len(w.Held) == 0 {
		step := w.Steps[i].Text
		if closesIncident(w.Steps[i]) && len(w.VMs) > 0 { // An incident is closed when its last VM runs.
			step = "Starting the VMs"
		}
		a.printField("Slowest", fmt.Sprintf("%s (%s)", step, formatEstimate(w.Steps[i].Took)))
	}
	for _, held := range w.HeldText {
		a.printField("Blocked", held)
	}
	if w.Fix != "" {
		a.printField("Fix", w.Fix)
	}
	a.printf("\n")
	end := len(w.Steps)
	if end > 0 && closesIncident(w.Steps[end-1]) {
		end--
	}
	a.showDrillSteps(w.Steps[:end])
	for _, vm := range w.VMs {
		a.showDrillVM(vm)
	}
	a.showDrillSteps(w.Steps[end:])
}

func closesIncident(s client.DrillStep) bool {
	return strings.HasPrefix(s.What, "incident closed")
}

func (a *app) showDrillSteps(steps []client.DrillStep) {
	for _, s := range steps {
		a.printHanging(fmt.Sprintf("  %7.1fs  ", s.After.Duration().Seconds()), s.Text)
	}
}

func (a *app) showDrillVM(vm client.DrillVM) {
	const untimed = "        -   "
	switch {
	case vm.To != "":
		a.printHanging(fmt.Sprintf("  %7.1fs  ", vm.Runs.Duration().Seconds()), fmt.Sprintf("%s runs on %s", vm.Name, vm.To))
	case vm.RecoveredBy != "":
		a.printHanging(untimed, fmt.Sprintf("%s is recovered by %s", vm.Name, vm.RecoveredBy.Title()))
	case vm.Uncertain:
		a.printHanging(untimed, fmt.Sprintf("%s may stay down: %s", vm.Name, vm.Text))
	default:
		a.printHanging(untimed, strings.TrimSpace(fmt.Sprintf("%s stays down. %s", vm.Name, vm.Text)))
	}
	for _, note := range append([]string{vm.Why}, vm.Notes...) {
		if note != "" && !strings.Contains(vm.Hold, note) {
			a.printWrapped("              ", note)
		}
	}
}
