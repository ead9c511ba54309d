package nova

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

const roleFix = "give the user, or its application credential, the admin role in its project"

// Check reports a missing admin role, unknown hosts, unfinished cleanups, and hosts that
// Masakari also recovers. It logs in again, because a cached token would hide a changed password.
func (c *Client) Check(ctx context.Context, hosts []string) ([]vmrestart.PlatformProblem, error) {
	s, err := c.login(ctx)
	if err != nil {
		return nil, fmt.Errorf("log in to Keystone: %w", err)
	}
	c.setSession(ctx, s)
	services, err := c.services(ctx, "")
	if rest.Status(err) == http.StatusForbidden {
		return []vmrestart.PlatformProblem{{Kind: "role", Text: err.Error(), Fix: roleFix, Blocking: true}}, nil
	}
	if err != nil {
		return nil, err
	}
	var problems []vmrestart.PlatformProblem
	if !s.admin {
		problems = append(problems, vmrestart.PlatformProblem{
			Kind: "role", Text: "the OpenStack user lacks the admin role, which Nova's default policy requires for evacuation", Fix: roleFix,
		})
	}
	var names []string
	for _, service := range services {
		names = append(names, service.Host)
	}
	for _, host := range hosts {
		if found, err := serviceOf(services, host); errors.Is(err, vmrestart.ErrUnknownHost) {
			problems = append(problems, vmrestart.PlatformProblem{Kind: "host", Host: host, Text: err.Error(), Fix: rest.NameHint(host, names), Blocking: true})
		} else if found.ForcedDown {
			problems = append(problems, c.checkCleanup(ctx, host)...)
		}
	}
	if s.endpoints[masakariService] == "" {
		return problems, nil
	}
	watched, err := c.checkMasakari(ctx, hosts)
	if err != nil {
		watched = append(watched, vmrestart.PlatformProblem{
			Kind: "competing-ha", Text: "Masakari is in the catalog, and its segments cannot be read: " + err.Error(),
			Fix: "make sure that no failover segment has a host of this cluster",
		})
	}
	return append(problems, watched...), nil
}

// checkCleanup reports a host that one start of nova-compute has not cleaned up. Each start
// completes only a server's newest open record, and a repeated evacuation can leave several.
func (c *Client) checkCleanup(ctx context.Context, host string) []vmrestart.PlatformProblem {
	records, _ := c.evacuations(ctx, host, "") // This is only advice; Host reports the error.
	completed := map[string]int64{}
	for _, e := range records {
		if e.Status == "completed" {
			completed[e.Server] = max(completed[e.Server], e.ID)
		}
	}
	if !slices.ContainsFunc(records, func(e evacuation) bool { return e.open() && e.ID < completed[e.Server] }) {
		return nil
	}
	return []vmrestart.PlatformProblem{{
		Kind: "cleanup", Host: host, Fix: "restart nova-compute on " + host,
		Text: "Nova still has an open record of a repeated evacuation from " + host + ", and closes only one per server at each start of nova-compute",
	}}
}

// checkMasakari reports the hosts that are in a failover segment.
func (c *Client) checkMasakari(ctx context.Context, hosts []string) ([]vmrestart.PlatformProblem, error) {
	segments, err := c.masakariList(ctx, "/segments")
	if err != nil {
		return nil, err
	}
	var problems []vmrestart.PlatformProblem
	for _, segment := range segments {
		members, err := c.masakariList(ctx, "/segments/"+url.PathEscape(segment.UUID)+"/hosts")
		if err != nil {
			return problems, err
		}
		for _, m := range members {
			if slices.Contains(hosts, m.Name) {
				problems = append(problems, vmrestart.PlatformProblem{
					Kind: "competing-ha", Host: m.Name, Fix: "remove the host from the segment",
					Text: fmt.Sprintf("Masakari has %s in failover segment %q, and may evacuate its servers too", m.Name, rest.Text(segment.Name)),
				})
			}
		}
	}
	return problems, nil
}

type masakariItem struct{ UUID, Name string }

// masakariList reads the first page, of up to 1000 segments or hosts.
func (c *Client) masakariList(ctx context.Context, path string) ([]masakariItem, error) {
	var page struct{ Segments, Hosts []masakariItem }
	err := c.read(ctx, api{service: masakariService}, path, &page)
	return append(page.Segments, page.Hosts...), err
}
