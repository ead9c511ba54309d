package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

func (a *app) vm() *cobra.Command {
	return group("vm", "Start, stop and move VMs, and set their protection and policy",
		"  haven vm show web-1\n  haven vm set web-1 priority=high\n  haven vm unprotect scratch", a.vmList(), a.vmShow(), a.vmURI(), a.vmSet(), a.vmUnset(), a.vmRetry(), a.vmStart(), a.vmReboot(), a.vmShutdown(), a.vmFirmware(), a.vmProtect(), a.vmUnprotect(), a.vmMigrate())
}

func (a *app) vmShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show VM", Short: "Show a VM's policy and the source of each field", Args: cobra.ExactArgs(1),
		Long: `Show a VM's policy, any errors in it, what ties the VM to its host, and why it
is not protected. Each field has a source: ledger is 'haven vm set', metadata is
the haven element in the definition, and obstacle is something that ties the VM
to its host. Give the VM's name or UUID.

--xml prints the definition that Haven has recorded of a persistent VM. It works
for root on any voter, also while the VM's host is down and there is no master.
It leaves out console passwords, and closes the ports of those consoles.`,
		Example: "  haven vm show web-1\n  haven vm show web-1 -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.ValidArgsFunction = completeVMs(to)
	xml := cmd.Flags().Bool("xml", false, "print its recorded libvirt definition instead")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *xml {
			return printDocument(a, cmd, to, client.PathVM(args[0])+"/definition", a.showDefinition)
		}
		return printDocument(a, cmd, to, client.PathVM(args[0]), a.showPolicy)
	}
	return cmd
}

func (a *app) showDefinition(d client.VMDefinition) {
	a.printf("%s\n", strings.TrimSpace(d.XML))
	if strings.Contains(d.XML, "<listen type='none'/>") {
		a.warnf("console passwords are left out, and a console of %s has no port; use 'virt-viewer --attach', or set a password and a listen address", d.Name)
	}
	if d.Outdated {
		a.warnf("the disks of %s changed after this definition was recorded; a start from it can lose data", d.Name)
	}
	if d.Stale {
		a.warnf("there is no master, so this is what this host last knew: %s was on %s. Before you start it by hand, make sure that it runs "+
			"on no other host and that these are its current disks; see docs/reference/disaster-recovery.md", d.Name, d.Host)
	}
}

func (a *app) vmSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set VM FIELD=VALUE…", Short: "Set fields of a VM's policy", Args: cobra.MinimumNArgs(2),
		Long: `Set fields of a VM's policy, even before the VM is protected. A value set
here overrides the haven element in the VM's definition. Other fields stay as
they are. docs/reference/vm-policies.md explains the fields.

  priority=highest|high|medium|low|lowest|off
  allowed_hosts=HOST,…          preferred_hosts=HOST,…
  groups=NAME/keep-together|keep-apart[/strict|preferred],…
  start_after=VM[/running|guest-agent|tcp:PORT|delay:SECONDS[/TIMEOUT]],…
  restarts_in_place=0…100       storage_lost=report|restart-elsewhere
  isolation=leave|shutdown|power-off  failback=on|off
  network_lost=report|migrate|ignore
  io_error=report|resume|restart      heartbeat=off|reset|restart

An empty list, as in groups=, means none, whatever the definition says. A list
may also be JSON. TIMEOUT is in seconds, or a duration such as 5m. 'haven vm
unset' clears a field, and 'haven rules' has the policies of all VMs.`,
		Example: "  haven vm set web-1 priority=high groups=web/keep-apart/strict\n  haven vm set web-1 start_after=db-1/delay:60 --reason \"needs the database\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	force := cmd.Flags().Bool("force", false, "accept hosts and VMs that do not exist yet, and a rule that contradicts another VM's")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		set, err := parsePolicy(args[1:])
		if err != nil {
			return usageError{err}
		}
		return a.changePolicy(cmd, f, args[0], client.VMAct{Force: *force, Set: set})
	}
	return cmd
}

func (a *app) vmUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unset VM FIELD…", Short: "Clear fields of a VM's policy", Args: cobra.MinimumNArgs(2),
		Long: `Clear fields that were set with 'haven vm set'. The haven element in the VM's
definition, or the default, then applies.`,
		Example: "  haven vm unset web-1 priority groups",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		fields := make([]string, len(args)-1)
		for i, name := range args[1:] {
			fields[i] = fieldName(name)
		}
		for _, name := range fields {
			if _, err := (haven.Policy{}).Without(name); err != nil {
				return usagef("%s: %w", name, config.UnknownPolicyField(name))
			}
		}
		return a.changePolicy(cmd, f, args[0], client.VMAct{Clear: fields})
	}
	return cmd
}

