package nova

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// The steps of a recovery through Nova. The ledger stores these names, so they must not change.
const (
	stepForceDown vmrestart.Step = "force-down"
	stepForceUp   vmrestart.Step = "force-up"
	stepReset     vmrestart.Step = "reset-state"
	stepEvacuate  vmrestart.Step = "evacuate"
	stepStop      vmrestart.Step = "stop"
)

// Send makes one call. Nova has no jobs. It would accept a second evacuation while the first
// is in progress, so Send reads the server once more and refuses a step that is not the next.
func (c *Client) Send(ctx context.Context, call vmrestart.Call) (string, error) {
	var err error
	if call.Step == stepForceDown || call.Step == stepForceUp {
		err = c.setForcedDown(ctx, call.Host, call.Step == stepForceDown)
	} else {
		err = c.sendServerAction(ctx, call)
	}
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", call.Step, cmp.Or(call.Guest.Name, call.Guest.ID, call.Host), err)
	}
	return "", nil
}

// sendServerAction sends an action to a server.
func (c *Client) sendServerAction(ctx context.Context, call vmrestart.Call) (err error) {
	var body string
	switch call.Step {
	case vmrestart.StepRestart:
		body, err = `{"reboot": {"type": "HARD"}}`, c.prepareRestart(ctx, call)
	case stepReset:
		body, err = `{"os-resetState": {"state": "error"}}`, c.checkNext(ctx, call)
	case stepEvacuate:
		body, err = `{"evacuate": {}}`, c.checkNext(ctx, call)
	case stepStop:
		body, err = `{"os-stop": null}`, c.checkNext(ctx, call)
	default:
		err = fmt.Errorf("unknown step %q", call.Step)
	}
	if err != nil {
		return rest.NotSent(err)
	}
	_, err = c.request(ctx, compute(microversion), http.MethodPost, "/servers/"+url.PathEscape(call.Guest.ID)+"/action", []byte(body))
	return err
}

func (c *Client) checkNext(ctx context.Context, call vmrestart.Call) error {
	p, err := c.Progress(ctx, call.Guest, call.Host, "")
	if err == nil && p.Next != call.Step {
		return fmt.Errorf("not sent, because the server has changed: its recovery is %s", p.Phase)
	}
	return err
}
