package cloudstack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// The steps of a recovery through CloudStack. The ledger stores these names, so they must not change.
const (
	stepReconnect      vmrestart.Step = "reconnect" // drops the agent's connection without an investigation
	stepDegrade        vmrestart.Step = "declare-degraded"
	stepCancelDegraded vmrestart.Step = "cancel-degraded"
	stepStop           vmrestart.Step = "stop"
	stepStart          vmrestart.Step = "start"
	stepMarkStopped    vmrestart.Step = "mark-stopped" // an ordinary stop of a VM that its host no longer has
)

// investigationTime is how long the HA worker is given to investigate a VM of a host that was Down.
// It then stops the VM by force, even if it has been started since. The API does not show this work.
const investigationTime = 30 * time.Second

// Progress returns the state and next step of the recovery of g from the failed host from.
// known is the job that the last Send returned, if any. The jobs are read before the VM, so
// that the VM's state includes the effect of every finished job.
func (c *Client) Progress(ctx context.Context, g vmrestart.Guest, from, known string) (vmrestart.Progress, error) {
	h, err := c.host(ctx, from)
	if err != nil {
		return vmrestart.Progress{}, err
	}
	jobs, err := c.jobs(ctx)
	if err != nil {
		return vmrestart.Progress{}, err
	}
	hostJob, err := c.lastJob(ctx, jobs, h.ID, "")
	if err != nil {
		return vmrestart.Progress{}, err
	}
	last, err := c.lastJob(ctx, jobs, g.ID, known)
	if err != nil {
		return vmrestart.Progress{}, err
	}
	v, exists, err := c.vm(ctx, g)
	if err != nil {
		return vmrestart.Progress{}, err
	}
	p := vmrestart.Progress{Phase: vmrestart.PhaseWorking, Job: last.JobID, Host: v.HostName, Stopped: v.State == "Stopped"}
	if last.listed { // Otherwise Attempt would change with what the caller knows.
		p.Attempt = last.JobID
	}
	stranded := v.HostID == h.ID && !p.Stopped
	if stranded {
		p.Host = from // which may be its address
	}
	switch {
	case !exists:
		p.Phase = vmrestart.PhaseGone
	case last.is(jobPending):
		p.Detail = "job " + last.JobID + " is in progress"
	case p.Stopped && g.Stopped, v.State == "Running" && !stranded:
		p.Phase = vmrestart.PhaseDone
	case p.Stopped:
		p.Phase, p.Next, p.ResumeDelay = vmrestart.PhaseStranded, stepStart, investigationTime
		p.Automatic, err = c.restartsItself(ctx, h, g, v)
	case v.State == "Error":
		p.Phase, p.Detail = vmrestart.PhaseFailed, "it is in state Error"
	case v.State == "Migrating" && stranded:
		p.Detail = "it was being migrated to " + from + " and may still run on its source; if it does not, stop it by force"
	case v.State == "Migrating":
		p.Detail = "it was being migrated to " + rest.Text(v.HostName) + " and may run there; if it does not, stop it by force"
	case !stranded, v.State == "Starting" && v.JobID != "": // A start moves on to the next host.
		p.Detail, p.Automatic = "it is in state "+rest.Text(v.State), v.State == "Starting"
	case hostJob.is(jobPending): // a forced stop could hit the copy that this job restarts
		p.Detail, p.Automatic = "CloudStack is stopping the VMs of "+from, true
	case !h.disconnected():
		p.Detail, p.Reconnected = "CloudStack is connected to "+from, v.State == "Running"
		p.BeforeRestart, err = c.beforeRestart(ctx, h, v)
	default: // The HA worker stops every VM of a host that is Down, wherever it runs by then.
		p.Phase, p.Next, p.Automatic = vmrestart.PhaseStranded, stepStop, h.State == "Down"
	}
	if p.Next != "" && last.is(jobFailed) {
		p.Phase, p.Detail = vmrestart.PhaseFailed, last.JobResult.ErrorText
	}
	return p, err
}

