package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/config"
)

// none is the answer for a store or a BMC that the cluster does not have.
const none = "none"

type initFlags struct {
	*setupFlags
	plan         setup.Plan
	passwordFile string
	noInput      bool
}

func (a *app) initCluster() *cobra.Command {
	cmd := &cobra.Command{
		Use: "init", Short: "Create a cluster with this host as its first member", Args: noInitArgs,
		Long: `Check this host, create the keys, certificates and heartbeat store, and start
the services. Then add each further host with 'haven host add'.

On a terminal, init asks for what is missing. For a pulled plug it proposes the
storage lease, and the patient watchdog on a physical machine that has one.
If you decline, it sets fencing.pulled_plug=operator. Without a terminal, or
with --no-input, it asks nothing and turns on what it would propose, unless
you give --lease=false or --watchdog=false.

If the BMC does not answer IPMI, init tries Redfish, and asks you to accept the
BMC's key. The BMC account is the default for all hosts.
The cluster powers a failed host off through its BMC and then on again, unless
--fence-action says otherwise.

It is safe to repeat: it finishes an interrupted run, starts services that are
stopped, and says whether it changed anything. It refuses values that differ
from the cluster's; 'haven config set' changes those. 'haven reset' undoes it.`,
		Example: `  haven init
  haven init --cluster prod --store /mnt/haven
  haven init --cluster prod --store /mnt/haven --bmc none -o json
  haven init --bmc 10.1.0.11 --bmc-user haven --bmc-password-file bmc.password`,
	}
	in := &initFlags{setupFlags: a.setupFlags(cmd)}
	f, p := cmd.Flags(), &in.plan
	f.StringVar(&p.Cluster, "cluster", "", "`name` of the cluster")
	f.StringVar(&p.Name, "name", "", "this host's fully qualified `name` (default: its short name)")
	f.StringVar(&p.Store, "store", "", "shared `directory` or empty block device for heartbeats, or none")
	f.StringVar(&p.BMC, "bmc", "", "`address` of this host's BMC, or none")
	f.StringVar(&p.BMCUser, "bmc-user", "", "user `name` on the BMCs")
	f.StringVar(&in.passwordFile, "bmc-password-file", "", "`file` with that user's password")
	f.StringVar(&p.BMCPin, "bmc-pin", "", bmcPinUsage)
	f.StringVar(&p.Action, "fence-action", "", "`action` for a failed host: reboot (default), off, blink or none")
	oneOf(cmd, "fence-action", "off", "reboot", "blink", "none")
	f.BoolVar(&p.Lease, "lease", false, "turn on the storage lease, which restarts VMs on NFS 4.1 or 4.2 less than a minute after a pulled plug, and needs no BMC (default: on, unless all storage is on block devices)")
	watchdog := f.VarPF(watchdogFlag{p}, "watchdog", "", "arm each host's watchdog, which can reset a running host; --watchdog=patient outlasts a switch reboot, but recovers in 9 to 10 minutes instead of half a minute (default: patient, on physical hosts)")
	watchdog.NoOptDefVal = "true"
	f.StringArrayVar(&p.Set, "set", nil, "another setting, as `KEY=VALUE`; may be repeated")
	f.BoolVar(&in.noInput, "no-input", false, "ask nothing, even on a terminal")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		h, err := in.fillPlan(cmd)
		if err != nil {
			return err
		}
		r, err := h.Init(cmd.Context(), in.plan)
		if err != nil {
			return a.setupFailed(err)
		}
		if a.json() {
			return a.printJSON(r)
		}
		a.showInit(r)
		return nil
	}
	return cmd
}

// fillPlan fills in the plan from the flags, this machine and the operator's answers.
func (in *initFlags) fillPlan(cmd *cobra.Command) (h *setup.Host, err error) {
	p := &in.plan
	if h, p.Address, err = in.setupHost(cmd.Context()); err != nil {
		return nil, err
	}
	if err := checkPin(&p.BMCPin); err != nil {
		return nil, err
	}
	if in.passwordFile != "" {
		var warning string
		if p.BMCPassword, warning, err = config.LoadSecret(in.passwordFile); err != nil {
			return nil, fmt.Errorf("cannot read the BMC password: %w", err)
		} else if warning != "" {
			in.a.warnf("%s", warning)
		}
	}
	if !h.Installed() {
		q := &questions{ctx: cmd.Context(), a: in.a, interactive: !in.noInput && in.a.Terminal != nil}
		if err := in.askForMissingValues(q); err != nil {
			return nil, err
		}
		p.AcceptKey = q.acceptBMCKey
		p.LeaseDecided = cmd.Flags().Changed("lease")
		p.WatchdogDecided = cmd.Flags().Changed("watchdog")
		if q.interactive {
			p.AskAboutPlug = q.askAboutPlug
		}
	}
	for _, value := range []*string{&p.Store, &p.BMC} {
		if *value == none {
			*value = ""
		}
	}
	return h, nil
}

