package cloudstack

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven/vmrestart"
)

type host struct {
	ID, Name, IPAddress string
	State               string // of the agent's connection: Up, Disconnected, Alert, Down...
	ResourceState       string // the operator's: Enabled, Disabled, Maintenance, Degraded...
	HostHA              struct{ HAEnable bool }

	ZoneID, ClusterID, ClusterName string
	HAHost                         bool // it has the tag that ha.tag names
	// The totals include overprovisioning. CPU is in MHz.
	MemoryTotal, MemoryAllocated, CPUAllocatedValue float64
	CPUWithOverprovisioning                         string
}

// hosts lists the hypervisors. A name narrows the list to similar names; addresses have no filter.
func (c *Client) hosts(ctx context.Context, name string) ([]host, error) {
	filter := params{"type": "Routing"}
	if _, err := netip.ParseAddr(name); err != nil && name != "" {
		filter["name"] = name
	}
	return list[host](ctx, c, "listHosts", "host", filter)
}

func (c *Client) host(ctx context.Context, name string) (host, error) {
	all, err := c.hosts(ctx, name)
	if err != nil {
		return host{}, err
	}
	return hostNamed(all, name)
}

// hostNamed finds a host by its name or IP address.
func hostNamed(all []host, name string) (host, error) {
	found := slices.DeleteFunc(slices.Clone(all), func(h host) bool { return h.Name != name && h.IPAddress != name })
	switch len(found) {
	case 0:
		return host{}, fmt.Errorf("%w: CloudStack has no host with the name or address %q", vmrestart.ErrUnknownHost, name)
	case 1:
		return found[0], nil
	}
	return host{}, fmt.Errorf("%w: CloudStack has %d hosts named %q; use the IP address", vmrestart.ErrUnknownHost, len(found), name)
}

// disconnected reports whether CloudStack has given up the agent's connection. Until then,
// a forced stop waits for the agent's answer.
func (h host) disconnected() bool {
	return h.State == "Disconnected" || h.State == "Alert" || h.State == "Down"
}

// Host reads a host. Only an enabled host is declared degraded, because cancelling that
// enables a host whatever it was before. The VMs of other hosts are stopped one by one.
func (c *Client) Host(ctx context.Context, name string) (vmrestart.PlatformHost, error) {
	jobs, err := c.jobs(ctx) // first, so that the host's state is not older than the end of a job
	if err != nil {
		return vmrestart.PlatformHost{}, err
	}
	h, err := c.host(ctx, name)
	if err != nil {
		return vmrestart.PlatformHost{}, err
	}
	last, err := c.lastJob(ctx, jobs, h.ID, "")
	if err != nil {
		return vmrestart.PlatformHost{}, err
	}
	p := vmrestart.PlatformHost{Marked: h.ResourceState == "Degraded"}
	switch {
	case h.State == "Up":
		p.DownStep, p.Prepares = stepReconnect, true
	case !h.disconnected(): // Both steps are refused while it is Connecting.
	case h.State != "Down" && h.ResourceState == "Enabled":
		p.DownStep, p.RecoversAll = stepDegrade, true
	default:
		p.Down = true
	}
	switch {
	case last.is(jobPending):
		p.DownStep, p.Joining, p.Detail = "", !p.Marked, "job "+last.JobID+" is in progress"
	case p.Marked: // CloudStack refuses the agent of a degraded host, so this cannot wait for Up.
		p.UpStep = stepCancelDegraded
	case h.State != "Up":
		p.Joining, p.Detail = true, fmt.Sprintf("CloudStack has %s in state %s", name, h.State)
	}
	return p, nil
}
