package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) capacity() *cobra.Command {
	cmd := &cobra.Command{
		Use: "capacity", Short: "Check whether all VMs would fit after host failures", Args: cobra.NoArgs,
		Long: `Check whether every VM would find a host after any restart.host_failures hosts
fail at once. The check uses the same planner as a real failover, and never
blocks a restart. 'haven plan --fail HOST' shows one failure in full.

It also lists what VMs need and other hosts lack, and how to fix that.`,
		Example: "  haven capacity\n  haven capacity -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, "/v1/capacity", a.showCapacity)
	}
	return cmd
}

func (a *app) showCapacity(c client.Capacity) {
	a.printWrapped("", c.Sentence)
	a.showSurvival(c)
	a.showFailoverProblems(c)
}

// showFailoverProblems lists what VMs need and other hosts lack.
func (a *app) showFailoverProblems(c client.Capacity) {
	if len(c.Problems) > 0 {
		a.printf("\n")
		t := newTable("VM", "EFFECT", "MISSING ON")
		for _, p := range c.Problems {
			effect := "fewer hosts"
			switch {
			case p.Optional:
				effect = "starts without it"
			case p.Stuck:
				effect = "CANNOT FAIL OVER"
			}
			notes := []string{p.Problem}
			if p.Fix != "" {
				notes = append(notes, "→ "+p.Fix)
			}
			t.row([]string{p.Name, effect, orDash(plain.Join(p.Hosts))}, notes...)
		}
		a.printTable(t.byName())
	}
	if c.Unchecked > 0 {
		a.printf("\n")
		a.printWrapped("", fmt.Sprintf("The check of %s on the other hosts is not finished.", plain.Count(c.Unchecked, "VM")))
	}
}

func (a *app) showSurvival(c client.Capacity) {
	if c.Cases == 0 {
		return
	}
	a.printf("\n")
	a.printField("Tolerates", fmt.Sprintf("%s at once (target: %d)", plain.Count(c.Survived, "failed host"), c.Failures))
	tried := fmt.Sprintf("%d of %s", c.Tried, plain.Count(c.Cases, "failure case"))
	if c.Lost > 0 {
		tried += fmt.Sprintf("; in %d, VMs would stay down", c.Lost)
	}
	a.printField("Checked", tried)
	if c.Waits > 0 {
		a.printField("Waiting", plain.Count(c.Waits, "VM")+" already without a host; see 'haven vms'")
	}
	a.printField("Updated", formatAge(c.Age)+" ago")
	if len(c.Worst) == 0 {
		return
	}
	a.printf("\n")
	t := newTable("FAILED HOSTS", "VMS DOWN", "MEMORY NEEDED")
	for _, l := range c.Worst {
		var notes []string
		for _, vm := range l.VMs {
			notes = append(notes, fmt.Sprintf("%s, %s: %s", vm.Name, formatMemory(vm.MemoryMiB), vm.Why))
		}
		if more := l.Count - len(l.VMs); more > 0 {
			notes = append(notes, fmt.Sprintf("and %d more; for all, run: haven plan --fail %s", more, strings.ReplaceAll(plain.Join(l.Hosts), " ", "")))
		}
		if l.Proof == "plan" {
			notes = append(notes, "they would all fit in another arrangement, but Haven's planner does not find it")
		}
		t.row([]string{plain.Join(l.Hosts), fmt.Sprint(l.Count), formatMemory(l.MissingMiB)}, notes...)
	}
	a.printTable(t)
	if c.Worst[0].MissingMiB > 0 {
		a.printf("\nTo see whether migrations would make room, run: haven rebalance\n")
	}
}
