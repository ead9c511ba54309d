package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

const (
	// planBudget bounds the planning for one request. Hosts may be left unplanned, because each is checked
	// again when the roll reaches it.
	planBudget  = 3 * time.Second
	maxTimeout  = 24 * time.Hour
	maxProblems = 5 // in a refusal
)

// validTimeout validates a timeout from a request, which must lie between least and maxTimeout. It returns
// usual if the request gives none.
func validTimeout(name string, ms client.Millis, least, usual time.Duration) (time.Duration, error) {
	if ms != 0 && (ms < client.MillisOf(least) || ms > client.MillisOf(maxTimeout)) {
		return 0, api.BadRequest(fmt.Errorf("the %s must be between %s and %s", name, plain.Duration(least), plain.Duration(maxTimeout)))
	}
	return cmp.Or(ms.Duration(), usual), nil
}

func programsOf(q *client.RollRequest) [][]string {
	return slices.DeleteFunc([][]string{q.Run, q.Check}, func(argv []string) bool { return len(argv) == 0 })
}

// specOf checks the parts of a request that do not depend on the cluster.
func specOf(q *client.RollRequest, at time.Time) (spec ledger.RollSpec, err error) {
	if len(q.Run) == 0 && !q.Reboot {
		return spec, api.BadRequest(errors.New("a roll needs a program to run, a reboot or both"))
	}
	for _, argv := range programsOf(q) {
		if !filepath.IsAbs(argv[0]) || strings.ContainsFunc(strings.Join(argv, ""), unicode.IsControl) {
			return spec, api.BadRequest(fmt.Errorf("%q must be one line that begins with the absolute path of a program", strings.Join(argv, " ")))
		}
	}
	spec = ledger.RollSpec{ID: at.UTC().Format("20060102-150405"), By: q.By, Reason: q.Reason, At: at, Run: q.Run, Check: q.Check, Reboot: q.Reboot}
	if spec.RunTimeout, err = validTimeout("run timeout", q.RunTimeout, 5*time.Second, client.DefaultRunTimeout); err != nil {
		return spec, err
	}
	spec.BootTimeout, err = validTimeout("boot timeout", q.BootTimeout, 5*time.Second, client.DefaultBootTimeout)
	return spec, err
}

func (dr *Driver) serveRoll(ctx context.Context, c *api.Call) (any, error) {
	var q client.RollRequest
	return dr.serveOrForward(ctx, c, &q, &q.Act, func() (any, error) {
		if q.DryRun {
			dr.d.Audit.Skip(ctx)
		}
		spec, err := specOf(&q, c.At)
		if err != nil {
			return nil, err
		}
		dr.d.Audit.Describe(ctx, describe(&q))
		plan, err := dr.planRoll(ctx, &q, &spec)
		if err != nil || q.DryRun {
			return plan, err
		}
		if n := len(plan.Problems); n > 0 {
			n = min(n, maxProblems)
			why := client.WithCauses(errors.New(strings.Join(plan.Problems[:n], ". ")), plan.Causes[:n]...)
			return nil, api.Refused("the roll cannot start: %w. Nothing was changed", why)
		}
		err = dr.commitRequest(ctx, c, ledger.BeginRoll{RollSpec: spec})
		return dr.viewRoll(), err
	})
}

// describe returns a request for the audit log.
func describe(q *client.RollRequest) string {
	var parts []string
	for _, argv := range programsOf(q) {
		parts = append(parts, "run "+strings.Join(argv, " "))
	}
	if q.Reboot {
		parts = append(parts, "reboot")
	}
	if len(q.Stop) > 0 {
		parts = append(parts, "stop "+plain.JoinAtMost(q.Stop, 10))
	}
	return strings.Join(parts, ", ")
}

