package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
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

// KeepPinging makes the operator's seat a steady client of a guest, with one or two pings a second whether or not
// they are answered. The returned function ends that.
func (l *Lab) KeepPinging(address string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if l.Ping(ctx, address) == nil {
				sleep.For(ctx, time.Second/2)
			} else {
				sleep.For(ctx, time.Second/10)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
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

// RecreateGuestBridge does what a restart of the host's network does under ifupdown. The new bridge has its uplink,
// and the taps of running VMs stay outside it.
func (h *Host) RecreateGuestBridge(ctx context.Context) error {
	h.mark("bridge recreated")
	const commands = "link del %[1]s\nlink add %[1]s up type bridge forward_delay 0\nlink set %[2]s master %[1]s\n"
	return ipBatch(ctx, h.lab.spec.netns(h.Name), fmt.Sprintf(commands, GuestBridge, uplink))
}

// DropForwardedIP does what Docker does to a host: bridged IPv4 passes the firewall's forward chain, which drops it.
// ARP still passes.
func (h *Host) DropForwardedIP(ctx context.Context) error {
	h.mark("forwarded IP dropped")
	const rules = "table ip docker { chain forward { type filter hook forward priority 0; policy drop; }; }\n"
	return inNetns(h.netns(), func() error {
		if err := os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("1"), 0); err != nil {
			return fmt.Errorf("pass bridged packets to the firewall, which needs the module br_netfilter: %w", err)
		}
		return feed(ctx, rules, "nft", "-f", "-")
	})
}
