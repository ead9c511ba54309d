package nova

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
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

// setForcedDown sets or clears a host's forced_down, which is safe to repeat.
func (c *Client) setForcedDown(ctx context.Context, host string, down bool) error {
	s, err := c.service(ctx, host)
	if err != nil {
		return rest.NotSent(err)
	}
	_, err = c.request(ctx, compute(microversion), http.MethodPut, "/os-services/"+url.PathEscape(s.ID), fmt.Appendf(nil, `{"forced_down": %t}`, down))
	if rest.Status(err) != http.StatusInternalServerError {
		return err
	}
	// Nova searches the cells for the ID, and fails at one that is down. A name leads straight to its cell.
	body, again := json.Marshal(map[string]any{"host": host, "binary": "nova-compute", "forced_down": down})
	if again == nil {
		_, again = c.request(ctx, compute(withServiceNames), http.MethodPut, "/os-services/force-down", body)
	}
	if again != nil {
		return err // The first request's outcome stays unknown, even if the second was refused.
	}
	return nil
}
