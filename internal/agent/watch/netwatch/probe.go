package netwatch

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/netx/ether"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// maxStall is the longest tolerated gap between two ticks of the probe loop. After a longer gap, missing
	// frames may be this agent's fault and say nothing about the network.
	maxStall = 2 * guestnet.ProbeInterval
	// minProbeIntervals is how many consecutive intervals the probe must run before missing frames count as evidence.
	minProbeIntervals = int(guestnet.ProbeWindow/guestnet.ProbeInterval) + 1
	// maxHeard bounds the senders that are remembered for one network.
	maxHeard = 64
)

// probeState is what has been sent and heard on a network.
type probeState struct {
	listened, sent int // intervals in a row
	heard          map[uint64]heardFrame
	gateway        netip.Addr // the last that answered
	gatewayAt      time.Time
}

type heardFrame struct {
	count uint64
	at    time.Time
}

// device is an open socket, and what it has received in the last interval.
type device struct {
	Socket
	err      error
	frames   map[uint16][]ether.Frame // by VLAN
	complete bool
}

// RunProbe sends and receives probes until ctx ends.
func (w *Watcher) RunProbe(ctx context.Context) {
	devices := map[string]*device{}
	ticker := time.NewTicker(guestnet.ProbeInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		w.receive(devices, w.devicesToProbe())
		w.tick(time.Now(), devices)
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	w.receive(devices, nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.networks, w.lastTickAt = nil, time.Time{}
}

// devicesToProbe returns the devices to probe on.
func (w *Watcher) devicesToProbe() (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.lastRequestAt) > probeLease {
		w.networks = nil
	}
	for _, n := range w.networks {
		names = append(names, n.path.Devices...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// receive reads the wanted devices. It opens their sockets, and closes those that failed or are not needed.
func (w *Watcher) receive(devices map[string]*device, wanted []string) {
	for name, d := range devices {
		if d.err != nil || !slices.Contains(wanted, name) {
			if delete(devices, name); d.Socket != nil {
				_ = d.Close()
			}
		}
	}
	for _, name := range wanted {
		if devices[name] == nil {
			socket, err := w.d.Host.Open(name)
			if err != nil {
				devices[name] = &device{err: err}
				continue
			}
			devices[name] = &device{Socket: socket}
		}
		d := devices[name]
		var frames []ether.Frame
		frames, d.complete, d.err = d.Receive()
		d.frames = map[uint16][]ether.Frame{}
		for _, f := range frames {
			d.frames[f.VLAN] = append(d.frames[f.VLAN], f)
		}
	}
}

// tick evaluates the frames of one interval, and sends the next ones.
func (w *Watcher) tick(now time.Time, devices map[string]*device) {
	keys, gateways := w.d.Keys(), w.d.Config.Current().Response.NetworkLost.Gateways
	w.mu.Lock()
	defer w.mu.Unlock()
	stalled := now.Sub(w.lastTickAt) > maxStall
	w.lastTickAt = now
	w.stamp.Count++
	for _, n := range w.networks {
		maps.DeleteFunc(n.heard, func(_ uint64, f heardFrame) bool { return now.Sub(f.at) > guestnet.ProbeWindow })
		sends, reliable := now.Before(n.sendUntil) && len(keys) > 0, !stalled
		n.problem = ""
		for _, name := range n.path.Devices {
			d := devices[name]
			if d == nil || d.err != nil {
				if reliable = false; d != nil {
					n.problem = plain.Error(d.err)
				}
				continue
			}
			// A guest that floods the socket must not make its host look cut off.
			reliable = reliable && d.complete
			for _, f := range d.frames[n.path.VLAN] {
				n.recordFrame(now, f, keys, gateways)
			}
			if sends {
				n.send(now, d, seal(keys[0], n.GuestNetwork, w.stamp), gateways)
			}
		}
		n.listened, n.sent = inARow(n.listened, reliable), inARow(n.sent, reliable && sends)
	}
}

func inARow(n int, again bool) int {
	if !again {
		return 0
	}
	return min(n+1, minProbeIntervals)
}

func (n *network) recordFrame(now time.Time, f ether.Frame, keys [][]byte, gateways []netip.Addr) {
	if f.Type == ether.TypeARP {
		if from := arpSender(f.Payload); slices.Contains(gateways, from) {
			n.gateway, n.gatewayAt = from, now
		}
		return
	}
	stamp, ok := unseal(keys, n.GuestNetwork, f.Payload)
	if last, known := n.heard[stamp.Run]; !ok || stamp.Count <= last.count || (!known && len(n.heard) >= maxHeard) {
		return
	}
	if n.heard == nil {
		n.heard = map[uint64]heardFrame{}
	}
	n.heard[stamp.Run] = heardFrame{stamp.Count, now}
}

// send ignores errors: a frame that cannot be sent is lost like any other.
func (n *network) send(now time.Time, s Socket, payload []byte, gateways []netip.Addr) {
	_ = s.Send(ether.Frame{VLAN: n.path.VLAN, Type: ether.TypeProbe, Payload: payload})
	for _, gateway := range gateways {
		if gateway == n.gateway || now.Sub(n.gatewayAt) > maxStall {
			_ = s.Send(ether.Frame{VLAN: n.path.VLAN, Type: ether.TypeARP, Payload: arpProbe(s.Address(), gateway)})
		}
	}
}

func (w *Watcher) report(now time.Time, n *network) *guestnet.Probe {
	p := &guestnet.Probe{OwnStamp: w.stamp, Failed: n.failed, Sending: now.Before(n.sendUntil)}
	if now.Sub(w.lastTickAt) > maxStall {
		return p
	}
	p.Listened, p.Sent, p.GatewayAnswers = n.listened == minProbeIntervals, n.sent == minProbeIntervals, w.lastTickAt.Sub(n.gatewayAt) <= guestnet.ProbeWindow
	for _, run := range slices.Sorted(maps.Keys(n.heard)) {
		p.Heard = append(p.Heard, guestnet.Stamp{Run: run, Count: n.heard[run].count})
	}
	return p
}
