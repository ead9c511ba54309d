package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) audit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "audit", Short: "List operators' actions: who, from where, why, and the result", Args: cobra.NoArgs,
		Long: `List operators' actions, newest first: who, with which credential, from which
address, what, why, and the result. The ledger keeps a limited number of
entries. Failed logins and requests without the needed role are only in the
agents' logs.`,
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
