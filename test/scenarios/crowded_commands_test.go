//go:build lab

package scenarios

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// commandLimit is the CLI's default timeout.
	commandLimit = 20 * time.Second
	// A read is repeated readRounds times, or until it has taken readBudget in all.
	readRounds = 7
	readBudget = 2 * time.Second
	// writeRounds is how often the commands that change a VM are run in turn.
	writeRounds = 3
	// exitUnhealthy is the exit code of a check that has run, and has found a problem.
	exitUnhealthy = 5
)

// dailyCommand is something that operators do every day.
type dailyCommand struct {
	name string
	// cli has the arguments of haven, and path the route. Either is empty if there is no such way.
	cli, path string
	// body is nil for a read.
	body any
	// done is set if the time runs until the VM is in some state.
	done func(client.VM) bool
}

func (c *crowdedSite) dailyReads(vm string) []dailyCommand {
	host := c.victim.Name
	return []dailyCommand{
		{name: "`version`, for comparison", cli: "version", path: "/healthz"},
		{name: "`status`", cli: "status", path: "/v1/status"},
		{name: "`status --check`", cli: "status --check", path: "/v1/status?fresh=true"},
		{name: "`hosts`", cli: "hosts", path: "/v1/hosts"},
		{name: "`vms`", cli: "vms", path: "/v1/vms"},
		{name: "A page of ten VMs", path: "/v1/vms?limit=10"},
		{name: "`vms VM`", cli: "vms " + vm},
		{name: "`vm show`", cli: "vm show " + vm, path: client.PathVM(vm)},
		{name: "`explain VM`", cli: "explain " + vm},
		{name: "`explain HOST`", cli: "explain " + host},
		{name: "`plan`", cli: "plan --fail " + host, path: "/v1/plan?fail=" + host},
		{name: "`capacity`", cli: "capacity", path: "/v1/capacity"},
		{name: "`incidents`", cli: "incidents", path: "/v1/incidents"},
		{name: "`events`", cli: "events"},
		{name: "`audit`", cli: "audit", path: client.PathAudit},
		{name: "`doctor`", cli: "doctor", path: "/v1/doctor"},
		{name: "Downtime", path: client.PathDowntime},
		{name: "The map", path: client.PathMap},
		{name: "Metrics", path: "/metrics"},
	}
}

// dailyWrites returns commands that, in this order, leave a VM that is shut off as it was.
func dailyWrites(vm string) []dailyCommand {
	policy := client.PathVMPolicy(vm)
	return []dailyCommand{{
		name: "`vm start`, until it runs", cli: "vm start " + vm, path: client.PathVM(vm) + "/start", body: client.Act{},
		done: func(v client.VM) bool { return v.State == haven.VMRunning && v.Phase == "owned" },
	}, {
		name: "`vm set`", cli: "vm set " + vm + " priority=high",
		path: policy, body: client.VMAct{Set: haven.Policy{Priority: haven.PriorityHigh}},
	}, {
		name: "`vm unprotect`", cli: "vm unprotect " + vm, path: policy, body: client.VMAct{Protect: "no"},
		done: func(v client.VM) bool { return !v.Protected },
	}, {
		name: "`vm protect`, until it is", cli: "vm protect " + vm, path: policy, body: client.VMAct{Protect: "yes"},
		done: func(v client.VM) bool { return v.Protected },
	}, {
		name: "`vm shutdown --force`, until it is off", cli: "vm shutdown --force " + vm,
		path: client.PathVM(vm) + "/shutdown", body: client.Act{Force: true},
		done: isShutOff,
	}}
}

// commandWay is the CLI or the API.
type commandWay struct {
	name   string
	offers func(dailyCommand) bool
	run    func(context.Context, dailyCommand) error
}

// timeCommands times the daily commands on the full host, which forwards most of them to the master.
func (c *crowdedSite) timeCommands(vm string) {
	c.t.Helper()
	ways := []commandWay{{
		name:   "CLI",
		offers: func(d dailyCommand) bool { return d.cli != "" },
		run:    func(ctx context.Context, d dailyCommand) error { return c.callCLI(ctx, d.cli) },
	}, {
		name:   "API",
		offers: func(d dailyCommand) bool { return d.path != "" },
		run:    func(ctx context.Context, d dailyCommand) error { return c.callAPI(ctx, d.path, d.body) },
	}}
	for _, read := range c.dailyReads(vm) {
		for _, way := range ways {
			if way.offers(read) {
				c.timeRead(way, read)
			}
		}
	}
	for _, way := range ways {
		c.timeWrites(way, vm)
	}
	c.timeStartByHand(vm)
}