// askForMissingValues gets the values that a new cluster needs.
func (in *initFlags) askForMissingValues(q *questions) error {
	p := &in.plan
	q.askIfEmpty(&p.Cluster, "Name of the cluster", "--cluster is required")
	if !p.Address.IsValid() {
		in.findAddress(q)
	}
	q.askIfEmpty(&p.Store, "Directory that all hosts share, for heartbeats (or none)", "--store is required: a directory that all hosts share, or none")
	if p.BMC == "" && p.BMCUser == "" && in.passwordFile == "" && !q.interactive {
		p.BMC = none
	}
	q.askIfEmpty(&p.BMC, "IP address of this host's BMC (or none)", "--bmc is required with a BMC account")
	if p.BMC == none {
		if q.err == nil && p.BMCPin != "" {
			return usagef("--bmc-pin needs the address of this host's BMC (--bmc)")
		}
		if q.err == nil && (p.BMCUser != "" || in.passwordFile != "") {
			return usagef("a BMC account needs the address of this host's BMC (--bmc)")
		}
		return q.err
	}
	q.askIfEmpty(&p.BMCUser, "User name on the BMCs", "--bmc needs --bmc-user")
	if in.passwordFile == "" {
		p.BMCPassword = q.password("Password of "+p.BMCUser, "--bmc needs --bmc-password-file, or a terminal to ask on")
	}
	return q.err
}

func (in *initFlags) findAddress(q *questions) {
	interfaces, err := setup.Interfaces()
	if err == nil {
		routes, _ := os.ReadFile("/proc/net/route") // Without routes, only a single address is found.
		if in.plan.Address, err = setup.FindAddress(interfaces, string(routes)); err == nil {
			return
		}
	}
	q.askIfEmpty(&in.address, "IP address on the management network ("+err.Error()+")", err.Error()+"; name the one on the management network with --address")
	if q.err == nil {
		in.plan.Address, q.err = in.validate()
	}
}

// fencingText says what the cluster does when this host fails.
func fencingText(r setup.Result) string {
	switch {
	case r.Role == haven.RoleWitness:
		return ""
	case r.Action == haven.ActionNone || r.Action == haven.ActionBlink:
		return fmt.Sprintf("disabled (fencing.action is %s): this host is never powered off, so its VMs may wait for an operator", r.Action)
	case r.BMC == "" && r.Lease:
		return "by storage lease, without a BMC: if this host fails while it holds a lease, its VMs restart elsewhere, and it is RESET if it returns"
	case r.BMC == "":
		return "not possible yet: no BMC is set for this host; see docs/recipes/bmcs.md"
	case r.Action == haven.ActionReboot:
		return fmt.Sprintf("enabled: if this host fails, it is POWERED OFF through its BMC at %s, its VMs restart elsewhere, and it is powered on again", r.BMC)
	}
	return fmt.Sprintf("enabled: if this host fails, it is POWERED OFF through its BMC at %s, and its VMs restart elsewhere", r.BMC)
}

func (a *app) showInit(r setup.Result) {
	headline := fmt.Sprintf("Cluster %s is set up on this host.", r.Cluster)
	if !r.Changed {
		headline = fmt.Sprintf("Cluster %s is set up already. Nothing was changed.", r.Cluster)
	}
	a.showSetup(headline, r)
	if r.PowerLoss != "" {
		a.printWrapped("", "If a host loses all power, its BMC cannot confirm that it is off. The best option for this site:")
		a.advice("  ", r.PowerLoss)
		a.printf("\n")
	}
	if r.CAKey != "" {
		a.printWrapped("", "Move "+r.CAKey+" to a safe place off this host. No host needs it; it signs operators' certificates and a new signer.")
		a.printf("\n")
	}
	switch {
	case r.Status == nil:
		a.printf("Next, start haven-helper and havend, and add hosts with 'haven host add'.\n")
	case r.Status.Hosts < r.HostsNeeded() && r.BMC != "":
		a.printf("A failover needs %d hosts. Next, for each further host:\n\n  haven host add NAME --bmc ADDRESS\n", r.HostsNeeded())
	case r.Status.Hosts < r.HostsNeeded():
		a.printf("A failover needs %d hosts. Next, for each further host:\n\n  haven host add NAME\n", r.HostsNeeded())
	}
}
