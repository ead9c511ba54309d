package nova

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

// unknownGroup stands for groups that cannot be read, so that their servers are evacuated in turn.
const unknownGroup = "unknown"

// groups returns the server groups of each server. The list of all groups fails if any member
// is in a cell that is down; the servers are then read one by one.
func (c *Client) groups(ctx context.Context, servers []server) (map[string][]string, error) {
	first, cancel := withDeadlineFraction(ctx, 2)
	defer cancel()
	of, err := c.allGroups(first)
	if !cellMayBeDown(err) {
		return of, err
	}
	second, cancel := withDeadlineFraction(ctx, 2)
	defer cancel()
	of, err = map[string][]string{}, nil
	for _, s := range servers {
		var reply struct {
			Server struct {
				Groups []string `json:"server_groups"`
			}
		}
		if err == nil {
			err = c.read(second, compute(withServerGroups), "/servers/"+url.PathEscape(s.ID), &reply)
		}
		if of[s.ID] = reply.Server.Groups; err != nil {
			of[s.ID] = []string{unknownGroup}
		}
	}
	return of, nil
}

// allGroups reads a list that has offsets and no links.
func (c *Client) allGroups(ctx context.Context) (map[string][]string, error) {
	of, offset := map[string][]string{}, 0
	for range maxPages {
		var page struct {
			Groups []struct {
				ID      string
				Members []string
			} `json:"server_groups"`
		}
		if err := c.get(ctx, "/os-server-groups?all_projects=true&offset="+strconv.Itoa(offset), &page); err != nil {
			return nil, err
		}
		if len(page.Groups) == 0 {
			return of, nil
		}
		for _, g := range page.Groups {
			for _, member := range g.Members {
				of[member] = append(of[member], g.ID)
			}
		}
		offset += len(page.Groups)
	}
	return nil, fmt.Errorf("more than %d pages", maxPages)
}
