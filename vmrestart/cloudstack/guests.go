package cloudstack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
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

// The ledger stores the names of kinds.
const (
	kindRouter   = "router"
	kindBalancer = "internallb"
)

// kinds returns the kinds in the order of their recovery.
func kinds() []kind {
	return []kind{
		{kindRouter, "listRouters", "router", "stopRouter", "startRouter", true},
		{"systemvm", "listSystemVms", "systemvm", "stopSystemVm", "startSystemVm", false},
		{kindBalancer, "listInternalLoadBalancerVMs", "internalloadbalancervm", "stopInternalLoadBalancerVM", "startInternalLoadBalancerVM", true},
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
	JobID                               string // an unfinished API job of any account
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
		if k.name == kindBalancer && filter["id"] == "" && isCommandDenied(err) {
			return nil, nil // Check warns of such a role. It must not keep the other VMs down.
		}
		if err != nil {
			return nil, err
		}
		for _, v := range found { // some releases list an account's VMs both times
			if !slices.ContainsFunc(all, func(seen vm) bool { return seen.ID == v.ID }) {
				all = append(all, v)
			}
		}
		if filter["id"] != "" && len(all) > 0 {
			break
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
	if isNotFound(err) {
		return vm{}, false, nil
	}
	i := slices.IndexFunc(found, func(v vm) bool { return v.ID == g.ID })
	if i < 0 {
		return vm{}, false, err
	}
	return found[i], !slices.Contains([]string{"Destroyed", "Expunging", "Expunged"}, found[i].State), nil
}

// isNotFound reports whether an error says that an ID names nothing.
func isNotFound(err error) bool {
	return rest.Status(err) == statusBadParameter && strings.Contains(err.Error(), "does not exist")
}

// isCommandDenied reports whether an error says that the role lacks a command.
func isCommandDenied(err error) bool {
	status := rest.Status(err)
	return status == statusNoCommand || (status == http.StatusUnauthorized && strings.Contains(err.Error(), "not available"))
}

// Guests lists a host's routers, system VMs, load balancers and users' VMs. A stopped VM has no
// host, so this must be read before the host is declared degraded.
func (c *Client) Guests(ctx context.Context, name string) ([]vmrestart.Guest, error) {
	guests, _, err := c.FindGuests(ctx, name, nil)
	return guests, err
}

// FindGuests is Guests, and also looks up the VMs that the host last reported. CloudStack lists a
// migrating VM on its destination, and puts it back if the migration fails, so that one counts as
// the host's. The others that have left the host are returned separately.
func (c *Client) FindGuests(ctx context.Context, name string, reported []haven.VMID) (guests, departed []vmrestart.Guest, err error) {
	h, err := c.host(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	wanted := map[string]bool{}
	for _, id := range reported {
		wanted[string(id)] = true
	}
	for _, k := range kinds() {
		found, err := c.vms(ctx, k, params{"hostid": h.ID})
		if err != nil {
			return nil, nil, err
		}
		for _, v := range found {
			if v.HostID == h.ID && v.State != "Stopped" { // It may have moved during the query.
				guests = append(guests, v.guest(k, h))
				delete(wanted, v.ID)
			}
		}
	}
	for _, k := range slices.Backward(kinds()) { // Most are users' VMs.
		found, err := c.vmsByID(ctx, k, slices.Sorted(maps.Keys(wanted)))
		if err != nil {
			return nil, nil, err
		}
		for _, v := range found {
			if g := v.guest(k, h); v.HostID == h.ID || g.Moving {
				guests = append(guests, g)
			} else {
				departed = append(departed, g)
			}
			delete(wanted, v.ID)
		}
	}
	return guests, departed, nil
}

// vmsByID returns those of the VMs that exist and are of a kind.
func (c *Client) vmsByID(ctx context.Context, k kind, ids []string) (all []vm, err error) {
	if k.name == "" && len(ids) > 1 {
		if all, err = c.vms(ctx, k, params{"ids": strings.Join(ids, ",")}); !isNotFound(err) { // One unknown ID fails the request.
			return all, err
		}
	}
	for _, id := range ids {
		found, err := c.vms(ctx, k, params{"id": id})
		if err != nil && !isNotFound(err) && !isCommandDenied(err) {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func (v vm) guest(k kind, failed host) vmrestart.Guest {
	// Without a job, a stop on a disconnected host is CloudStack's own, and not the owner's.
	stopped := v.State == "Stopped" || (v.State == "Stopping" && (v.JobID != "" || v.HostID != failed.ID || !failed.disconnected()))
	g := vmrestart.Guest{
		ID: v.ID, Name: rest.Text(cmp.Or(v.DisplayName, v.Name)), Domain: cmp.Or(v.InstanceName, v.Name),
		State: v.State, Kind: k.name, System: k.name != "", Stopped: stopped, Moving: v.State == "Migrating",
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
