package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

func (a *app) roll() *cobra.Command {
	cmd := &cobra.Command{
		Use: "roll", Short: "Patch and reboot the hosts, one at a time", Args: cobra.NoArgs,
		Long: `For each host in turn: migrate its VMs away, run a program as root, reboot, wait
until the host is ready, and migrate the VMs back. Needs the admin role.
On a terminal, it shows the plan and asks first.

The programs must be in allowed_programs in each host's haven.yaml. Their
arguments are split at spaces, without a shell.

Recovery stays armed, and any failure pauses the roll. No VM is stopped unless
--stop names it. The master continues if this command is interrupted or its
host reboots: 'haven roll status --wait' follows again.`,
		Example: "  haven roll --run /usr/local/sbin/patch-host --reboot --dry-run\n  haven roll --run /usr/local/sbin/patch-host --reboot --stop gpu1",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	var q client.RollRequest
	flags := cmd.Flags()
	run := flags.String("run", "", "the `program` to run on each drained host")
	check := flags.String("check", "", "a `program` that must succeed on each host before its VMs return")
	flags.BoolVar(&q.Reboot, "reboot", false, "reboot each host")
	hosts := flags.StringSlice("hosts", nil, "only these `hosts`")
	flags.StringSliceVar(&q.Stop, "stop", nil, "shut these `VMs` down instead of migrating them")
	runTimeout := flags.Duration("run-timeout", client.DefaultRunTimeout, "pause if a program takes longer than this `time`")
	bootTimeout := flags.Duration("boot-timeout", client.DefaultBootTimeout, "pause if a host takes longer than this `time` to boot or to become ready")
	flags.BoolVar(&q.Force, "force", false, "start although failover is not ready")
	flags.BoolVar(&q.DryRun, "dry-run", false, "show the moves and risks, and change nothing")
	detach := flags.Bool("detach", false, "do not wait for the end")
	yes := flags.BoolP("yes", "y", false, "do not ask for confirmation on a terminal")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		q.Act, q.Run, q.Check = f.withOperator(q.Act), strings.Fields(*run), strings.Fields(*check)
		q.RunTimeout, q.BootTimeout = client.MillisOf(*runTimeout), client.MillisOf(*bootTimeout)
		for _, h := range *hosts {
			q.Hosts = append(q.Hosts, haven.HostID(h))
		}
		switch {
		case flags.Changed("run") && len(q.Run) == 0, flags.Changed("check") && len(q.Check) == 0, flags.Changed("hosts") && len(q.Hosts) == 0:
			return usagef("--run, --check and --hosts must not be empty")
		case len(q.Run) == 0 && !q.Reboot:
			return usagef("give --run, --reboot or both; to see the last roll, run 'haven roll status'")
		case *runTimeout <= 0 || *bootTimeout <= 0:
			return usagef("--run-timeout and --boot-timeout must be positive")
		}
		// A script that captures the output would hide the plan, and wait for an answer forever.
		interactive := a.Terminal != nil && a.Width > 0 && !a.json()
		if interactive && !*yes && !q.DryRun {
			if err := a.confirmRoll(cmd.Context(), f.target, q); err != nil {
				return err
			}
		}
		return a.sendRollRequest(cmd.Context(), f.target, client.PathRoll, q, !*detach && !q.DryRun)
	}
	cmd.AddCommand(a.rollStatus(),
		a.rollControl("haven roll pause", "Pause the roll before its next step", false, `Pause the roll. A drain, program or reboot that has begun goes on.`),
		a.rollControl("haven roll resume", "Continue a paused roll", true, `Try the paused step again, and follow the roll. A program runs again only if it
failed or its result is unknown. Needs the admin role.`),
		a.rollControl("haven roll skip", "Continue a paused roll without its step", true, `Continue after the paused step, and follow the roll. A host that could not be
drained is left out. One that is not back stays in maintenance. Needs the admin
role.`),
		a.rollControl("haven roll cancel", "End the roll", false, `End the roll. The current host stays in maintenance if its program or reboot may
have begun. Needs the admin role.`),
		a.rollControl("haven roll confirm", "Enable the new features after an upgrade", false, `Let the ledger level rise after a roll that upgraded Haven. The hosts can then
no longer be downgraded. Needs the admin role.`))
	return cmd
}

// confirmRoll shows what a roll would do, and asks whether to start it.
func (a *app) confirmRoll(ctx context.Context, to *target, q client.RollRequest) error {
	q.DryRun = true
	plan, err := requestOnce[client.Roll](ctx, to, client.PathRoll, q)
	if err != nil {
		return err
	}
	a.showRollPlan(plan)
	if len(plan.Problems) > 0 {
		return exitError{ExitRefused, errors.New("the roll cannot start now; nothing was changed")}
	}
	steps := []string{"drain it"}
	if len(q.Run) > 0 {
		steps = append(steps, "run "+q.Run[0])
	}
	if q.Reboot {
		steps = append(steps, "reboot it")
	}
	a.printWrapped("", "For each of these hosts in turn, Haven will "+strings.Join(steps, " and ")+".")
	return a.confirmYes(ctx, "Start the roll?")
}

func (a *app) rollStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the progress of the last roll", Args: cobra.NoArgs,
		Long:    "Show the progress of the last roll. With --wait, follow it, and fail if it is\npaused or cancelled.",
		Example: "  haven roll status --wait",
	}
	to := a.addTargetFlags(cmd)
	wait := cmd.Flags().Bool("wait", false, "follow it until it ends or pauses")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.sendRollRequest(cmd.Context(), to, client.PathRoll, nil, *wait)
	}
	return a.limitWait(cmd)
}

