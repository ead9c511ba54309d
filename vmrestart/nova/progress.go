package nova

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// snapshot is a server with its evacuations from one host, oldest first.
type snapshot struct {
	server
	records []evacuation
}

// snapshot reads a server and then its evacuations. In this order, an evacuation that
// begins or ends between the two reads counts as in progress.
func (c *Client) snapshot(ctx context.Context, id, from string) (s snapshot, err error) {
	s.server, err = c.server(ctx, id)
	if rest.Status(err) == http.StatusNotFound {
		// A proxy without a back end may answer 404 too, so see that Nova is there.
		_, err = c.services(ctx, from)
		return snapshot{State: "deleted"}, err
	}
	if err != nil {
		return s, err
	}
	s.records, err = c.evacuations(ctx, from, id)
	slices.SortFunc(s.records, func(a, b evacuation) int { return cmp.Compare(a.ID, b.ID) })
	return s, err
}

// Progress reads a server, its evacuations, and their events while it is on the failed host.
func (c *Client) Progress(ctx context.Context, g vmrestart.Guest, from, _ string) (p vmrestart.Progress, _ error) {
	s, err := c.snapshot(ctx, g.ID, from)
	switch {
	case err != nil:
	case s.deleted():
		p.Phase = vmrestart.PhaseGone
	case s.Host != from:
		p.Phase, p.Next, p.Detail = s.progressAfterEvacuation(g)
	default:
		if p, err = c.progressOnFailedHost(ctx, s); err == nil && !g.Stopped {
			p.OwnerStopped, err = c.ownerStopped(ctx, s.server)
		}
	}
	if err != nil {
		return vmrestart.Progress{}, err
	}
	if n := len(s.records); n > 0 {
		p.Attempt = strconv.FormatInt(s.records[n-1].ID, 10)
	}
	p.Host, p.Stopped, p.Detail = s.Host, s.State == "stopped", rest.Text(p.Detail, c.account.secret)
	return p, nil
}

// progressAfterEvacuation evaluates a server that has left the failed host.
func (s server) progressAfterEvacuation(listed vmrestart.Guest) (vmrestart.Phase, vmrestart.Step, string) {
	switch {
	case s.Task != "":
		return vmrestart.PhaseWorking, "", "its task state is " + s.Task
	case s.State == "error":
		return vmrestart.PhaseFailed, "", cmp.Or(s.Fault.Message, "it is in state ERROR on "+s.Host)
	case s.State == "active" && listed.Stopped: // Nova starts what it evacuates from state error
		return vmrestart.PhaseStranded, stepStop, ""
	}
	return vmrestart.PhaseDone, "", ""
}

// progressOnFailedHost reads the progress of a server that Nova still has on the failed host.
func (c *Client) progressOnFailedHost(ctx context.Context, s snapshot) (vmrestart.Progress, error) {
	if len(s.records) == 0 {
		return s.evaluate(attempts{}), nil
	}
	// Each evacuation makes one record, but an open one does not tell which evacuation uses it.
	n := 1
	if slices.ContainsFunc(s.records, evacuation.open) {
		n = len(slices.DeleteFunc(slices.Clone(s.records), func(e evacuation) bool { return e.Status == "completed" }))
	}
	tried, err := c.attempts(ctx, s.ID, n)
	if err != nil || tried.stage != stageFailed {
		return s.evaluate(tried), err
	}
	// The events are newer than the snapshot, and explain it only if it still holds.
	now, err := c.snapshot(ctx, s.ID, s.Host)
	if now.Host != s.Host || now.State != s.State || now.Task != s.Task || !slices.Equal(now.records, s.records) {
		return vmrestart.Progress{Phase: vmrestart.PhaseWorking, Detail: "its state is changing"}, err
	}
	return now.evaluate(tried), err
}

// evaluate decides the next step for a server on the failed host.
func (s snapshot) evaluate(tried attempts) vmrestart.Progress {
	p := vmrestart.Progress{Phase: vmrestart.PhaseWorking, Detail: tried.detail}
	failed, open := tried.stage == stageFailed, slices.ContainsFunc(s.records, evacuation.open)
	switch {
	case open && !failed: // Near its end, an evacuation shows the server as active, without a task, on the old host.
		p.Stalled = tried.stage == stageWaiting
	case slices.ContainsFunc(s.records, evacuation.rebuildBegun):
		p.Stalled, p.Detail = true, tried.detail+", but a target may have started the server; check where it runs"
	case failed && s.Task == "rebuilding" && (open || tried.isLastAction): // Nova has given up, and left the task state.
		p.Phase, p.Next, p.BeforeRestart = vmrestart.PhaseFailed, stepReset, stepReset
	case strings.HasPrefix(s.Task, "rebuild"): // Nova sets this before it creates the record.
		p.Detail = "its task state is " + s.Task
	case s.moving():
		p.Detail = "it was being migrated and may run on the destination; if it does not, set its state to error"
	case s.Task != "" || !slices.Contains([]string{"active", "stopped", "error"}, s.State):
		return vmrestart.Progress{Phase: vmrestart.PhaseStranded, Next: stepReset}
	case !tried.isLastAction:
		return vmrestart.Progress{Phase: vmrestart.PhaseStranded, Next: stepEvacuate}
	case s.State == "error" && s.records[len(s.records)-1].failed():
		p.Phase, p.Next, p.Detail = vmrestart.PhaseFailed, stepEvacuate, cmp.Or(s.Fault.Message, "the evacuation failed")
	default:
		p.Phase, p.Next, p.Detail = vmrestart.PhaseStranded, stepEvacuate, cmp.Or(s.Fault.Message, tried.detail)
	}
	return p
}
