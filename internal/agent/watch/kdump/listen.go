package kdump

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// listenRetryDelay is the pause before a failed socket is reopened. The failure does not stop the agent, because
// protecting the VMs matters more than noticing crash dumps.
const listenRetryDelay = 10 * time.Second

// Run receives messages until the context ends.
func (l *Listener) Run(ctx context.Context) {
	config.Follow(ctx, config.Select(l.d.Config, func(c *config.Config) string {
		if !c.Fencing.Kdump.Enabled {
			return ""
		}
		return netip.AddrPortFrom(c.Hosts[l.d.Host].Address, uint16(c.Fencing.Kdump.Port)).String()
	}), l.serve)
}

// serve listens at an address, unless it is empty.
func (l *Listener) serve(ctx context.Context, address string) {
	for address != "" {
		err := l.listen(ctx, address)
		if ctx.Err() != nil {
			return
		}
		l.d.Throttle.Warn(ctx, l.d.Log, "kdump socket", "cannot receive crash dump messages; free the port or change fencing.kdump.port", "address", address, "error", err)
		if !sleep.For(ctx, listenRetryDelay) {
			return
		}
	}
}

func (l *Listener) listen(ctx context.Context, address string) error {
	conn, err := l.d.Net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // It is only read.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	data := make([]byte, 512)
	for {
		n, from, err := conn.ReadFrom(data)
		if err != nil {
			return err
		}
		if udp, ok := from.(*net.UDPAddr); ok {
			l.receive(ctx, time.Now(), udp.AddrPort().Addr().Unmap(), data[:n])
		}
	}
}

// receive records one datagram. A datagram with a valid [Token] is accepted from any address. Any other
// message is accepted only from the address of the host that it is about.
func (l *Listener) receive(ctx context.Context, now time.Time, from netip.Addr, data []byte) {
	host, hasToken := tokenHost(data)
	if !hasToken {
		host = l.sender(from)
	}
	boot := l.d.BootOf(host)
	valid := hasToken && boot != "" && validToken(data, l.d.Keys(), host, boot)
	if !valid && (boot == "" || l.sender(from) != host || (!hasToken && !isFenceKdumpMessage(data))) {
		l.d.Throttle.Warn(ctx, l.d.Log, "kdump ignored", "ignored a datagram on the kdump port: it is not a crash dump message from a registered host", "from", from)
		return
	}
	l.mu.Lock()
	m := l.heard[host]
	if m.boot != boot {
		m = messages{boot: boot}
	}
	first := now.Sub(m.lastAt) > maxMessageAge
	m.lastAt = now
	if valid {
		m.tokenAt = now
	} else if !hasToken {
		m.fenceKdumpAt = now
	}
	l.heard[host] = m
	l.mu.Unlock()
	if first {
		l.d.Log.Info("crash dump message received", "host", host, "from", from, "valid_token", valid)
	}
	if hasToken && !valid {
		l.d.Throttle.Warn(ctx, l.d.Log, "kdump token", "ignored a crash dump token: it is for another boot, or its gossip key was removed", "host", host)
	}
}

// sender returns the hypervisor that has an address, or "". Only Run's goroutine calls it.
func (l *Listener) sender(from netip.Addr) haven.HostID {
	if cfg := l.d.Config.Current(); cfg != l.config {
		l.config, l.senders = cfg, map[netip.Addr]haven.HostID{}
		for _, id := range cfg.Hypervisors() {
			l.senders[cfg.Hosts[id].Address.Unmap()] = id
		}
	}
	return l.senders[from]
}
