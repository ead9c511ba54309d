package libvirt

import (
	"context"
	"fmt"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// networkRetry is the time between attempts to start a network that has failed to start.
const networkRetry = 10 * time.Minute

// networkFailure is the last attempt to start a libvirt network that has not been active since.
type networkFailure struct {
	at         time.Time
	definition string
}

// usableNetworks lists the libvirt networks that are active, or that startNetworks is expected to start.
func (c *Client) usableNetworks(l *lv.Libvirt) ([]string, error) {
	nets, _, err := l.ConnectListAllNetworks(1, lv.ConnectListNetworksActive|lv.ConnectListNetworksInactive)
	if HasErrorCode(err, lv.ErrNoSupport) {
		return nil, nil // This libvirtd has no network driver, and so no networks.
	}
	all := make([]string, 0, len(nets))
	for _, n := range nets {
		if !c.stillFails(l, n) {
			all = append(all, "network:"+n.Name)
		}
	}
	return all, err
}

// stillFails reports whether a network has failed to start, and has not been active since. No VM that needs it
// comes to this host meanwhile, so no VM's start would notice a repair. It therefore repeats the failed start
// itself: after networkRetry, or at once if the definition has changed.
func (c *Client) stillFails(l *lv.Libvirt, n lv.Network) bool {
	c.mu.Lock()
	last, failed := c.failedNetworks[n.Name]
	c.mu.Unlock()
	switch {
	case !failed:
		return false
	case isActive(l, n):
		c.forgetNetworkFailure(n)
		return false
	case time.Since(last.at) < networkRetry && networkDefinition(l, n) == last.definition:
		return true
	}
	c.recordNetworkFailure(l, n) // An attempt that gets no answer counts too.
	return c.startNetwork(l, n) != nil
}

func (c *Client) recordNetworkFailure(l *lv.Libvirt, n lv.Network) {
	failure := networkFailure{at: time.Now(), definition: networkDefinition(l, n)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedNetworks[n.Name] = failure
}

func (c *Client) forgetNetworkFailure(n lv.Network) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.failedNetworks, n.Name)
}

// networkDefinition returns "" if libvirt does not answer.
func networkDefinition(l *lv.Libvirt, n lv.Network) string {
	xml, _ := l.NetworkGetXMLDesc(n, uint32(lv.NetworkXMLInactive))
	return xml
}

func isActive(l *lv.Libvirt, n lv.Network) bool {
	active, err := l.NetworkIsActive(n)
	return err == nil && active != 0
}

// startNetworksOf starts the inactive libvirt networks that a definition uses. A network without autostart is
// inactive after each boot of its host.
func (c *Client) startNetworksOf(l *lv.Libvirt, xml string) error {
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return nil //nolint:nilerr // libvirt decides whether it can use the definition.
	}
	var names []string
	for _, nic := range s.Root.Child("devices").All("interface") {
		if nic.Attr("type") == "network" {
			names = append(names, nic.Child("source").Attr("network"))
		}
	}
	return c.startNetworks(l, names)
}

// PrepareNetworks starts those of the libvirt networks that are inactive.
func (c *Client) PrepareNetworks(ctx context.Context, names []string) error {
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
		if err := c.startNetwork(l, n); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) startNetwork(l *lv.Libvirt, n lv.Network) error {
	switch err := l.NetworkCreate(n); {
	case err == nil:
		c.opts.Log.Info("started an inactive libvirt network that a VM needs", "network", n.Name)
	case !FromLibvirt(err):
		return err
	case !isActive(l, n): // Otherwise the start of another VM was quicker.
		c.recordNetworkFailure(l, n)
		return &Error{Op: "start VM", Kind: ErrNoNetwork, Err: fmt.Errorf("libvirt network %s does not start: %s", n.Name, err.Error())}
	}
	c.forgetNetworkFailure(n)
	return nil
}
