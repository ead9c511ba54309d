package system

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/ether"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// attachmentTTL is how long the devices of a libvirt network are remembered.
	attachmentTTL = 30 * time.Second
	// attachmentTimeout bounds the calls to libvirt of one Read.
	attachmentTimeout = time.Second / 2
)

// guestNetworks reads the guests' networks from libvirt, the kernel and Open vSwitch.
type guestNetworks struct {
	virt  *libvirt.Client
	known map[haven.GuestNetwork]attachment
}

type attachment struct {
	libvirt.Attachment
	err error
	at  time.Time // zero until libvirt has answered
}

func (g *guestNetworks) Read(ctx context.Context, networks []haven.GuestNetwork) []uplink.Result {
	g.resolve(ctx, networks)
	reader := uplink.Reader{Dir: "/sys/class/net", OpenVSwitch: dialOpenVSwitch}
	all := make([]uplink.Result, len(networks))
	for i, n := range networks {
		switch a := g.known[n]; {
		case errors.Is(a.err, haven.ErrNotFound):
			all[i].Link = guestnet.Link{Carrier: guestnet.Missing, Detail: "it is not defined in libvirt"}
		case a.err != nil:
			all[i].Detail = plain.Error(a.err)
		case len(a.Devices) == 0:
			all[i].Carrier = guestnet.Local
		default:
			all[i] = reader.ReadPool(ctx, a.Devices, a.VLAN)
		}
	}
	return all
}

func dialOpenVSwitch(ctx context.Context) (net.Conn, error) {
	return netx.Real{}.DialContext(ctx, "unix", uplink.OpenVSwitchSocket)
}

// resolve finds the devices of the networks. While libvirt does not answer, its last answers stay valid.
func (g *guestNetworks) resolve(ctx context.Context, networks []haven.GuestNetwork) {
	ctx, cancel := context.WithTimeout(ctx, attachmentTimeout)
	defer cancel()
	next := make(map[haven.GuestNetwork]attachment, len(networks))
	for _, n := range networks {
		a := g.known[n]
		if time.Since(a.at) >= attachmentTTL {
			if found, err := g.virt.Attachment(ctx, n); err == nil || errors.Is(err, haven.ErrNotFound) {
				a = attachment{found, err, time.Now()}
			} else if a.at.IsZero() {
				a.err = err
			}
		}
		next[n] = a
	}
	g.known = next
}

func (*guestNetworks) Open(device string) (netwatch.Socket, error) { return ether.Open(device) }
