package cli

import (
	"cmp"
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
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printList(a, cmd, to, client.PathAudit, "act", nil, a.showAudit, nil)
	}
	return cmd
}

func (a *app) showAudit(all []client.Audit) {
	if len(all) == 0 {
		a.printf("The audit log is empty.\n")
		return
	}
	const indent = "                     "
	a.printf("%-*sACTION\n", len(indent), "WHEN (UTC)")
	for _, e := range all {
		a.printHanging(e.At.UTC().Format(time.DateTime)+"  ", e.Sentence)
		for _, line := range []string{auditResult(e), labelled("Reason", e.Reason), origin(e)} {
			if line != "" {
				a.printWrapped(indent, line)
			}
		}
	}
}

// auditResult says how an action ended, unless it simply succeeded.
func auditResult(e client.Audit) string {
	label := map[string]string{"refused": "Refused", "failed": "Failed", "begun": "No result recorded"}[e.Outcome]
	if e.DetailText == "" {
		return label
	}
	return cmp.Or(label, "Result") + ": " + e.DetailText
}

// origin says how and where an operator authenticated.
func origin(e client.Audit) string {
	how := map[string]string{
		"local": "Via the local socket", "token": "With a token", "certificate": "With a certificate", "session": "In the dashboard",
	}[e.Via]
	if how == "" {
		return ""
	}
	if e.Agent != "" {
		how += " on " + string(e.Agent)
	}
	if e.From != "" {
		how += ", from " + e.From
	}
	return how
}
