package cli

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) fence() *cobra.Command {
	verbs := []*cobra.Command{a.fenceConfirm(), a.fenceOpen(), a.fenceRelease(), a.fenceReadmit(), a.fenceCap(), a.fenceLog()}
	for _, v := range powerCommands() {
		verbs = append(verbs, a.fencePower(v))
	}
	return group("fence", "Control hosts' power, and test and manage fencing",
		"  haven fence test --all\n  haven fence confirm kvm-03 --reason \"I pulled both plugs\"", verbs...)
}

func hostPath(name, verb string) (string, error) {
	host, err := hostArg(name)
	if err != nil {
		return "", err
	}
	return "/v1/hosts/" + string(host) + "/" + verb, nil
}

func (a *app) fenceConfirm() *cobra.Command {
	cmd := &cobra.Command{
		Use: "confirm HOST", Short: "Confirm that a host is off when no device can prove it", Args: cobra.ExactArgs(1),
		Long: `Confirm that a host is off. This counts as a proof, and its VMs start elsewhere
at once. Check the machine first: if it is still running, its VMs run twice and
corrupt their disks.

The command is refused while the host shows any sign of life, unless you pass
--force. It shows what the cluster knows and asks for the host's name, unless
you pass --yes.`,
		Example: "  haven fence confirm kvm-03 --reason \"I pulled both plugs\"\n  haven fence confirm kvm-03 --reason \"the rack has no power\" --yes --by maria",
	}
	f := a.actWithReasonPrompt(cmd, "How you know that it is off", true)
	force := cmd.Flags().Bool("force", false, "proceed even though the host shows signs of life")
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "confirm-dead")
		if err != nil {
			return err
		}
		if err := f.askName(cmd); err != nil {
			return err
		}
		if !*yes {
			if err := a.askToConfirm(cmd, f, args[0], *force); err != nil {
				return err
			}
		}
		return f.postAction(cmd.Context(), path, client.Act{Force: *force},
			fmt.Sprintf("%s is confirmed off. Its VMs will restart on other hosts; follow that with 'haven status'.", args[0]))
	}
	return cmd
}

func (a *app) fenceRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "release HOST", Short: "Allow a fenced host to get VMs again", Args: cobra.ExactArgs(1),
		Long: `With fencing.release: manual, a fenced host gets no VMs until an operator
releases it with this command. You can also release a host before it is back.`,
		Example: "  haven fence release kvm-03 --reason \"new power supply, memory tested\"",
	}
	f := a.actWithReasonPrompt(cmd, "What was wrong with it", false)
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "fence/release")
		if err != nil {
			return err
		}
		return f.postAction(cmd.Context(), path, client.Act{}, fmt.Sprintf("%s is released and can run VMs again.", args[0]))
	}
	return cmd
}

func (a *app) fenceLog() *cobra.Command {
	cmd := &cobra.Command{
		Use: "log", Short: "List operators' power and fencing actions, newest first", Args: cobra.NoArgs,
		Long: `List operators' power and fencing actions, newest first: on, off, blink,
confirm, release, trust-bmc and cap-reset. The latest 256 are kept. Haven's own
power-offs are in 'haven incidents'.`,
		Example: "  haven fence log\n  haven fence log -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printList(a, cmd, to, client.PathFenceLog, "act", nil, a.showActs, nil)
	}
	return cmd
}

func (a *app) showActs(all []client.FenceAct) {
	if len(all) == 0 {
		a.printf("No operator has used a power or fencing command yet.\n")
		return
	}
	t := newTable("WHEN", "ACTION", "HOST", "BY")
	for _, act := range all {
		action := string(act.Action)
		if act.Force {
			action += " --force"
		}
		t.row([]string{act.At.UTC().Format(timestampLayout), action, orDash(string(act.Host)), act.By}, labelled("reason", act.Reason))
	}
	a.printTable(t)
}

// askToConfirm describes the host's state and the effect of confirming it off, and asks for the host's name. It
// writes to standard error, which stays on the terminal when the output is redirected.
func (a *app) askToConfirm(cmd *cobra.Command, f *actFlags, name string, force bool) error {
	h, found, err := f.fetchHost(cmd.Context(), name)
	if err == nil && !found {
		err = notFound("host", name, f.names(cmd.Context(), "host"))
	}
	if errors.Is(err, haven.ErrNotFound) && f.onlyInLedger(cmd, name) {
		writeWrapped(a.Stderr, "", name+" is not configured, so Haven cannot check it. If it is still running, its VMs will run twice and corrupt their disks.", lineWidth)
		return a.confirmByName("host", name)
	}
	if err != nil {
		return err
	}
	say := func(format string, args ...any) {
		writeWrapped(a.Stderr, "", oneLine(fmt.Sprintf(format, args...)), lineWidth)
	}
	if h.Impostor != "" {
		say("Two machines use the name %s. You are confirming that the old one is off; the signs of life below may come from either.", h.Host)
	} else {
		say("%s is %s. %s", h.Host, plain.Verdict(h.Verdict), explanation(h))
	}
	say("network %s; storage %s; helper %s; power %s", pathText(h.Network), pathText(h.Storage), pathText(h.Helper), pathText(h.Power))
	if h.VMs > 0 {
		say("If you continue, Haven immediately starts its %s on other hosts. If %s is still running, each VM will run twice and corrupt its disks.", plain.Count(h.VMs, "protected VM"), h.Host)
	} else {
		say("It has no protected VMs. If you continue, it counts as off until it boots again.")
	}
	if force {
		say("With --force, this proceeds even if the host shows signs of life.")
	}
	return a.confirmByName("host", name)
}

// onlyInLedger reports whether a host was deleted from the configuration without being removed.
func (f *actFlags) onlyInLedger(cmd *cobra.Command, name string) bool {
	st, err := fetch[client.Status](cmd.Context(), f.target, "/v1/status")
	return err == nil && st.Readiness != nil && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
		return p.Cause == client.CauseHostNotConfigured && slices.Contains(p.Hosts, haven.HostID(name))
	})
}
