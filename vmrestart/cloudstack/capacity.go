package cloudstack

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// defaultThreshold is the share of a cluster's CPU or memory above which CloudStack refuses starts.
const defaultThreshold = 0.85

// scope is the zone or cluster of a setting. The zero value is for a global one.
type scope struct{ parameter, id string }

// setting reads a setting in lower case. It returns "" if there is none or the role may not read it.
func (c *Client) setting(ctx context.Context, name string, in scope) (string, error) {
	filter := params{"name": name}
	if in.id != "" {
		filter[in.parameter] = in.id
	}
	var reply struct {
		Configuration []struct{ Name, Value string }
	}
	if err := c.call(ctx, "listConfigurations", filter, &reply); err != nil && !isCommandDenied(err) {
		return "", err
	}
	for _, found := range reply.Configuration {
		if found.Name == name { // The filter matches parts of names.
			return strings.ToLower(found.Value), nil
		}
	}
	return "", nil
}

// usage returns how much CPU or memory a host has allocated, and how much it has.
func (h host) usage(resource string) (allocated, total float64) {
	if resource == "memory" {
		return h.MemoryAllocated, h.MemoryTotal
	}
	total, _ = strconv.ParseFloat(strings.ReplaceAll(h.CPUWithOverprovisioning, ",", "."), 64) // in the server's locale
	return h.CPUAllocatedValue, total
}

// checkCapacity reports each host whose VMs would not all start in its cluster. Another cluster may take VMs on
// zone-wide storage, but Haven cannot count on that.
func (c *Client) checkCapacity(ctx context.Context, all []host, names []string) (problems []vmrestart.PlatformProblem, err error) {
	read := map[[2]string]string{}
	setting := func(name string, in scope) string {
		key := [2]string{name, in.id}
		if _, known := read[key]; !known && err == nil {
			read[key], err = c.setting(ctx, name, in)
		}
		return read[key]
	}
	for _, name := range names {
		h, unknown := hostNamed(all, name)
		if unknown != nil || h.State != "Up" {
			continue
		}
		for _, resource := range []string{"memory", "CPU"} {
			if text, fix := shortage(all, h, resource, setting); text != "" {
				problems = append(problems, vmrestart.PlatformProblem{Kind: "capacity", Host: name, Text: text, Fix: fix, Blocking: true})
				break
			}
		}
	}
	return problems, err
}

// shortage returns why a resource would keep VMs of a failed host down, and the remedy.
func shortage(all []host, failed host, resource string, setting func(name string, in scope) string) (text, fix string) {
	need, size := failed.usage(resource)
	var used, total, reserved float64
	for _, h := range all {
		if h.ID == failed.ID || h.ClusterID != failed.ClusterID || h.State != "Up" || h.ResourceState != "Enabled" {
			continue
		}
		allocated, has := h.usage(resource)
		if used, total = used+allocated, total+has; h.HAHost {
			reserved += has - allocated
		}
	}
	cluster := "CloudStack cluster " + rest.Text(failed.ClusterName)
	switch {
	case need == 0 || size == 0:
		return "", ""
	case used+need > total:
		return fmt.Sprintf("the other hosts of %s have too little %s for the VMs", cluster, resource), "add a host to the cluster, or stop VMs"
	case setting("force.ha", scope{}) == "true" && setting("vm.ha.enabled", scope{"zoneid", failed.ZoneID}) != "false":
		return "", ""
	case used+need > total-reserved:
		return fmt.Sprintf("VMs without HA may not start: the spare %s of %s is on hosts that ha.tag reserves", resource, cluster),
			"in CloudStack, set force.ha to true or remove the HA tag from a host"
	case setting("cluster.threshold.enabled", scope{}) == "false":
		return "", ""
	}
	key := "cluster." + strings.ToLower(resource) + ".allocated.capacity.disablethreshold"
	limit, err := strconv.ParseFloat(setting(key, scope{"clusterid", failed.ClusterID}), 64)
	if err != nil {
		limit = defaultThreshold
	}
	if share := (used + need) / total; share > limit {
		return fmt.Sprintf("VMs without HA may not start: %s would have %.0f%% of its %s allocated, and refuses starts above %.0f%%", cluster, 100*share, resource, 100*limit),
			"in CloudStack, set cluster.threshold.enabled to false; the threshold then applies only to new VMs"
	}
	return "", ""
}
