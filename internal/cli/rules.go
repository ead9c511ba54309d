package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) rules() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rules", Short: "List the rules of all VMs, or keep them in a file", Args: cobra.NoArgs,
		Long: `List every priority, group, host list, start order and other field that is set
for a VM. FROM is ledger for a rule that was set through Haven, and metadata for
one in the VM's definition. A rule holds, is broken, or is idle because its VM
is off or not protected.`,
		Example: "  haven rules\n  haven rules export > rules.yaml\n  haven rules apply rules.yaml --dry-run",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathRules, a.showRules)
	}
	cmd.AddCommand(a.rulesExport(), a.rulesApply())
	return cmd
}

func (a *app) showRules(list client.Rules) {
	if list.Stale {
		a.warnf(staleWarning)
	}
	if len(list.Rules) == 0 {
		a.printWrapped("", "No VM has a rule. To set one, see 'haven vm set --help'.")
		return
	}
	t := newTable("RULE", "VMS", "VALUE", "FROM", "STATE")
	for _, r := range list.Rules {
		names := make([]string, len(r.VMs))
		for i, vm := range r.VMs {
			names[i] = vm.Name
		}
		rule := r.Field
		if r.Group != "" {
			rule = "group " + r.Group
		}
		sources := strings.ReplaceAll(plain.Join(r.Sources), " ", "")
		t.row([]string{rule, strings.Join(names, ","), orDash(r.Value), sources, string(r.State)}, r.Why)
	}
	a.printTable(t)
}

func (a *app) rulesExport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export", Short: "Print the rules as a YAML file", Args: cobra.NoArgs,
		Long: `Print the rules that were set through Haven, as a file for 'haven rules apply'.
VMs appear by name, so the file also fits a new cluster. Rules in a VM's libvirt
definition stay there, and defaults are left out.`,
		Example: "  haven rules export > rules.yaml",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if a.output == "yaml" { // The file is YAML already.
			a.output = "table"
		}
		return printDocument(a, cmd, to, client.PathRulesExport, func(file client.RulesFile) {
			if file.Stale {
				a.warnf(staleWarning)
			}
			a.printf("%s", sanitizeText(file.YAML))
		})
	}
	return cmd
}

func (a *app) rulesApply() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Make the rules match a YAML file", Args: cobra.ExactArgs(1),
		Long: `Make the rules match a file, and print the differences. Either all changes are
made, or none. With - as FILE, the rules are read from standard input.

  groups:
    dc: {rule: keep-apart, strength: strict, members: [dc1, dc2]}
  vms:
    db1: {priority: high, allowed_hosts: [kvm-01, kvm-02]}
    web1: {start_after: [db1/tcp:5432/5m]}

A VM takes the fields of 'haven vm set', and protect. What the file leaves out
is removed, so that the VM's definition or the default applies.`,
		Example: "  haven rules apply rules.yaml --dry-run\n  git show main:rules.yaml | haven rules apply - --reason \"new database\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	var q client.RulesAct
	cmd.Flags().BoolVar(&q.DryRun, "dry-run", false, "only print the differences")
	cmd.Flags().BoolVar(&q.Force, "force", false, "accept hosts and VMs that do not exist yet, and rules that contradict each other")
	cmd.Flags().BoolVar(&q.Prune, "prune", false, "accept a file that removes more than half of the rules")
	cmd.ValidArgsFunction = cobra.FixedCompletions([]string{"yaml", "yml"}, cobra.ShellCompDirectiveFilterFileExt)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if q.Name = args[0]; q.Name == "-" {
			q.Name = "stdin"
		}
		if q.File, err = a.readInput("the rules", args[0], config.MaxRulesFile+1); err != nil {
			return err
		}
		q.Act = f.withOperator(q.Act)
		s, err := f.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		doc, err := s.post(client.PathRules, q)
		if err != nil {
			return err
		}
		if a.json() {
			a.printRaw(doc)
			return nil
		}
		result, err := decode[client.RulesApplied](doc)
		if err == nil {
			a.showRuleChanges(result)
		}
		return err
	}
	return cmd
}

func (a *app) showRuleChanges(result client.RulesApplied) {
	t, vms := newTable("VM", "FIELD", "OLD", "NEW"), 0
	for i, c := range result.Changes {
		unset := "-"
		if c.Defined != "" {
			unset = c.Defined + " (metadata)"
		}
		t.row([]string{c.Name, c.Field, cmp.Or(c.From, unset), cmp.Or(c.To, unset)})
		if i == 0 || result.Changes[i-1].VM != c.VM {
			vms++
		}
	}
	count := fmt.Sprintf("%s of %s", plain.Count(len(result.Changes), "rule"), plain.Count(vms, "VM"))
	summary := "The rules match the file. Nothing was changed."
	if vms > 0 {
		t.write(a.Stdout, 0) // A value that is cut to the terminal's width could hide its difference.
		summary = "This would change " + count + ". Nothing was changed."
	}
	if result.Applied {
		summary = "Changed " + count + "."
	}
	a.printWrapped("", summary)
	for _, warning := range result.Warnings {
		a.printHanging("! ", warning)
	}
}
