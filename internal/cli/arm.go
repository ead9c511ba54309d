package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

// actFlags holds the flags of every command that changes the cluster: which agent to use, and the operator's
// name and reason for the audit log.
type actFlags struct {
	*target
	by, reason string
}

func (a *app) addActionFlags(cmd *cobra.Command, reason string) *actFlags {
	f := &actFlags{target: a.addTargetFlags(cmd)}
	cmd.Flags().StringVar(&f.by, "by", "", "your `name` for the audit log, if you are root or use an admin's certificate (default: $SUDO_USER)")
	cmd.Flags().StringVar(&f.reason, "reason", "", reason)
	return f
}

// postAction posts an action, and prints the message done if it succeeds.
func (f *actFlags) postAction(ctx context.Context, path string, act client.Act, done string) error {
	return f.submit(ctx, path, f.withOperator(act), func(client.Done) { f.a.printWrapped("", done) })
}

// submit posts a request that already has the operator's name, and prints the answer as JSON or with render.
func (f *actFlags) submit(ctx context.Context, path string, request any, render func(client.Done)) error {
	s, err := f.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.post(path, request)
	if err != nil {
		return err
	}
	if f.a.json() {
		f.a.printRaw(doc)
		return nil
	}
	answer, err := decode[client.Done](doc)
	if err == nil {
		render(answer)
	}
	return err
}

// withOperator returns the action with the operator's name and reason filled in. The name defaults to $SUDO_USER.
func (f *actFlags) withOperator(act client.Act) client.Act {
	if act.By = f.by; act.By == "" {
		act.By = f.a.Getenv("SUDO_USER")
	}
	act.Reason = f.reason
	return act
}

func (a *app) arm() *cobra.Command {
	cmd := &cobra.Command{
		Use: "arm", Short: "Enable fencing and restarts again", Args: cobra.NoArgs,
		Long: `Enable recovery again after 'haven disarm'. Hosts that are failed now are fenced
at once, and their VMs are started elsewhere.`,
		Example: "  haven hosts\n  haven arm --reason \"switch replaced\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.postAction(cmd.Context(), "/v1/arm", client.Act{}, "Recovery is armed.")
	}
	return cmd
}

func (a *app) disarm() *cobra.Command {
	cmd := &cobra.Command{
		Use: "disarm", Short: "Disable fencing and restarts until 'haven arm'", Args: cobra.NoArgs,
		Long: `Disable recovery in the whole cluster. Detection continues, but nothing is
fenced or started until 'haven arm'. The hosts stop their watchdogs: disarm
waits up to 10 s for that, and names each one that can still reset its host.

An incident that has already reached a power-off or a proof continues until its
VMs run, and 'haven status' shows it as pending. --now stops that too, before
its next step.`,
		Example: "  haven disarm --reason \"work on the core switch until 14:00\"\n  haven disarm --now --reason \"stop it\"",
	}
	f := a.actWithReasonPrompt(cmd, "Reason for disarming", true)
	now := cmd.Flags().Bool("now", false, "also stop recoveries that are in progress, before their next step")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := f.postAction(cmd.Context(), "/v1/disarm", client.Act{Now: *now}, "Recovery is disarmed: nothing is fenced or started until 'haven arm'."); err != nil {
			return err
		}
		a.showPending(cmd.Context(), f.target)
		a.awaitWatchdogs(cmd.Context(), f.target)
		return nil
	}
	return cmd
}

// showPending prints the work that must finish before a disarm takes effect. It ignores errors, because the disarm
// has been accepted and 'haven status' shows the same information.
func (a *app) showPending(ctx context.Context, to *target) {
	if a.json() {
		return
	}
	s, err := to.dial(ctx)
	if err != nil {
		return
	}
	defer s.close()
	doc, err := s.get(pathBriefStatus)
	if err != nil {
		return
	}
	if st, err := decode[client.Status](doc); err == nil && st.DisarmPending != "" {
		a.printWrapped("", "Pending: "+st.DisarmPending+". The disarm takes effect after that; use --now to stop it immediately.")
	}
}
