// Package netwatch observes the guests' networks on this host, and answers the master's questions
// about them. Package guestnet draws the conclusions.
package netwatch

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/netx/ether"
)

// Host gives access to a host's network devices.
type Host interface {
	// Read returns a result for each network. Calls do not overlap.
	Read(ctx context.Context, networks []haven.GuestNetwork) []uplink.Result
	Open(device string) (Socket, error)
}

// Socket sends and receives frames on one device; see ether.Socket.
type Socket interface {
	Address() [6]byte
	Send(ether.Frame) error
	Receive() (frames []ether.Frame, complete bool, err error)
	Close() error
}

// Deps is what a Watcher uses.
type Deps struct {
	// Host is nil on a witness.
	Host   Host
	Config *config.Live
	// Run is different for each start of each agent.
	Run string
	// Keys returns the keys that authenticate probes. The first one signs.
	Keys func() [][]byte
	// CheckMaster returns an error unless a request is from the current master.
	CheckMaster func(haven.HostID, haven.Term) error
}

// Watcher reports the link state of guest networks when the master asks. It also runs the probe, in which
// hosts send each other Ethernet frames on those networks to check that they carry traffic.
type Watcher struct {
	d       Deps
	reading chan struct{} // has an element while links are read

	mu            sync.Mutex
	networks      []*network
	lastRequestAt time.Time
	lastTickAt    time.Time // zero while the probe is off
	stamp         guestnet.Stamp
}

// network is the probe's state for one network that has a carrier.
type network struct {
	haven.GuestNetwork
	path      uplink.Result
	sendUntil time.Time
	failed    bool
	problem   string // why it cannot be probed
	probeState
}

// probeLease is how long probing continues after the master's last request, so that a new master finds results.
const probeLease = time.Minute

// New returns a watcher. It does no I/O.
func New(d Deps) *Watcher {
	run := sha256.Sum256([]byte(d.Run))
	return &Watcher{d: d, reading: make(chan struct{}, 1), stamp: guestnet.Stamp{Run: binary.BigEndian.Uint64(run[:])}}
}

// Serve answers the master.
func (w *Watcher) Serve(ctx context.Context, from haven.HostID, q peer.NetworksRequest) (answer peer.NetworksAnswer, _ error) {
	if err := w.d.CheckMaster(from, q.Term); err != nil {
		return answer, fmt.Errorf("read guest networks: %w", err)
	}
	if w.d.Host == nil {
		return answer, fmt.Errorf("read guest networks: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Questions) > peer.MaxGuestNetworks {
		return answer, api.BadRequest(fmt.Errorf("%d networks, want at most %d", len(q.Questions), peer.MaxGuestNetworks))
	}
	paths, err := w.read(ctx, q.Questions)
	if err != nil {
		return answer, fmt.Errorf("read guest networks: %w", err)
	}
	return peer.NetworksAnswer{Observations: w.observe(time.Now(), q.Questions, paths)}, nil
}

// read reads the links. A hung network driver blocks reads of sysfs, so at most one is left waiting (P8).
func (w *Watcher) read(ctx context.Context, questions []guestnet.Question) ([]uplink.Result, error) {
	networks := make([]haven.GuestNetwork, len(questions))
	for i, q := range questions {
		networks[i] = q.Network
	}
	select {
	case w.reading <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	done := make(chan []uplink.Result, 1)
	go func() {
		done <- w.d.Host.Read(ctx, networks)
		<-w.reading
	}()
	select {
	case paths := <-done:
		return paths, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// observe returns an observation for each network that the master asks about. From now on, only those
// networks are probed.
func (w *Watcher) observe(now time.Time, questions []guestnet.Question, paths []uplink.Result) []guestnet.Observation {
	w.mu.Lock()
	defer w.mu.Unlock()
	known := map[haven.GuestNetwork]*network{}
	for _, n := range w.networks {
		known[n.GuestNetwork] = n
	}
	w.networks, w.lastRequestAt = nil, now
	all := make([]guestnet.Observation, len(questions))
	for i, q := range questions {
		path := paths[i]
		if all[i].Link = path.Link; !path.MayWork() || len(path.Devices) == 0 || w.lastTickAt.IsZero() {
			continue
		}
		n := known[q.Network]
		if n == nil || n.path.VLAN != path.VLAN || !slices.Equal(n.path.Devices, path.Devices) {
			n = &network{GuestNetwork: q.Network, path: path}
		}
		if q.Send {
			n.sendUntil = now.Add(probeLease)
		}
		if q.Failed != haven.Unknown {
			n.failed = q.Failed == haven.Yes
		}
		if w.networks = append(w.networks, n); n.problem != "" {
			all[i].Detail += "; it is not probed: " + n.problem
		} else {
			all[i].Probe = w.report(now, n)
		}
	}
	return all
}
