package libvirt

import (
	"context"
	"fmt"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// networkRetry is how long a network that failed to start is not offered, unless somebody else starts it.
const networkRetry = 10 * time.Minute

// usableNetworks lists the libvirt networks that are active, or that startNetworks is expected to start.
func (c *Client) usableNetworks(l *lv.Libvirt) ([]string, error) {
	nets, _, err := l.ConnectListAllNetworks(1, lv.ConnectListNetworksActive|lv.ConnectListNetworksInactive)
	if isLibvirtError(err, lv.ErrNoSupport) {
		return nil, nil // This libvirtd has no network driver, and so no networks.
	}
	all := make([]string, 0, len(nets))
	for _, n := range nets {
		if !c.failedToStart(n.Name) || isActive(l, n) {
			all = append(all, "network:"+n.Name)
		}
	}
	return all, err
}

func (c *Client) failedToStart(network string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, failed := c.failedNetworks[network]
	return failed && time.Since(at) < networkRetry
}

func isActive(l *lv.Libvirt, n lv.Network) bool {
	active, err := l.NetworkIsActive(n)
	return err == nil && active != 0
}

// startNetworksOf starts the inactive libvirt networks that a definition uses. A network without autostart is
// inactive after each boot of its host.
func (c *Client) startNetworksOf(l *lv.Libvirt, xml string) error {
	s, err := newSplicer(xml)
	if err != nil {
		return nil //nolint:nilerr // libvirt decides whether it can use the definition.
	}
	var names []string
	for _, nic := range s.root.child("devices").all("interface") {
		if nic.attr("type") == "network" {
			names = append(names, nic.child("source").attr("network"))
		}
	}
	return c.startNetworks(l, names)
}

// prepareNetworks starts the inactive libvirt networks in a list of needs.
func (c *Client) prepareNetworks(ctx context.Context, needs []haven.Need) error {
	var names []string
	for _, need := range needs {
		if need.Kind == NeedNetwork {
			names = append(names, need.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	_, err := call(ctx, c.slowCalls, "start networks", func(_ context.Context, l *lv.Libvirt) (struct{}, error) {
		return struct{}{}, c.startNetworks(l, names)
	})
	return err
}

// startNetworks fails only for a network that is defined and does not start. libvirt reports any other fault
// when it starts the VM.
func (c *Client) startNetworks(l *lv.Libvirt, names []string) error {
	for _, name := range names {
		n, err := l.NetworkLookupByName(name)
		if err != nil || isActive(l, n) {
			continue
		}
		switch err := l.NetworkCreate(n); {
		case err == nil:
			c.opts.Log.Info("started an inactive libvirt network that a VM needs", "network", name)
		case !fromLibvirt(err):
			return err
		case !isActive(l, n): // Otherwise the start of another VM was quicker.
			c.mu.Lock()
			c.failedNetworks[name] = time.Now()
			c.mu.Unlock()
			return &Error{Op: "start VM", Kind: ErrNoNetwork, Err: fmt.Errorf("libvirt network %s does not start: %s", name, err.Error())}
		}
	}
	return nil
}
