package nova

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// The ledger stores these names.
const (
	stepForceDown vmrestart.Step = "force-down"
	stepForceUp   vmrestart.Step = "force-up"
	stepReset     vmrestart.Step = "reset-state"
	stepEvacuate  vmrestart.Step = "evacuate"
	stepStop      vmrestart.Step = "stop"
)

// Progress reads a server and then its evacuations. In this order, an evacuation that
// begins or ends between the two reads counts as in progress.
func (c *Client) Progress(ctx context.Context, g vmrestart.Guest, from, _ string) (vmrestart.Progress, error) {
	s, err := c.server(ctx, g.ID)
	if rest.Status(err) == http.StatusNotFound {
		// A proxy without a back end may answer 404 too, so see that Nova is there.
		if _, err := c.services(ctx, from); err != nil {
			return vmrestart.Progress{}, err
		}
		return vmrestart.Progress{Phase: vmrestart.PhaseGone}, nil
	}
	if err != nil {
		return vmrestart.Progress{}, err
	}
	records, err := c.evacuations(ctx, from, g.ID)
	if err != nil {
		return vmrestart.Progress{}, err
	}
	var newest evacuation
	p := vmrestart.Progress{Host: s.Host, Stopped: s.State == "stopped"}
	if len(records) > 0 {
		newest = slices.MaxFunc(records, func(a, b evacuation) int { return cmp.Compare(a.ID, b.ID) })
		p.Attempt = strconv.FormatInt(newest.ID, 10)
	}
	switch {
	case s.deleted():
		p.Phase = vmrestart.PhaseGone
	case s.Host != from:
		p.Phase, p.Next, p.Detail = s.elsewhere(g)
	case slices.ContainsFunc(records, evacuation.open):
		// Near its end, an evacuation shows the server as active, without a task, on the old host.
		p.Phase, p.Detail = vmrestart.PhaseWorking, "Nova has accepted an evacuation and not finished it"
	default:
		p.Phase, p.Next, p.Detail = s.stranded(newest)
	}
	p.Detail = rest.Text(p.Detail, c.account.secret)
	if s.Host == from && !g.Stopped && !s.deleted() {
		p.OwnerStopped, err = c.ownerStopped(ctx, s)
	}
	return p, err
}

// elsewhere evaluates a server that has left the failed host.
func (s server) elsewhere(listed vmrestart.Guest) (vmrestart.Phase, vmrestart.Step, string) {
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

// stranded evaluates a server on the failed host that has no open evacuation.
func (s server) stranded(newest evacuation) (vmrestart.Phase, vmrestart.Step, string) {
	switch {
	case strings.HasPrefix(s.Task, "rebuild"): // Nova sets this before it creates the record
		return vmrestart.PhaseWorking, "", "its task state is " + s.Task
	case s.moving():
		return vmrestart.PhaseWorking, "", "it was being migrated and may run on the destination; if it does not, set its state to error"
	case s.Task != "" || !slices.Contains([]string{"active", "stopped", "error"}, s.State):
		return vmrestart.PhaseStranded, stepReset, ""
	case s.State == "error" && newest.failed():
		return vmrestart.PhaseFailed, stepEvacuate, cmp.Or(s.Fault.Message, "the evacuation failed")
	}
	return vmrestart.PhaseStranded, stepEvacuate, ""
}

// Send makes one call. Nova has no jobs. It would accept a second evacuation while the first
// is in progress, so Send reads the server once more and refuses a step that is not the next.
func (c *Client) Send(ctx context.Context, call vmrestart.Call) (string, error) {
	method, path, body, err := c.prepare(ctx, call)
	if err != nil {
		err = rest.NotSent(err)
	} else {
		_, err = c.request(ctx, computeService, method, path, []byte(body))
	}
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", call.Step, cmp.Or(call.Guest.Name, call.Guest.ID, call.Host), err)
	}
	return "", nil
}

// prepare returns the request for a call, and changes nothing.
func (c *Client) prepare(ctx context.Context, call vmrestart.Call) (method, path, body string, err error) {
	switch call.Step {
	case stepForceDown, stepForceUp:
		s, err := c.service(ctx, call.Host)
		return http.MethodPut, "/os-services/" + url.PathEscape(s.ID), fmt.Sprintf(`{"forced_down": %t}`, call.Step == stepForceDown), err
	case vmrestart.StepRestart:
		body, err = `{"reboot": {"type": "HARD"}}`, c.checkRestart(ctx, call)
	case stepReset:
		body, err = `{"os-resetState": {"state": "error"}}`, c.checkNext(ctx, call)
	case stepEvacuate:
		body, err = `{"evacuate": {}}`, c.checkNext(ctx, call)
	case stepStop:
		body, err = `{"os-stop": null}`, c.checkNext(ctx, call)
	default:
		err = fmt.Errorf("unknown step %q", call.Step)
	}
	return http.MethodPost, "/servers/" + url.PathEscape(call.Guest.ID) + "/action", body, err
}

func (c *Client) checkNext(ctx context.Context, call vmrestart.Call) error {
	p, err := c.Progress(ctx, call.Guest, call.Host, "")
	if err == nil && p.Next != call.Step {
		return fmt.Errorf("not sent, because the server has changed: its recovery is %s", p.Phase)
	}
	return err
}

// checkRestart allows state stopped, which Nova records soon after a domain has crashed.
func (c *Client) checkRestart(ctx context.Context, call vmrestart.Call) error {
	s, err := c.server(ctx, call.Guest.ID)
	switch {
	case err != nil:
		return err
	case s.Host != call.Host:
		return fmt.Errorf("not sent, because the server is no longer on %s", call.Host)
	case s.Task != "":
		return fmt.Errorf("not sent, because its task state is %s", rest.Text(s.Task))
	}
	return nil
}
