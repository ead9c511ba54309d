package cloudstack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

const roleFix = "use the keys of a root administrator, on CloudStack 4.16 or later"

// Check reports commands that the account may not use, unknown hosts, hosts with Host HA, and
// hosts whose VMs CloudStack would refuse to start elsewhere in their cluster.
func (c *Client) Check(ctx context.Context, names []string) ([]vmrestart.PlatformProblem, error) {
	lacking, err := c.missingCommands(ctx)
	if err != nil {
		return nil, err
	}
	var problems []vmrestart.PlatformProblem
	if len(lacking) > 0 {
		text, blocking := "the CloudStack account cannot use "+strings.Join(lacking, ", "), slices.ContainsFunc(lacking, essential)
		problems = append(problems, vmrestart.PlatformProblem{Kind: "role", Text: text, Fix: roleFix, Blocking: blocking})
		if blocking {
			return problems, nil
		}
	}
	all, err := c.hosts(ctx, "")
	if err != nil {
		return nil, err
	}
	var known []string
	for _, h := range all {
		known = append(known, h.Name)
	}
	for _, name := range names {
		h, err := hostNamed(all, name)
		if err != nil {
			problems = append(problems, vmrestart.PlatformProblem{Kind: "host", Host: name, Text: err.Error(), Fix: rest.NameHint(name, known), Blocking: true})
		} else if h.HostHA.HAEnable {
			problems = append(problems, vmrestart.PlatformProblem{
				Kind: "competing-ha", Host: name, Blocking: true, Fix: "turn it off with disableHAForHost",
				Text: fmt.Sprintf("CloudStack's Host HA is enabled for %s, and may power the host on after Haven has fenced it", name),
			})
		}
	}
	full, err := c.checkCapacity(ctx, all, names)
	return append(problems, full...), err
}

// essential reports whether the recovery of users' VMs needs a command.
func essential(command string) bool {
	return command != "listConfigurations" && !strings.Contains(command, "InternalLoadBalancer")
}

// missingCommands returns the commands of a recovery that are missing from the account's list.
func (c *Client) missingCommands(ctx context.Context) ([]string, error) {
	var reply struct{ API []struct{ Name string } }
	if err := c.call(ctx, "listApis", nil, &reply); isCommandDenied(err) {
		return []string{"listApis"}, nil
	} else if err != nil {
		return nil, err
	}
	needed := []string{"listHosts", "reconnectHost", "declareHostAsDegraded", "cancelHostAsDegraded", "listAsyncJobs", "queryAsyncJobResult", "listConfigurations"}
	for _, k := range kinds() {
		needed = append(needed, k.list, k.stop, k.start)
	}
	return slices.DeleteFunc(needed, func(name string) bool { return slices.Contains(reply.API, struct{ Name string }{name}) }), nil
}