// timeStartByHand times a start that passes through the start guard.
func (c *crowdedSite) timeStartByHand(vm string) {
	c.t.Helper()
	virsh := func(command string, done func(client.VM) bool) func(context.Context) error {
		return func(ctx context.Context) error {
			if _, err := c.full.Virsh(ctx, command, vm); err != nil {
				return err
			}
			return awaitAnswer(ctx, c, client.PathVM(vm), done)
		}
	}
	start := virsh("start", func(v client.VM) bool { return v.Desired == "running" })
	var starts, stops timing
	for range writeRounds {
		if !starts.take(c.t, commandLimit, start) || !stops.take(c.t, commandLimit, virsh("destroy", isShutOff)) {
			break
		}
	}
	c.note("`virsh start`, until Haven shows it, ms", starts.figure())
	c.note("`virsh destroy`, until Haven shows it, ms", stops.figure())
}

func (c *crowdedSite) timeRead(way commandWay, read dailyCommand) {
	c.t.Helper()
	var times timing
	begun := time.Now()
	for range readRounds {
		ok := times.take(c.t, commandLimit, func(ctx context.Context) error { return way.run(ctx, read) })
		if !ok || time.Since(begun) > readBudget {
			break
		}
	}
	c.note(fmt.Sprintf("%s, %s, ms", read.name, way.name), times.figure())
}

// timeWrites stops at the first command that does not succeed, because the next one needs its result.
func (c *crowdedSite) timeWrites(way commandWay, vm string) {
	c.t.Helper()
	writes := dailyWrites(vm)
	times := make([]timing, len(writes))
	for step := range writeRounds * len(writes) {
		write := writes[step%len(writes)]
		ok := times[step%len(writes)].take(c.t, commandLimit, func(ctx context.Context) error {
			if err := way.run(ctx, write); err != nil || write.done == nil {
				return err
			}
			return awaitAnswer(ctx, c, client.PathVM(vm), write.done)
		})
		if !ok {
			break
		}
	}
	for i, write := range writes {
		c.note(fmt.Sprintf("%s, %s, ms", write.name, way.name), times[i].figure())
	}
}

// callCLI runs haven on the full host. A check may find problems, such as the lab's missing root_squash.
func (c *crowdedSite) callCLI(ctx context.Context, args string) error {
	_, err := c.full.Exec(ctx, append([]string{binaries + "/haven"}, strings.Fields(args)...)...)
	exit, exited := errors.AsType[*exec.ExitError](err)
	if exited && exit.ExitCode() == exitUnhealthy {
		return nil
	}
	return err
}

// callAPI posts a body to the full host or, without one, reads a path there.
func (c *crowdedSite) callAPI(ctx context.Context, path string, body any) error {
	if body != nil {
		return c.api.Post(ctx, haven.HostID(c.full.Name), path, body, new(json.RawMessage))
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.full.Name+path, nil)
	if err != nil {
		return err
	}
	response, err := c.web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		problem, _ := io.ReadAll(response.Body)
		return fmt.Errorf("GET %s: %s: %s", path, response.Status, problem)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// awaitAnswer reads a path on the full host until the answer is as wanted. Unlike ask, it accepts slow answers, and
// pauses longer after them, so that it adds little to the load.
func awaitAnswer[T any](ctx context.Context, c *crowdedSite, path string, wanted func(T) bool) error {
	for {
		var answer T
		begun := time.Now()
		err := c.api.Get(ctx, haven.HostID(c.full.Name), path, &answer)
		if err == nil && wanted(answer) {
			return nil
		}
		if !sleep.For(ctx, max(20*time.Millisecond, 3*time.Since(begun))) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// timing has the durations of one operation.
type timing struct {
	times []time.Duration
	// problem is set once the operation has failed or timed out.
	problem string
}

// take times an operation, and reports whether it succeeded within the limit. Only an error fails the test.
func (tm *timing) take(t testing.TB, limit time.Duration, operation func(context.Context) error) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	begun := time.Now()
	err := operation(ctx)
	switch {
	case err == nil:
		tm.times = append(tm.times, time.Since(begun))
	case ctx.Err() != nil:
		tm.problem = fmt.Sprintf("over %d", limit.Milliseconds())
	default:
		tm.problem = "failed"
		t.Error(err)
	}
	return err == nil
}

func (tm *timing) figure() figure {
	if tm.problem != "" || len(tm.times) == 0 {
		return figure{missing: cmp.Or(tm.problem, notReached)}
	}
	return medianMillis(tm.times)
}