// planRoll completes spec, and returns what the roll would do and what is in its way.
func (dr *Driver) planRoll(ctx context.Context, q *client.RollRequest, spec *ledger.RollSpec) (plan client.Roll, err error) {
	problems := dr.d.Planner.Readiness().Problems
	if err := dr.withFacts(func(s *ledger.State, f *rollout.Facts) (err error) {
		if err := s.CheckNoPlannedWork(); err != nil {
			return api.Refused("%s", ledger.Reason(err))
		}
		if spec.Hosts, err = rollout.Order(s, f, q.Hosts); err != nil {
			return refused(err)
		}
		if spec.Stop, err = rollout.FindVMs(f, q.Stop); err != nil {
			return refused(err)
		}
		f.Problems = problems
		spec.Accepted = f.Accept(q.Force)
		plan = rollout.ViewRoll(s, &ledger.Rollout{RollSpec: *spec}, "")
		plan.ID, plan.State, plan.Summary = "", client.StatePlanned, "This is a dry run. Nothing was changed."
		addProblems(&plan, rollout.Problems(s, f, *spec)...)
		return nil
	}); err != nil {
		return plan, err
	}
	var checking sync.WaitGroup
	checking.Go(func() { dr.d.Master.CheckMigrations(ctx, 0, master.OnHosts(spec.Hosts...)) })
	for _, why := range dr.checkHostsCanRoll(ctx, spec.Hosts, programsOf(q)) {
		addProblems(&plan, errors.New(why))
	}
	checking.Wait()
	allPlanned := true
	for i, begun := 0, time.Now(); i < len(plan.Hosts) && err == nil; i++ {
		row := &plan.Hosts[i]
		if time.Since(begun) > planBudget {
			row.Risks = []string{"not planned for lack of time; plan a roll of only this host to see it"}
			allPlanned = false
			continue
		}
		err = dr.withFacts(func(s *ledger.State, f *rollout.Facts) error { // The ledger is locked per host, so that commits can proceed.
			f.Problems = problems
			host, obstacles := rollout.PlanHost(s, f, row.Host, spec.Stop)
			row.Moves, row.Risks = host.Moves, host.Risks
			addProblems(&plan, obstacles...)
			return nil
		})
	}
	plan.Detail = rollout.DescribeMigrations(plan.Hosts, allPlanned)
	return plan, err
}

// addProblems adds obstacles to a plan, each with one cause.
func addProblems(plan *client.Roll, problems ...error) {
	for _, err := range problems {
		cause := client.ErrorCause{Text: err.Error()}
		if known := client.CausesOf(err); len(known) > 0 {
			cause = known[0]
		}
		plan.Problems = append(plan.Problems, err.Error())
		plan.Causes = append(plan.Causes, cause)
	}
}

// checkHostsCanRoll returns why hosts could not run the programs or shut down.
func (dr *Driver) checkHostsCanRoll(ctx context.Context, hosts []haven.HostID, programs [][]string) []string {
	return callAll(ctx, hosts, func(ctx context.Context, host haven.HostID) string {
		why, err := dr.d.Peers.CanRoll.Call(ctx, host, peer.CanRollRequest{Programs: programs})
		return cmp.Or(whyFailed(err), why)
	})
}

// serveShutdown starts or plans a shutdown of the whole cluster. Problems in the cluster cause warnings
// instead of a refusal, because the power may be about to fail.
func (dr *Driver) serveShutdown(ctx context.Context, c *api.Call) (any, error) {
	var q client.ShutdownRequest
	return dr.serveOrForward(ctx, c, &q, &q.Act, func() (_ any, err error) {
		if q.DryRun {
			dr.d.Audit.Skip(ctx)
		}
		if err := checkWaitForGuests(&q, dr.d.Ledger.Level()); err != nil {
			return nil, err
		}
		cmd := ledger.BeginShutdown{By: q.By, Reason: q.Reason, At: c.At, WaitForGuests: q.WaitForGuests}
		if cmd.GuestTimeout, err = validTimeout("guest timeout", q.GuestTimeout, time.Second, client.DefaultGuestTimeout); err != nil {
			return nil, err
		}
		if cmd.StartWait, err = validTimeout("start wait", q.StartWait, rollout.MinStartWait, client.DefaultStartWait); err != nil {
			return nil, err
		}
		var v client.Shutdown
		if err := dr.withFacts(func(s *ledger.State, f *rollout.Facts) error { v = rollout.PlanShutdown(s, f); return nil }); err != nil {
			return nil, err
		}
		if !q.DryRun {
			if err := dr.commitRequest(ctx, c, cmd); err != nil {
				return nil, err
			}
			plan := v
			v = dr.viewShutdown()
			v.Order, v.Warnings = plan.Order, plan.Warnings
		}
		for _, why := range dr.checkHostsCanRoll(ctx, v.Hosts, nil) {
			v.Warnings = append(v.Warnings, "cannot power off "+why)
		}
		return v, nil
	})
}

// checkWaitForGuests refuses a request to wait for the guests that cannot be honoured.
func checkWaitForGuests(q *client.ShutdownRequest, level int) error {
	switch {
	case !q.WaitForGuests:
		return nil
	case q.GuestTimeout != 0:
		return api.BadRequest(errors.New("a shutdown that waits for its guests takes no guest timeout"))
	case level < ledger.WaitForGuestsLevel:
		return api.Refused("until all hosts are upgraded, a shutdown forces off the guests that take too long; choose that time with --guest-timeout")
	}
	return nil
}
