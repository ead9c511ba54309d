package nova

import (
	"context"
	"fmt"
	"net/url"
	"slices"
)

// evacuation is a migration record. Its status goes from accepted over pre-migrating to done,
// or to error or failed. It becomes completed when the source's nova-compute next starts.
//
// An unexpected error leaves the record accepted. The next evacuation of the server may then
// use that record, and leave its own accepted.
type evacuation struct {
	ID     int64
	UUID   string
	Status string
	Server string `json:"instance_uuid"`
	Type   string `json:"migration_type"`
	Source string `json:"source_compute"`
}

func (e evacuation) open() bool { return e.Status != "completed" && !e.failed() }

// rebuildBegun reports whether a target has begun to rebuild the server, and may run it.
func (e evacuation) rebuildBegun() bool { return e.open() && e.Status != "accepted" }

func (e evacuation) failed() bool { return e.Status == "error" || e.Status == "failed" }

// evacuations lists the evacuations from a host, of one server or of all.
func (c *Client) evacuations(ctx context.Context, host, server string) ([]evacuation, error) {
	query := url.Values{"migration_type": {"evacuation"}}
	if server != "" {
		query.Set("instance_uuid", server)
	} else {
		query.Set("source_compute", host)
	}
	first, cancel := withDeadlineFraction(ctx, 2)
	defer cancel()
	var reply struct{ Migrations []evacuation }
	// This list has no pages. It is complete, or fails because some cell is down.
	err := c.get(first, "/os-migrations?"+query.Encode(), &reply)
	if cellMayBeDown(err) {
		reply.Migrations, err = c.evacuationsOfLiveCells(ctx, query)
		if err == nil && server != "" && len(reply.Migrations) == 0 {
			err = c.checkNeverEvacuated(ctx, server)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list evacuations from %s: %w", host, err)
	}
	return slices.DeleteFunc(reply.Migrations, func(e evacuation) bool { return e.Type != "evacuation" || e.Source != host }), nil
}

// evacuationsOfLiveCells reads the list from which Nova silently omits cells that are down.
func (c *Client) evacuationsOfLiveCells(ctx context.Context, query url.Values) (all []evacuation, _ error) {
	for range maxPages {
		var page struct {
			Migrations []evacuation
			Links      links `json:"migrations_links"`
		}
		if err := c.read(ctx, compute(withPagedMigrations), "/os-migrations?"+query.Encode(), &page); err != nil {
			return nil, err
		}
		all = append(all, page.Migrations...)
		if len(page.Migrations) == 0 || !page.Links.more() {
			return all, nil
		}
		query.Set("marker", all[len(all)-1].UUID)
	}
	return nil, fmt.Errorf("more than %d pages", maxPages)
}

// checkNeverEvacuated confirms an empty list, which may also mean that the server's own cell was omitted (P5).
func (c *Client) checkNeverEvacuated(ctx context.Context, server string) error {
	actions, err := c.actions(ctx, server)
	if err == nil && slices.ContainsFunc(actions, action.evacuates) {
		return fmt.Errorf("the records of server %s are missing; check its cell's database", server)
	}
	return err
}
