package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// rebalanceOutage is how long --wait goes on without an answer, as during a change of master.
const rebalanceOutage = time.Minute

func (a *app) rebalance() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Propose or make migrations that improve VM placement", Args: cobra.NoArgs,
		Long: `Propose the fewest live migrations that make every host failure survivable,
then those that repair placement rules, then those that relieve a host that has
been overloaded for ten minutes, and last those that spread the VMs evenly over
the hosts' memory. No migration makes the failover plan worse.

Nothing moves without --apply, unless migration.rebalance is auto. The master
makes one migration at a time, and checks each again just before it begins.`,
		Example: "  haven rebalance\n  haven rebalance --apply --wait\n  haven rebalance --cancel",
	}
	r := rebalancer{a.addActionFlags(cmd, "the reason, for the audit log")}
	apply := cmd.Flags().Bool("apply", false, "make the migrations")
	plan := cmd.Flags().String("plan", "", "with --apply, refuse unless the proposal still has this `ID`")
	wait := cmd.Flags().Bool("wait", false, "show progress until the rebalance ends")
	cancel := cmd.Flags().Bool("cancel", false, "stop the rebalance and its current migration")
	cmd.MarkFlagsMutuallyExclusive("cancel", "apply")
	cmd.MarkFlagsMutuallyExclusive("cancel", "wait")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var start *client.RebalanceAct
		switch {
		case cmd.Flags().Changed("plan") && (!*apply || *plan == ""):
			return usagef("--plan needs --apply, and the ID that 'haven rebalance' shows")
		case *cancel:
			return r.postAction(cmd.Context(), client.PathRebalanceCancel, client.Act{}, "The rebalance is cancelled. VMs that have moved stay where they are.")
		case *apply:
			act := r.withOperator(client.Act{})
			start = &client.RebalanceAct{By: act.By, Reason: act.Reason, Plan: *plan}
		}
		doc, v, err := r.fetchOrStart(cmd.Context(), start)
		if err != nil {
			return err
		}
		running := v.Run != nil && v.Run.State == client.RebalanceRunning
		switch {
		case a.json() && running && *wait: // follow prints the result.
		case a.json():
			a.printRaw(doc)
		case running:
			r.showRun(v, *wait)
		default:
			r.showProposal(v)
		}
		if running && *wait {
			return r.follow(cmd.Context(), v)
		}
		return nil
	}
	return a.limitWait(cmd)
}

// rebalancer implements 'haven rebalance'.
type rebalancer struct{ *actFlags }

// fetchOrStart returns the state, after starting a run if start is set.
func (r rebalancer) fetchOrStart(ctx context.Context, start *client.RebalanceAct) (doc []byte, v client.Rebalance, err error) {
	s, err := r.dial(ctx)
	if err != nil {
		return nil, v, err
	}
	defer s.close()
	if start != nil {
		doc, err = s.post(client.PathRebalance, start)
	} else {
		doc, err = s.get(client.PathRebalance)
	}
	if err == nil {
		v, err = decode[client.Rebalance](doc)
	}
	return doc, v, err
}

func (r rebalancer) showMoves(moves []client.RebalanceMove) {
	t := newTable("VM", "MEMORY", "FROM", "TO")
	for _, m := range moves {
		t.row([]string{m.Name, formatMemory(m.MemoryMiB), string(m.From), string(m.To)}, "because "+m.Why)
	}
	r.a.printTable(t)
}

func (r rebalancer) showRun(v client.Rebalance, following bool) {
	r.showMoves(v.Run.Moves)
	if r.a.printf("\n"); !following {
		r.a.printWrapped("", v.Sentence)
		r.a.printf("To follow it, run: haven rebalance --wait\n")
	}
}

func (r rebalancer) showProposal(v client.Rebalance) {
	a := r.a
	a.printWrapped("", v.Sentence)
	if v.Blocked != "" {
		a.printf("For details, run: haven status\n")
	}
	if len(v.Moves) > 0 {
		a.printf("\n")
		r.showMoves(v.Moves)
	}
	if len(v.Remaining) > 0 || v.Run != nil || v.Load != "" {
		a.printf("\n")
	}
	if v.Load != "" {
		a.printField("Load", v.Load)
	}
	for _, problem := range v.Remaining {
		a.printField("Unsolved", problem)
	}
	if run := v.Run; run != nil {
		a.printField("Last run", formatAge(client.MillisOf(max(0, a.Now().Sub(run.EndedAt))))+" ago, "+rebalanceResult(run))
	}
	if len(v.Moves) == 0 {
		return
	}
	if a.printf("\n"); v.Mode == "auto" {
		a.printWrapped("", "Haven rebalances by itself once the cluster has been quiet for a while, but not with VMs that migrated in the last six hours.")
	}
	a.printf("To migrate now, run: haven rebalance --apply --plan %s --wait\n", v.Plan)
}

func rebalanceResult(run *client.RebalanceRun) string {
	all := plain.Count(len(run.Moves), "migration")
	if run.State == client.RebalanceDone {
		return "finished after " + all
	}
	return fmt.Sprintf("stopped after %d of %s: %s", run.Done, all, run.Detail)
}

// follow prints the progress of a run until it ends.
func (r rebalancer) follow(ctx context.Context, v client.Rebalance) error {
	shown, answered := "", time.Now()
	for v.Run.State == client.RebalanceRunning {
		if v.Sentence != shown {
			shown = v.Sentence
			r.a.progress(shown)
		}
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
		switch _, next, err := r.fetchOrStart(ctx, nil); {
		case err != nil && time.Since(answered) > rebalanceOutage:
			return fmt.Errorf("cannot follow the rebalance, which may still be running: %w", err)
		case err != nil:
		case next.Run == nil || !next.Run.BegunAt.Equal(v.Run.BegunAt):
			return errors.New("the rebalance has ended, and its result was replaced. To see what moved, run: haven audit")
		default:
			v, answered = next, time.Now()
		}
	}
	if r.a.json() {
		if err := r.a.printJSON(v); err != nil {
			return err
		}
	}
	if v.Run.State != client.RebalanceDone {
		return errors.New("the rebalance " + rebalanceResult(v.Run))
	}
	r.a.progress("The rebalance " + rebalanceResult(v.Run) + ".")
	return nil
}
