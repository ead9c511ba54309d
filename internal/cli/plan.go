package cli

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) plan() *cobra.Command {
	cmd := &cobra.Command{
		Use: "plan --fail HOST[,HOST]", Short: "Show where VMs would restart if hosts failed now", Args: cobra.NoArgs,
		Long: `Show where each VM would restart if the named hosts failed now, which VMs would
find no host, and how long it would take. Nothing is changed. The times are
estimates from the detection settings, from earlier starts, and from how long
the storage keeps a dead host's locks.`,
		Example: "  haven plan --fail kvm-03\n  haven plan --fail kvm-03,kvm-04 --cause mains-lost",
	}
	to := a.addTargetFlags(cmd)
	fail := cmd.Flags().StringSlice("fail", nil, "comma-separated `hosts` whose failure to plan for")
	cause := cmd.Flags().String("cause", "", "`how` they fail: hung (default), power-lost or mains-lost")
	must(cmd.RegisterFlagCompletionFunc("fail", a.completeHosts(to)))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*fail) == 0 {
			return usagef("--fail HOST is missing")
		}
		query := url.Values{"fail": {strings.Join(*fail, ",")}}
		if *cause != "" {
			query.Set("cause", *cause)
		}
		return printDocument(a, cmd, to, "/v1/plan?"+query.Encode(), a.showPlan)
	}
	return cmd
}

func (a *app) showPlan(p client.FailurePlan) {
	a.printWrapped("", planSentence(p))
	if len(p.VMs) == 0 {
		return
	}
	a.printf("\n")
	took := "a guess; no start was measured yet"
	if p.Measured > 0 {
		took = "the median of " + plain.Count(p.Measured, "start")
	}
	switch {
	case p.Problem != nil:
		a.printField("Fix", p.Problem.Fix)
	case p.Proof != "":
		a.printField("Confirmed", fmt.Sprintf("about %s after the failure (proof: %s)", formatEstimate(p.Proved), p.Proof))
	}
	a.printField("One start", fmt.Sprintf("about %s (%s)", formatEstimate(p.Start), took))
	a.showLocks(p.Locks)
	a.printf("\n")
	head := []string{"VM", "PRIORITY", "MEMORY", "FROM", "TO", "RUNS AFTER"}
	if a.wide {
		head = append(head, "UUID")
	}
	t := newTable(head...)
	for _, vm := range p.VMs {
		runs := "-"
		if vm.Runs != nil && vm.Recovers != haven.No {
			runs = "~" + formatEstimate(*vm.Runs)
		}
		cells := []string{vm.Name, orDash(string(vm.Priority)), formatMemory(vm.MemoryMiB), string(vm.From), orDash(string(vm.To)), runs}
		if a.wide {
			cells = append(cells, string(vm.VM))
		}
		notes := append([]string{vm.Why}, vm.Notes...)
		switch {
		case vm.HeldWhy == "" || p.Problem != nil:
		case vm.Recovers == haven.Unknown:
			notes = append(notes, "Not certain: "+vm.HeldWhy)
		default:
			notes = append(notes, "Would wait: "+vm.HeldWhy)
		}
		t.row(cells, notes...)
	}
	a.printTable(t)
}

func planSentence(p client.FailurePlan) string {
	hosts := plain.Join(p.Hosts)
	if len(p.VMs) == 0 {
		return fmt.Sprintf("No protected VM runs on %s.", hosts)
	}
	if p.NoMajority != "" {
		return fmt.Sprintf("If %s failed now, NO VM would restart: %s. The plan below assumes a quorum.", hosts, p.NoMajority)
	}
	condition := summary.IfAllFail(p.Hosts, p.Cause)
	if p.Problem != nil {
		return fmt.Sprintf("%s, NO VM would restart: %s. The plan below assumes that this is fixed.", condition, p.Problem.Text())
	}
	if i := slices.IndexFunc(p.VMs, func(vm client.PlannedVM) bool { return vm.Recovers == haven.Unknown && vm.HeldWhy != "" }); i >= 0 {
		return fmt.Sprintf("%s, the outcome is not certain: %s.", condition, p.VMs[i].HeldWhy)
	}
	restart, held := 0, 0
	for _, vm := range p.VMs {
		if vm.To != "" && vm.Recovers == haven.No {
			held++
		} else if vm.To != "" {
			restart++
		}
	}
	say := fmt.Sprintf("%s, %d of %s would restart", condition, restart, plain.Count(len(p.VMs), "VM"))
	if restart > 0 {
		say += fmt.Sprintf(", the last about %s after the host is confirmed off%s", formatEstimate(p.All), plusUnknownWait(p.Locks))
	}
	say += "."
	if held > 0 {
		say += fmt.Sprintf(" %d would wait, for the reasons below.", held)
	}
	if p.Locked > 0 {
		say += fmt.Sprintf(" %d would stay down, because the dead host's locks do not end in time.", p.Locked)
	}
	if p.Left > p.Locked {
		say += fmt.Sprintf(" %d would find no host", p.Left-p.Locked)
		if p.MissingMiB > 0 {
			say += fmt.Sprintf("; %s more memory is needed", formatMemory(p.MissingMiB))
		}
		say += "."
	}
	return say
}

// formatEstimate formats an estimate, rounded to 100 ms or, from 10 s, to whole seconds.
func formatEstimate(ms client.Millis) string {
	d := ms.Duration()
	if d >= 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
