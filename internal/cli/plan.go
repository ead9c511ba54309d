package cli

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) plan() *cobra.Command {
	cmd := &cobra.Command{
		Use: "plan --fail HOST[,HOST]", Short: "Show where VMs would restart if hosts failed now", Args: cobra.NoArgs,
		Long: `Show where each VM would restart if the named hosts failed now, which VMs would
find no host, and how long it would take. Nothing is changed. The times are
estimates from the detection settings, from earlier starts, and from how long
the storage keeps a dead host's locks.`,
		Example: "  haven plan --fail kvm-03\n  haven plan --fail kvm-03,kvm-04 --wide",
	}
	to := a.target(cmd)
	fail := cmd.Flags().StringSlice("fail", nil, "comma-separated `hosts` whose failure to plan for")
	must(cmd.RegisterFlagCompletionFunc("fail", a.completeHosts(to)))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*fail) == 0 {
			return usagef("--fail HOST is missing")
		}
		return view(a, cmd, to, "/v1/plan?fail="+url.QueryEscape(strings.Join(*fail, ",")), a.showPlan)
	}
	return cmd
}

func (a *app) showPlan(p client.FailurePlan) {
	a.wrapped("", planSentence(p))
	if len(p.VMs) == 0 {
		return
	}
	a.printf("\n")
	took := "a guess; no start was measured yet"
	if p.Measured > 0 {
		took = "the median of " + count(p.Measured, "start")
	}
	a.field("Confirmed", fmt.Sprintf("off about %s after a power loss, or %s after a hang", roughly(p.OffProved), roughly(p.Fenced)))
	if len(p.Unproved) > 0 {
		a.field("Warning", hostList(p.Unproved)+": no fence device can confirm a power-off; you would have to run 'haven fence confirm'")
	}
	a.field("One start", fmt.Sprintf("about %s (%s)", roughly(p.Start), took))
	a.showLocks(p.Locks)
	a.printf("\n")
	head := []string{"VM", "PRIORITY", "MEMORY", "FROM", "TO", "RUNS AFTER"}
	if a.wide {
		head = append(head, "UUID")
	}
	t := newTable(head...)
	for _, vm := range p.VMs {
		runs := "-"
		if vm.Runs != nil {
			runs = "~" + roughly(*vm.Runs)
		}
		cells := []string{vm.Name, orDash(string(vm.Priority)), memory(vm.MemoryMiB), string(vm.From), orDash(string(vm.To)), runs}
		if a.wide {
			cells = append(cells, string(vm.VM))
		}
		t.row(cells, append([]string{plain.Text(vm.Why, nil)}, vm.Notes...)...)
	}
	a.show(t)
}

func planSentence(p client.FailurePlan) string {
	hosts := hostList(p.Hosts)
	if len(p.VMs) == 0 {
		return fmt.Sprintf("No protected VM runs on %s.", hosts)
	}
	if p.NoMajority != "" {
		return fmt.Sprintf("If %s failed now, NO VM would restart: %s. The plan below assumes a quorum.", hosts, p.NoMajority)
	}
	say := fmt.Sprintf("If %s failed now, %d of %s would restart", hosts, len(p.VMs)-p.Left, count(len(p.VMs), "VM"))
	if p.Left < len(p.VMs) {
		say += fmt.Sprintf(", the last about %s after the host is confirmed off%s", roughly(p.All), plusUnknownWait(p.Locks))
	}
	say += "."
	if p.Locked > 0 {
		say += fmt.Sprintf(" %d would stay down, because the dead host's locks do not end in time.", p.Locked)
	}
	if p.Left > p.Locked {
		say += fmt.Sprintf(" %d would find no host", p.Left-p.Locked)
		if p.MissingMiB > 0 {
			say += fmt.Sprintf("; %s more memory is needed", memory(p.MissingMiB))
		}
		say += "."
	}
	return say
}

// roughly rounds an estimate to what it is worth.
func roughly(ms client.Millis) string {
	d := ms.Duration()
	if d >= 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
