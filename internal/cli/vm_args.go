package cli

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// lastArg says what the last argument of "VM… [HOST]" names. A VM and a host may have the same name.
type lastArg struct {
	name         string
	isVM, isHost bool
}

// classifyLast looks the last of several arguments up. A single argument is always a VM.
func (t *target) classifyLast(ctx context.Context, args []string) (lastArg, error) {
	last := lastArg{name: args[len(args)-1]}
	if len(args) == 1 || last.name == "" {
		last.isVM = true
		return last, nil
	}
	vms, err := t.vmsCalled(ctx, last.name)
	if err != nil {
		return last, err
	}
	last.isVM = len(vms) > 0
	if _, invalid := haven.ParseHostID(last.name); invalid == nil {
		if _, last.isHost, err = t.fetchHost(ctx, last.name); err != nil {
			return last, err
		}
	}
	if !last.isVM && !last.isHost {
		return last, notFound("VM or host", last.name, slices.Concat(t.names(ctx, "VM"), t.names(ctx, "host")))
	}
	return last, nil
}

// vmsCalled returns the VMs that have a name or UUID.
func (t *target) vmsCalled(ctx context.Context, name string) ([]client.VM, error) {
	vms, err := fetch[[]client.VM](ctx, t, "/v1/vms?name="+url.QueryEscape(name))
	// An older master ignores the parameter, and lists all VMs.
	return slices.DeleteFunc(vms, func(v client.VM) bool { return !isCalled(v, name) }), err
}

func isCalled(v client.VM, name string) bool {
	return v.Name == name || (v.Domain != "" && v.Domain == name) || strings.EqualFold(string(v.VM), name)
}

// completeVMsAndHost offers the VMs for every argument, and the hosts too after the first.
func (a *app) completeVMsAndHost(to *target) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
		all, directive := completeVMs(to)(cmd, nil, word)
		if len(args) > 0 {
			hosts, _ := a.completeHosts(to)(cmd, nil, word)
			all = append(hosts, all...)
		}
		return all, directive
	}
}