func (a *app) vmProtect() *cobra.Command {
	cmd := &cobra.Command{
		Use: "protect VM", Short: "Protect a VM, regardless of restart.protect", Args: cobra.ExactArgs(1),
		Long: `Protect a VM, regardless of restart.protect. Protection starts once the VM runs
and its definition is in the ledger; check with 'haven vm show'. --default lets
the configuration decide again.`,
		Example: "  haven vm protect web-1\n  haven vm protect web-1 --default",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	left := cmd.Flags().Bool("default", false, "remove the override, so that restart.protect decides")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		word := "yes"
		if *left {
			word = "default"
		}
		return a.changePolicy(cmd, f, args[0], client.VMAct{Protect: word})
	}
	return cmd
}

func (a *app) vmUnprotect() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unprotect VM", Short: "Stop protecting a VM", Args: cobra.ExactArgs(1),
		Long: `Stop protecting a VM. It keeps running, but Haven no longer restarts it, and its
libvirt autostart is restored. If its host is down, the VM stays in the ledger
and stays off until a host has its definition again.`,
		Example: "  haven vm unprotect scratch --reason \"only a test\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.changePolicy(cmd, f, args[0], client.VMAct{Protect: "no"})
	}
	return cmd
}

func completeVMs(to *target) cobra.CompletionFunc {
	return completeFromAPI(to, pathVMNames, func(v client.VMName) (string, string) { return v.Name, string(v.Owner) })
}

// changePolicy sends a change of a VM's policy or protection, and prints what has changed.
func (a *app) changePolicy(cmd *cobra.Command, f *actFlags, vm string, act client.VMAct) error {
	s, err := f.dial(cmd.Context())
	if err != nil {
		return err
	}
	defer s.close()
	var before client.VMDetail
	if doc, err := s.get(client.PathVM(vm)); err == nil { // Otherwise the request itself reports what is wrong.
		before, _ = decode[client.VMDetail](doc)
	}
	act.Act = f.withOperator(act.Act)
	doc, err := s.post(client.PathVMPolicy(vm), act)
	if err != nil {
		return err
	}
	if a.json() {
		a.printRaw(doc)
		return nil
	}
	v, err := decode[client.VMDetail](doc)
	if err != nil {
		return err
	}
	a.showChangedVM(before, v, act.Protect != "")
	if act.Protect == "yes" && !v.Protected {
		a.printWrapped("", "The choice is saved. Protection starts once the VM runs and its definition is in the ledger; check with 'haven vm show'.")
	}
	if act.Protect == "no" && !v.Protected {
		a.printWrapped("", "If Haven had switched its autostart off, its host restores that in about 10 s. Do not reboot the host before then.")
	}
	return nil
}

func (a *app) showPolicy(v client.VMDetail) {
	a.showVM(v.VM)
	if v.Override != nil {
		a.printField("Changed", fmt.Sprintf("by %s, %s", v.Override.By, v.Override.At.UTC().Format(timestampLayout)))
	}
	a.printf("\n")
	t := newTable("FIELD", "VALUE", "FROM")
	for _, row := range policyRows(v) {
		t.row([]string{row.field, row.value, row.source})
	}
	a.printTable(t)
	a.showPolicyProblems(v)
	if v.Stale {
		a.warnf(staleWarning)
	}
}

// policyFields returns the names and values of a policy's fields in the syntax of 'haven vm set'.
func policyFields(p haven.Policy) [][2]string {
	var groups, after []string
	for _, g := range p.Groups {
		groups = append(groups, fmt.Sprintf("%s/%s/%s", g.Name, g.Rule, g.Strength))
	}
	for _, s := range p.StartAfter {
		after = append(after, fmt.Sprintf("%s/%s/%d", s.VM, s.Ready, s.Timeout()))
	}
	restarts := ""
	if p.RestartsInPlace != nil {
		restarts = fmt.Sprint(*p.RestartsInPlace)
	}
	return [][2]string{
		{"priority", string(p.Priority)},
		{"allowed_hosts", joinHostIDs(p.AllowedHosts)},
		{"preferred_hosts", joinHostIDs(p.PreferredHosts)},
		{"groups", strings.Join(groups, ",")},
		{"start_after", strings.Join(after, ",")},
		{"restarts_in_place", restarts},
		{"storage_lost", string(p.StorageLost)},
		{"isolation", string(p.Isolation)},
		{"io_error", string(p.IOError)},
		{"heartbeat", string(p.Heartbeat)},
		{"failback", string(p.Failback)},
		{"network_lost", string(p.NetworkLost)},
	}
}

func joinHostIDs(hosts []haven.HostID) string {
	words := make([]string, len(hosts))
	for i, h := range hosts {
		words[i] = string(h)
	}
	return strings.Join(words, ",")
}
