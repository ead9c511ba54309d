package nova

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// action is an entry of a server's history.
type action struct {
	Action  string
	User    string `json:"user_id"`
	Request string `json:"request_id"`
}

func (a action) evacuates() bool { return a.Action == "evacuate" }

// actions returns a server's history, newest first.
func (c *Client) actions(ctx context.Context, server string) ([]action, error) {
	var reply struct{ InstanceActions []action }
	if err := c.get(ctx, "/servers/"+url.PathEscape(server)+"/os-instance-actions", &reply); err != nil {
		return nil, fmt.Errorf("read the actions of server %s: %w", server, err)
	}
	return reply.InstanceActions, nil
}

// event is one service's part of an action. Its result is empty until it ends.
type event struct{ Event, Result, Traceback string }

// stage is how far an evacuation has come, by its events.
type stage int

const (
	stageWaiting    stage = iota // no target has begun, but one still may
	stageRebuilding              // a target works on it
	stageSucceeded
	stageFailed // no service works on it, and no message is on its way
)

// stageOf evaluates the events of one evacuation. The conductor asks Neutron and the scheduler,
// and then sends a message to the target without waiting for a reply.
func stageOf(events []event) (stage, string) {
	var conductor, target event
	for _, e := range events {
		switch e.Event {
		case conductor.Event, target.Event:
			return stageWaiting, "the message broker has delivered the evacuation twice; check where the server runs"
		case "rebuild_server":
			conductor = e
		case "compute_rebuild_instance":
			target = e
		}
	}
	switch {
	case target.Result == "Success":
		return stageSucceeded, "the target has rebuilt it"
	case target.Result == "Error":
		return stageFailed, "nova-compute on the target failed" + target.failedServiceSuffix()
	case target.Event != "":
		return stageRebuilding, "the target is rebuilding it"
	case conductor.Event == "":
		return stageWaiting, "nova-conductor has not received the evacuation; check it and the message broker"
	case conductor.Result == "":
		return stageWaiting, "no target has been chosen; check nova-scheduler, nova-conductor and Neutron"
	case conductor.Result == "Success":
		return stageWaiting, "the target has not received the evacuation; check its nova-compute and the message broker"
	case conductor.Traceback == "" || strings.Contains(conductor.Traceback, "nova/compute/rpcapi.py"):
		return stageWaiting, "nova-conductor failed, but may have sent the evacuation to a target; check its log"
	}
	return stageFailed, "nova-conductor failed" + conductor.failedServiceSuffix()
}

// failedServiceSuffix names the service in whose client an event failed.
func (e event) failedServiceSuffix() string {
	for _, client := range []struct{ file, name string }{
		{"network/neutron.py", "Neutron"},
		{"volume/cinder.py", "Cinder"},
		{"scheduler/rpcapi.py", "nova-scheduler"},
		{"scheduler/client/report.py", "Placement"},
	} {
		if strings.Contains(e.Traceback, client.file) {
			return " in a call to " + client.name
		}
	}
	return ""
}

// attempts sums up a server's latest evacuations.
type attempts struct {
	stage        stage
	detail       string
	isLastAction bool // the server has had no other action since
}

// attempts evaluates a server's last n evacuations. One that has not ended decides, and otherwise
// the newest: Nova runs several at once if it is asked to (P1).
func (c *Client) attempts(ctx context.Context, server string, n int) (attempts, error) {
	actions, err := c.actions(ctx, server)
	if err != nil {
		return attempts{}, err
	}
	sum := attempts{stageWaiting, "Nova has no events of its evacuation", len(actions) > 0 && actions[0].evacuates()}
	actions = slices.DeleteFunc(actions, func(a action) bool { return !a.evacuates() })
	for i, a := range actions[:min(n, len(actions))] {
		var reply struct{ InstanceAction struct{ Events []event } }
		if err := c.get(ctx, "/servers/"+url.PathEscape(server)+"/os-instance-actions/"+url.PathEscape(a.Request), &reply); err != nil {
			return attempts{}, fmt.Errorf("read the events of server %s: %w", server, err)
		}
		if at, detail := stageOf(reply.InstanceAction.Events); i == 0 || at == stageWaiting || at == stageRebuilding {
			sum.stage, sum.detail = at, detail
		}
		if sum.stage != stageFailed {
			break
		}
	}
	return sum, nil
}
