package nova

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// prepareRestart checks a server, and takes its ports back from a failed evacuation.
// It allows state stopped, which Nova records soon after a domain has crashed.
func (c *Client) prepareRestart(ctx context.Context, call vmrestart.Call) error {
	s, err := c.snapshot(ctx, call.Guest.ID, call.Host)
	switch {
	case err != nil:
		return err
	case s.Host != call.Host:
		return fmt.Errorf("not sent, because the server is no longer on %s", call.Host)
	case s.Task != "":
		return fmt.Errorf("not sent, because its task state is %s", rest.Text(s.Task))
	case !slices.ContainsFunc(s.records, func(e evacuation) bool { return e.Status != "error" }):
		return nil // The conductor sets that status, so no target has touched the ports.
	}
	return c.bindPorts(ctx, s.server)
}

// port is a Neutron port.
type port struct {
	ID      string
	Host    string         `json:"binding:host_id"`
	VIF     string         `json:"binding:vif_type"`
	Profile map[string]any `json:"binding:profile"`
}

func (p port) boundTo(host string) bool {
	return p.Host == host && p.VIF != "binding_failed" && p.VIF != "unbound"
}

// bindPorts binds a server's ports to its host. A target takes them before it starts the server, and
// keeps them if that fails. A reboot does not take them back, so the server would have no network.
func (c *Client) bindPorts(ctx context.Context, s server) error {
	var reply struct{ Ports []port }
	if err := c.read(ctx, api{service: networkService}, "/ports?device_id="+url.QueryEscape(s.ID), &reply); err != nil {
		return fmt.Errorf("read its ports from Neutron: %w", err)
	}
	for _, p := range reply.Ports {
		if p.boundTo(s.Host) {
			continue
		}
		if err := c.bindPort(ctx, p, s.Host); err != nil {
			return fmt.Errorf("bind port %s to %s: %w", rest.Text(p.ID), s.Host, err)
		}
	}
	return nil
}

func (c *Client) bindPort(ctx context.Context, p port, host string) error {
	if p.Profile["pci_slot"] != nil || p.Profile["allocation"] != nil {
		return fmt.Errorf("it has a PCI device or bandwidth of %s; detach it and attach it again", rest.Text(p.Host))
	}
	body, err := json.Marshal(map[string]any{"port": map[string]string{"binding:host_id": host}})
	if err != nil {
		return err
	}
	reply, err := c.request(ctx, api{service: networkService}, http.MethodPut, "/ports/"+url.PathEscape(p.ID), body)
	if err != nil {
		return err
	}
	var updated struct{ Port port }
	if err := decode(reply, &updated); err != nil {
		return err
	}
	if !updated.Port.boundTo(host) {
		return errors.New("the binding failed; check Neutron's agent on that host")
	}
	return nil
}
