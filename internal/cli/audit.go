package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) audit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "audit", Short: "What operators did and tried: who, from where, why, and what came of it", Args: cobra.NoArgs,
		Long: `What operators did and tried, the newest first: who, how he proved that, from
which address and at which agent, what, why, and what came of it. It is in the
ledger. Old entries fall off. Who was not let in, or may not do what he asked
for, is not in it: the logs of the agents tell.`,
		Example: "  haven audit\n  haven audit -o json",
	}
	to := a.target(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return listed(a, cmd, to, client.PathAudit, "act", nil, a.showAudit, nil)
	}
	return cmd
}

func (a *app) showAudit(all []client.Audit) {
	if len(all) == 0 {
		a.printf("No operator has done anything yet.\n")
		return
	}
	t := newTable("WHEN (UTC)", "WHO", "WHAT", "OUTCOME")
	for _, e := range all {
		what := strings.TrimPrefix(strings.TrimPrefix(e.What, "POST "), "/v1/")
		t.row([]string{e.At.UTC().Format(time.DateTime), e.By, what, e.Outcome}, origin(e), labelled("with", e.With), labelled("why", e.Reason), e.Detail)
	}
	a.show(t)
}

// origin says how somebody proved who he is, from where he asked whom, and whether he
// overruled a check.
func origin(e client.Audit) string {
	how := "by " + e.Via
	switch e.Via {
	case "local":
		how = "over the local socket"
	case "":
		how = "asked"
	}
	if e.From != "" {
		how += " from " + e.From
	}
	if e.Agent != "" {
		how += " at " + string(e.Agent)
	}
	if e.Force {
		how += ", forced"
	}
	return how
}
