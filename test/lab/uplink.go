package lab

import (
	"context"
	"errors"
	"fmt"
)

// uplink is the guests' network between the hosts. Only [Lab.ConnectGuests] makes it.
const uplink = "up0"

// GuestGateway is the address of the operator's seat on the guests' network.
const GuestGateway = "10.80.0.254"

// ConnectGuests gives each host's [GuestBridge] an uplink to one switch, so that the operator's seat
// reaches the VMs wherever they run. The hosts lose their address on the bridge. Call it once.
func (l *Lab) ConnectGuests(ctx context.Context) error {
	s := l.spec
	if err := ipBatch(ctx, s.netns(switchNS), "link add br-"+uplink+" up type bridge forward_delay 0\n"); err != nil {
		return fmt.Errorf("make the guests' switch: %w", err)
	}
	wire := func(ns, then string) error {
		return errors.Join(
			ipBatch(ctx, s.netns(switchNS), fmt.Sprintf("link add %[1]s type veth peer name %[2]s netns %[3]s\nlink set %[1]s master br-%[2]s up\n", port(ns, uplink), uplink, s.netns(ns))),
			ipBatch(ctx, s.netns(ns), then+"link set "+uplink+" up\n"))
	}
	errs := []error{wire(operatorNS, "addr add "+GuestGateway+"/24 dev "+uplink+"\n")}
	for _, h := range s.Hosts {
		errs = append(errs, wire(h.Name, "addr flush dev "+GuestBridge+"\nlink set "+uplink+" master "+GuestBridge+"\n"))
	}
	return errors.Join(errs...)
}

// Ping sends one ping from the operator's seat, and waits a second for the answer.
func (l *Lab) Ping(ctx context.Context, address string) error {
	return inNetns(l.spec.netnsPath(operatorNS), func() error { return feed(ctx, "", "ping", "-n", "-c1", "-W1", address) })
}

// CutUplink takes the carrier from the uplink of the host's guests.
func (h *Host) CutUplink() error { return h.unplug(uplink) }

// BlockUplink makes the switch drop all frames of that uplink, which keeps its carrier.
func (h *Host) BlockUplink(ctx context.Context) error {
	h.mark("uplink blocked")
	return ipBatch(ctx, h.lab.spec.netns(switchNS), "link set "+port(h.Name, uplink)+" nomaster\n")
}

// HealUplink ends both faults.
func (h *Host) HealUplink(ctx context.Context) error {
	return errors.Join(ipBatch(ctx, h.lab.spec.netns(switchNS), "link set "+port(h.Name, uplink)+" master br-"+uplink+"\n"), h.plugIn(ctx, uplink))
}