func (a *app) rollControl(line, short string, follows bool, long string) *cobra.Command {
	verb := strings.Fields(line)[2]
	cmd := &cobra.Command{Use: verb, Short: short, Args: cobra.NoArgs, Long: long, Example: "  " + line}
	f, detach := a.addActionFlags(cmd, "the reason, for the audit log"), !follows
	if follows {
		cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the end")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.sendRollRequest(cmd.Context(), f.target, client.PathRoll+"/"+verb, f.withOperator(client.Act{}), !detach)
	}
	return cmd
}

// sendRollRequest sends a request about a roll and prints the roll's state. With follow, it first waits until the
// roll ends or pauses.
func (a *app) sendRollRequest(ctx context.Context, to *target, path string, body any, follow bool) error {
	r, err := requestOnce[client.Roll](ctx, to, path, body)
	if err != nil {
		return err
	}
	if follow {
		if r, err = followWork(ctx, to, client.PathRoll, r, client.DefaultBootTimeout, rollLine); err != nil {
			return fmt.Errorf("the master continues the roll; follow it with 'haven roll status --wait': %w", err)
		}
	}
	if !a.json() {
		a.showRoll(r)
	} else if err := a.printJSON(r); err != nil {
		return err
	}
	switch {
	case len(r.Problems) > 0:
		return errors.New("the roll could not start now")
	case follow && (r.State == string(ledger.RollPaused) || r.State == string(ledger.RollCancelled)):
		return fmt.Errorf("the roll is %s", r.State)
	}
	return nil
}

func rollLine(r client.Roll) (line string, goesOn bool) {
	if r.State != string(ledger.RollRunning) || r.Detail == "" {
		return "", r.State == string(ledger.RollRunning)
	}
	ahead := slices.DeleteFunc(slices.Clone(r.Hosts), func(h client.RollHost) bool { return h.State != "waiting" })
	return fmt.Sprintf("[%d/%d] %s: %s", len(r.Hosts)-len(ahead), len(r.Hosts), r.Host, r.Detail), true
}

func (a *app) showRoll(r client.Roll) {
	if r.State == client.StatePlanned {
		a.showRollPlan(r)
		a.printWrapped("", r.Summary)
		return
	}
	a.printWrapped("", r.Summary)
	if r.Detail != "" {
		a.printWrapped("", fmt.Sprintf("%s: %s", r.Host, r.Detail))
	}
	t := newTable("HOST", "STEP", "VERSION")
	for _, h := range r.Hosts {
		t.row([]string{string(h.Host), cmp.Or(h.StateText, h.State), h.Version})
	}
	if len(r.Hosts) > 0 {
		a.printTable(t)
	}
	for _, h := range r.Hosts {
		if h.Maintenance && (h.Host != r.Host || r.State == string(ledger.RollCancelled)) {
			a.printWrapped("", fmt.Sprintf("%s stays in maintenance. When it is ready, run 'haven maintenance off %[1]s'.", h.Host))
		}
	}
	if r.State == string(ledger.RollPaused) {
		a.printf("To try this step again:  haven roll resume\nTo go on without it:     haven roll skip\nTo end the roll:         haven roll cancel\n")
	}
	if r.Confirm {
		a.printWrapped("", "The hosts can still be downgraded. To enable the new version's features instead, run 'haven roll confirm'.")
	}
}

func (a *app) showRollPlan(r client.Roll) {
	for i, h := range r.Hosts {
		a.printWrapped("", fmt.Sprintf("%d. %s", i+1, h.Host))
		for _, m := range h.Moves {
			a.printWrapped("   ", m.Name+" "+cmp.Or(m.Note, "migrates to another host and back"))
		}
		for _, risk := range h.Risks {
			a.printHanging("   Risk: ", risk)
		}
	}
	if r.Detail != "" {
		a.printWrapped("", r.Detail)
	}
	for _, p := range r.Problems {
		a.printHanging("Problem: ", p)
	}
}

// requestOnce makes one request on a connection of its own: a POST, or a GET if body is nil.
func requestOnce[T any](ctx context.Context, to *target, path string, body any) (answer T, err error) {
	s, err := to.dial(ctx)
	if err != nil {
		return answer, err
	}
	defer s.close()
	var doc []byte
	if body == nil {
		doc, err = s.get(path)
	} else {
		doc, err = s.post(path, body)
	}
	if err != nil {
		return answer, err
	}
	return decode[T](doc)
}

// followWork polls the state of planned work and prints each new progress line, until lineOf returns false.
// It tolerates an unreachable agent or master for up to gap, because the work restarts agents and changes the master.
func followWork[T any](ctx context.Context, to *target, path string, state T, gap time.Duration, lineOf func(T) (string, bool)) (T, error) {
	for last, answered := "", time.Now(); ; {
		line, goesOn := lineOf(state)
		if !goesOn {
			return state, nil
		}
		if line != "" && line != last {
			to.a.progress(line)
			last = line
		}
		if !sleep.For(ctx, pollInterval) {
			return state, ctx.Err()
		}
		if next, err := requestOnce[T](ctx, to, path, nil); err == nil {
			state, answered = next, time.Now()
		} else if !isUnreachable(err) || time.Since(answered) > gap {
			return state, err
		}
	}
}

// isUnreachable reports whether no agent or no master answered.
func isUnreachable(err error) bool {
	exit, _ := errors.AsType[exitError](err)
	return exit.code == ExitUnreachable
}