// restartsItself reports whether CloudStack's HA worker is expected to start a stopped VM. Unlike
// a start through the API, it may exceed the cluster's thresholds and use the hosts of ha.tag.
func (c *Client) restartsItself(ctx context.Context, h host, g vmrestart.Guest, v vm) (bool, error) {
	switch {
	case h.ResourceState != "Degraded" && h.State != "Down":
		return false, nil
	case v.HAEnable, g.Kind == kindRouter: // listRouters does not show HA; the default offering has it.
		return true, nil
	}
	forced, err := c.setting(ctx, "force.ha", scope{})
	return forced == "true", err
}

// beforeRestart returns the step that a VM needs if its host has rebooted. CloudStack leaves a
// missing VM with HA to the HA worker, so if that is turned off, the VM stays Running for ever.
func (c *Client) beforeRestart(ctx context.Context, h host, v vm) (vmrestart.Step, error) {
	if h.State != "Up" || v.State != "Running" || v.JobID != "" {
		return "", nil
	}
	if enabled, err := c.setting(ctx, "vm.ha.enabled", scope{"zoneid", h.ZoneID}); enabled != "false" {
		return "", err
	}
	return stepMarkStopped, nil
}

// Send starts one job. A forced stop acts on the VM wherever it runs by then, so Send reads
// the state once more and refuses a step that is not the next.
func (c *Client) Send(ctx context.Context, call vmrestart.Call) (string, error) {
	var started job
	command, p, err := c.prepare(ctx, call)
	if err != nil {
		err = rest.NotSent(err)
	} else if err = c.call(ctx, command, p, &started); err == nil && started.JobID == "" {
		err = errors.New("the reply names no job")
	}
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", call.Step, cmp.Or(call.Guest.Name, call.Guest.ID, call.Host), err)
	}
	return started.JobID, nil
}

// prepare returns the command for a call, and changes nothing.
func (c *Client) prepare(ctx context.Context, call vmrestart.Call) (string, params, error) {
	hostCommands := map[vmrestart.Step]string{
		stepReconnect: "reconnectHost", stepDegrade: "declareHostAsDegraded", stepCancelDegraded: "cancelHostAsDegraded",
	}
	if command, ok := hostCommands[call.Step]; ok {
		h, err := c.host(ctx, call.Host)
		return command, params{"id": h.ID}, err
	}
	k, err := kindOf(call.Guest)
	if err != nil {
		return "", nil, err
	}
	switch call.Step {
	case stepStop:
		return k.stop, params{"id": call.Guest.ID, "forced": "true"}, c.checkNext(ctx, call)
	case stepMarkStopped:
		return k.stop, params{"id": call.Guest.ID}, c.checkNext(ctx, call)
	case stepStart:
		return k.start, params{"id": call.Guest.ID}, c.checkNext(ctx, call)
	case vmrestart.StepRestart:
		return k.start, params{"id": call.Guest.ID}, c.checkRestart(ctx, call.Guest)
	default:
		return "", nil, fmt.Errorf("unknown step %q", call.Step)
	}
}

func (c *Client) checkNext(ctx context.Context, call vmrestart.Call) error {
	p, err := c.Progress(ctx, call.Guest, call.Host, "")
	if err == nil && p.Next != call.Step && p.BeforeRestart != call.Step {
		return fmt.Errorf("not sent, because the VM has changed: its recovery is %s", p.Phase)
	}
	return err
}

// checkRestart returns an error until CloudStack has the VM as Stopped. CloudStack notices
// a crash at its agent's next report.
func (c *Client) checkRestart(ctx context.Context, g vmrestart.Guest) error {
	v, exists, err := c.vm(ctx, g)
	switch {
	case err != nil:
		return err
	case !exists:
		return errors.New("not sent, because the VM was destroyed")
	case v.State != "Stopped":
		return fmt.Errorf("not sent, because CloudStack has the VM in state %s", rest.Text(v.State))
	}
	return nil
}
