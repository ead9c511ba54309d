package cloudstack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// kind is a kind of VM, each of which has commands of its own.
type kind struct {
	name              string // as in Guest.Kind
	list, key         string
	stop, start       string
	belongsToAccounts bool
}

// kinds returns the kinds in the order of their recovery.
func kinds() []kind {
	return []kind{
		{"router", "listRouters", "router", "stopRouter", "startRouter", true},
		{"systemvm", "listSystemVms", "systemvm", "stopSystemVm", "startSystemVm", false},
		{"", "listVirtualMachines", "virtualmachine", "stopVirtualMachine", "startVirtualMachine", true},
	}
}

func kindOf(g vmrestart.Guest) (kind, error) {
	for _, k := range kinds() {
		if k.name == g.Kind {
			return k, nil
		}
	}
	return kind{}, fmt.Errorf("unknown kind of VM %q", g.Kind)
}

type vm struct {
	ID, Name, DisplayName, InstanceName string
	State, HostID, HostName             string
	HAEnable                            bool
	AffinityGroup                       []struct{ ID string }
	Tags                                []struct{ Key, Value string }
}

// vms lists the VMs of all accounts and then those of all projects, which listall leaves out.
func (c *Client) vms(ctx context.Context, k kind, filter params) ([]vm, error) {
	scopes := []params{{}}
	if k.belongsToAccounts {
		scopes = []params{{"listall": "true"}, {"listall": "true", "projectid": "-1"}}
	}
	var all []vm
	for _, scope := range scopes {
		maps.Copy(scope, filter)
		found, err := list[vm](ctx, c, k.list, k.key, scope)
		if err != nil {
			return nil, err
		}
		for _, v := range found { // some releases list an account's VMs both times
			if !slices.ContainsFunc(all, func(seen vm) bool { return seen.ID == v.ID }) {
				all = append(all, v)
			}
		}
	}
	return all, nil
}

// vm reads one VM. It returns false if the VM was destroyed.
func (c *Client) vm(ctx context.Context, g vmrestart.Guest) (vm, bool, error) {
	k, err := kindOf(g)
	if err != nil {
		return vm{}, false, err
	}
	found, err := c.vms(ctx, k, params{"id": g.ID})
	if missing(err) {
		return vm{}, false, nil
	}
	i := slices.IndexFunc(found, func(v vm) bool { return v.ID == g.ID })
	if i < 0 {
		return vm{}, false, err
	}
	return found[i], !slices.Contains([]string{"Destroyed", "Expunging", "Expunged"}, found[i].State), nil
}

// missing reports whether an error says that an ID names nothing.
func missing(err error) bool {
	return rest.Status(err) == statusBadParameter && strings.Contains(err.Error(), "does not exist")
}

// Guests lists a host's routers, system VMs and users' VMs. A stopped VM has no host, so this
// must be read before the host is declared degraded.
func (c *Client) Guests(ctx context.Context, name string) ([]vmrestart.Guest, error) {
	h, err := c.host(ctx, name)
	if err != nil {
		return nil, err
	}
	var guests []vmrestart.Guest
	for _, k := range kinds() {
		found, err := c.vms(ctx, k, params{"hostid": h.ID})
		if err != nil {
			return nil, err
		}
		for _, v := range found {
			if v.HostID == h.ID && v.State != "Stopped" { // the filter also matches a VM's last host
				guests = append(guests, v.guest(k))
			}
		}
	}
	return guests, nil
}

func (v vm) guest(k kind) vmrestart.Guest {
	g := vmrestart.Guest{
		ID: v.ID, Name: rest.Text(cmp.Or(v.DisplayName, v.Name)), Domain: cmp.Or(v.InstanceName, v.Name),
		State: v.State, Kind: k.name, System: k.name != "", Stopped: v.State == "Stopping", Moving: v.State == "Migrating",
	}
	if id, err := haven.ParseVMID(v.ID); err == nil {
		g.VM = id
	}
	// haenable is false unless the offering sets it, so false is not the owner's refusal.
	if v.HAEnable || g.System {
		g.HA = new(true)
	}
	for _, group := range v.AffinityGroup {
		g.Groups = append(g.Groups, group.ID)
	}
	for _, tag := range v.Tags {
		if tag.Key == "haven:priority" {
			g.Priority = rest.Text(tag.Value)
		}
	}
	return g
}
