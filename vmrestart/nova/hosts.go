package nova

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/haven-ha/haven/vmrestart"
)

// service is a nova-compute.
type service struct {
	ID, Host   string
	ForcedDown bool `json:"forced_down"`
}

// services lists the compute services of one host, or of all for the empty name.
func (c *Client) services(ctx context.Context, host string) ([]service, error) {
	query := url.Values{"binary": {"nova-compute"}}
	if host != "" {
		query.Set("host", host)
	}
	var reply struct{ Services []service }
	if err := c.get(ctx, "/os-services?"+query.Encode(), &reply); err != nil {
		return nil, fmt.Errorf("list compute services: %w", err)
	}
	return reply.Services, nil
}

func (c *Client) service(ctx context.Context, host string) (service, error) {
	all, err := c.services(ctx, host)
	if err != nil {
		return service{}, err
	}
	return serviceOf(all, host)
}

func serviceOf(all []service, host string) (service, error) {
	found := slices.DeleteFunc(slices.Clone(all), func(s service) bool { return s.Host != host })
	switch len(found) {
	case 0:
		return service{}, fmt.Errorf("%w: Nova has no compute service on %q, or its cell is down", vmrestart.ErrUnknownHost, host)
	case 1:
		return found[0], nil
	}
	return service{}, fmt.Errorf("%w: Nova has %d compute services on %q", vmrestart.ErrUnknownHost, len(found), host)
}

// Host reads a host's compute service. Nova reports a service that is forced down as down
// even when it runs, so UpStep means only that no evacuation awaits the host's cleanup.
func (c *Client) Host(ctx context.Context, host string) (vmrestart.PlatformHost, error) {
	s, err := c.service(ctx, host)
	if err != nil {
		return vmrestart.PlatformHost{}, err
	}
	if !s.ForcedDown {
		return vmrestart.PlatformHost{DownStep: stepForceDown}, nil
	}
	records, err := c.evacuations(ctx, host, "")
	if err != nil {
		return vmrestart.PlatformHost{}, err
	}
	h := vmrestart.PlatformHost{Down: true, Marked: true, UpStep: stepForceUp}
	if slices.ContainsFunc(records, evacuation.open) {
		h.UpStep, h.Detail = "", "nova-compute on "+host+" has not removed the evacuated servers yet; it does so when it starts"
	}
	return h, nil
}

// evacuation is a migration record. Its status goes from accepted over pre-migrating to done,
// or to error or failed. It becomes completed when the source's nova-compute next starts.
type evacuation struct {
	ID     int64
	Status string
	Type   string `json:"migration_type"`
	Source string `json:"source_compute"`
}

func (e evacuation) open() bool {
	return e.Status != "completed" && !e.failed()
}

func (e evacuation) failed() bool { return e.Status == "error" || e.Status == "failed" }

// evacuations lists the evacuations from a host, of one server or of all. This list has no
// pages before microversion 2.59.
func (c *Client) evacuations(ctx context.Context, host, server string) ([]evacuation, error) {
	query := url.Values{"migration_type": {"evacuation"}, "source_compute": {host}}
	if server != "" {
		query.Set("instance_uuid", server)
	}
	var reply struct{ Migrations []evacuation }
	if err := c.get(ctx, "/os-migrations?"+query.Encode(), &reply); err != nil {
		return nil, fmt.Errorf("list evacuations from %s: %w", host, err)
	}
	return slices.DeleteFunc(reply.Migrations, func(e evacuation) bool { return e.Type != "evacuation" || e.Source != host }), nil
}
